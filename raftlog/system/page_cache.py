"""Reads files without waiting for the disk, or without leaving their data in the page cache.

Linux has RWF_NOWAIT, which some file systems refuse. Elsewhere mincore shows which pages are in
memory. A system with neither is read as if all pages were cached.
"""

import errno
import fcntl
import mmap
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from io import BytesIO
from typing import Final

LARGE_BYTES: Final = 128 * 1024
"""A non-blocking read larger than this may first check with mincore whether its pages are in the
page cache.

That avoids a costly miss: with RWF_NOWAIT, the kernel would allocate all the pages and request them
from the disk, on the caller's thread. But mincore takes as long as copying half a megabyte, so only
some reads use it (`DOUBTS`).
"""
DOUBTS: Final = 16
"""After a page cache miss, this many large reads first check with mincore whether their pages are
cached.

Without a miss, one in this many large reads checks, because a fast disk may deliver the pages so
quickly that a read never reports its miss.
"""
_REFUSED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS, errno.EPERM)
_RESIDENT: Final = bytes(byte & 1 for byte in range(256))


def _advise(descriptor: int, length: int, offset: int, advice: str) -> None:
    with suppress(AttributeError, OSError):
        os.posix_fadvise(descriptor, offset, length, getattr(os, f"POSIX_FADV_{advice}"))


class CachedReader:
    """Reads from one open file, but only data that is in the page cache.

    The kernel's read-ahead is switched off for the descriptor: it would bring old data into the
    page cache unnoticed, and nobody would drop it.
    """

    __slots__ = ("_descriptor", "_doubts", "_has_nowait")

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._doubts = 0
        self._has_nowait = hasattr(os, "RWF_NOWAIT") and hasattr(os, "preadv")
        _advise(descriptor, 0, 0, "RANDOM")

    def read(self, length: int, offset: int) -> bytes | None:
        """Read `length` bytes at `offset`, or fewer at the file's end. Return None on a cache
        miss."""
        if self._has_nowait:
            try:
                data = self._read_nowait(length, offset)
            except NotImplementedError:
                self._has_nowait = False
            except OSError as error:
                if error.errno not in _REFUSED:
                    raise
                self._has_nowait = False
            else:
                if data is None:
                    self._doubts = DOUBTS
                return data
        length = min(length, os.fstat(self._descriptor).st_size - offset)
        if length <= 0:
            return b""
        if not is_resident(self._descriptor, length, offset):
            return None
        data = os.pread(self._descriptor, length, offset)
        return data if len(data) == length else None

    def _is_doubtful(self) -> bool:
        doubts, self._doubts = self._doubts, self._doubts - 1
        return doubts > 0 or not doubts % DOUBTS

    def _read_nowait(self, length: int, offset: int) -> bytes | None:
        descriptor, flag = self._descriptor, os.RWF_NOWAIT
        if length > LARGE_BYTES and self._is_doubtful():
            length = max(0, min(length, os.fstat(descriptor).st_size - offset))
            if length and not is_resident(descriptor, length, offset):
                return None
        try:
            # The one way to fill a bytes object without a copy.
            data = BytesIO(_allocator()(length) if length > LARGE_BYTES else bytes(length))
            count = os.preadv(descriptor, (data.getbuffer(),), offset, flag)
        except BlockingIOError:
            return None if offset < os.fstat(descriptor).st_size else b""
        if count < length:
            if offset + count < os.fstat(descriptor).st_size:
                return None
            data.truncate(count)
        return data.getvalue()


@cache
def _allocator() -> Callable[[int], bytes]:
    """Return a function that allocates uninitialized bytes: zeroing takes half as long as the
    read."""
    try:
        import ctypes  # few processes need it

        signature = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_char_p, ctypes.c_ssize_t)
        return partial(signature(("PyBytes_FromStringAndSize", ctypes.pythonapi)), None)
    except ImportError, AttributeError:
        return bytes


def is_resident(descriptor: int, length: int, offset: int) -> bool:
    """Return whether a range of a file is in the page cache, and True if that cannot be found
    out."""
    ask, skipped = _mincore(), offset % mmap.PAGESIZE
    pages = None if ask is None else ask(descriptor, length + skipped, offset - skipped)
    return pages is None or 0 not in pages.translate(_RESIDENT)


@cache
def _mincore() -> Callable[[int, int, int], bytes | None] | None:
    """Return a function that gives mincore's status byte for each page of a range, or None.

    It maps the file through ctypes, because Python's mmap would need another descriptor.
    """
    try:
        import ctypes  # few processes need it

        libc = ctypes.PyDLL(None)  # these calls are too short to release the GIL
        map_, mincore, unmap = libc.mmap, libc.mincore, libc.munmap
    except ImportError, OSError, AttributeError:
        return None
    pointer, size, number = ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int
    if ctypes.sizeof(pointer) != 8:  # the width of off_t is unknown
        return None
    map_.argtypes, map_.restype = [pointer, size, number, number, number, ctypes.c_int64], pointer
    mincore.argtypes, unmap.argtypes = [pointer, size, pointer], [pointer, size]
    failed = pointer(-1).value

    def ask(descriptor: int, length: int, offset: int) -> bytes | None:
        pages = ctypes.create_string_buffer(-(-length // mmap.PAGESIZE))
        address = map_(None, length, mmap.PROT_READ, mmap.MAP_SHARED, descriptor, offset)
        if address == failed:
            return None
        try:
            return None if mincore(address, length, pages) else pages.raw
        finally:
            unmap(address, length)

    return ask


@contextmanager
def uncached(descriptor: int, length: int, offset: int) -> Iterator[None]:
    """Keep a range that is read in the `with` block out of the page cache, where the system
    allows."""
    bypass = getattr(fcntl, "F_NOCACHE", None)
    if bypass is not None:
        with suppress(OSError):
            fcntl.fcntl(descriptor, bypass, 1)
    try:
        yield
    finally:
        _advise(descriptor, length, offset, "DONTNEED")
        if bypass is not None:
            with suppress(OSError):
                fcntl.fcntl(descriptor, bypass, 0)
