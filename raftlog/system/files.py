"""Syncs and writes files, finds the holder of a lock, and passes secrets as files in memory."""

import errno
import fcntl
import os
import re
import struct
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Final

from raftlog.system import kernel
from raftlog.types import Buffer

VECTORS_MAX: Final = 1000
"""One write or send takes at most this many buffers. IOV_MAX is 1024 on Linux, macOS and the
BSDs."""
_SYNC_FILE_RANGE_WRITE: Final = 2
_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)
_GET_ATTRIBUTES: Final = 0x801C581F
_ATTRIBUTES: Final = struct.Struct("=II20x")
"""The flags and the extent size hint, from FS_IOC_FSGETXATTR."""
_KEEPS_BLOCKS: Final = 0x1 | 0x2 | 0x10 | 0x8000
"""The flags of files that are realtime, preallocated by `fallocate`, append-only or DAX."""
_GET_GEOMETRY: Final = 0x8100587E
_GEOMETRY: Final = struct.Struct("=I80xI168x")
"""The size of a block and the blocks in a stripe, from XFS_IOC_FSGEOMETRY."""
_MFD_CLOEXEC: Final = 1


def sync(descriptor: int, *, data_only: bool = False) -> None:
    """Make a file or directory durable. With `data_only`, its timestamps need not be synced.

    On macOS, fsync leaves the data in the drive's cache, so F_FULLFSYNC is used. Only a file system
    that does not support it gets an fsync; a failed sync is never retried in another way.
    """
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
            os.fsync(descriptor)
    elif data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def start_write_back(descriptor: int, end: int) -> None:
    """Ask the kernel to start writing the dirty pages before `end`, if it supports such a hint.

    This does not wait for the writes, because that would consume an I/O error that the next sync
    has to report.
    """
    call = _sync_file_range()
    if call is not None:
        call(descriptor, 0, end, _SYNC_FILE_RANGE_WRITE)


@cache
def _sync_file_range() -> Callable[[int, int, int, int], int] | None:
    try:
        import ctypes  # few processes need it

        call = ctypes.CDLL(None).sync_file_range
    except ImportError, OSError, AttributeError:
        return None
    call.argtypes = [ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint]
    return call


def write_at(descriptor: int, buffers: Sequence[Buffer], offset: int) -> int:
    """Write at most VECTORS_MAX buffers with one call; returns the number of bytes written."""
    if hasattr(os, "pwritev"):
        return os.pwritev(descriptor, buffers, offset)
    return os.pwrite(descriptor, b"".join(buffers), offset)


def reclaims_preallocation(device: int) -> bool:
    """Return whether `device` has XFS, on a kernel that frees the space behind the ends of files
    before any operation fails for lack of space. Before Linux 5.12, only some did that."""
    number = f"{os.major(device)}:{os.minor(device)}"
    is_xfs = re.search(rf"(?m)^\d+ \d+ {number} .* - xfs ", kernel.read("/proc/self/mountinfo"))
    return bool(is_xfs) and [*map(int, re.findall(r"\d+", os.uname().release))] >= [5, 12]


def memory_file_system(path: Path) -> str:
    """Return the type of the file system, such as `tmpfs`, if `path` is in memory or would be
    created there. Return "" for a disk, and if the system does not tell."""
    for each in (path, *Path(os.path.realpath(path)).parents):
        try:
            device = os.stat(each).st_dev
        except FileNotFoundError:
            continue
        except OSError:
            break
        mount = rf"(?m)^\d+ \d+ {os.major(device)}:{os.minor(device)} .* - (tmpfs|ramfs|devtmpfs) "
        found = re.search(mount, kernel.read("/proc/self/mountinfo"))
        return found[1] if found else ""
    return ""


def reclaimable_bytes(path: str, behind_end: int) -> int:
    """Return how many of the bytes behind a file's end XFS is sure to take back, or raise OSError.

    It takes back only what delayed allocation has added. An extent size hint bypasses that, and so
    does a direct write, which is rounded up to a RAID's stripe.
    """
    with open(path, "rb", buffering=0) as file:
        attributes = fcntl.ioctl(file, _GET_ATTRIBUTES, bytes(_ATTRIBUTES.size))
        geometry = fcntl.ioctl(file, _GET_GEOMETRY, bytes(_GEOMETRY.size))
    flags, extent_size_hint = _ATTRIBUTES.unpack(attributes)
    block_bytes, stripe_blocks = _GEOMETRY.unpack(geometry)
    if extent_size_hint or flags & _KEEPS_BLOCKS:
        return 0
    return max(0, behind_end - int(block_bytes * stripe_blocks))


@contextmanager
def secret_file(data: bytes) -> Iterator[str]:
    """Yield a path from which a library can read `data` once, without writing it to a disk.

    On a system that has no paths for descriptors, this falls back to a temporary file that only
    this user can read.
    """
    with _in_memory(data) as path:
        if path is not None:
            yield path
            return
    with _filled_pipe(data) as descriptor:
        if os.path.exists(f"/dev/fd/{descriptor}"):
            yield f"/dev/fd/{descriptor}"
            return
    with regular_file(data) as path:
        yield path


@contextmanager
def regular_file(data: bytes) -> Iterator[str]:
    """Yield the path of a file with `data`: in memory if possible, or else a temporary one.

    Unlike `secret_file`, it is never a pipe, on which a library that keeps the GIL would wait
    forever.
    """
    with _in_memory(data) as path:
        if path is not None:
            yield path
            return
    with tempfile.NamedTemporaryFile() as temporary:
        temporary.write(data)
        temporary.flush()
        yield temporary.name


@contextmanager
def _in_memory(data: bytes) -> Iterator[str | None]:
    """Yield the path of a file in memory with `data`, or None if the system has no such files."""
    if not kernel.has_proc() or (descriptor := _memory_file()) < 0:
        yield None
        return
    with open(descriptor, "wb") as file:
        file.write(data)
        file.flush()
        yield f"/proc/self/fd/{descriptor}"


def _memory_file() -> int:
    """Return the descriptor of a new file in memory, or -1 if the system has none.

    Builds of Python for old C libraries, such as conda-forge's, lack `os.memfd_create`.
    """
    try:
        import ctypes  # few processes need it

        return int(ctypes.CDLL(None).memfd_create(b"secret", _MFD_CLOEXEC))
    except ImportError, AttributeError:
        return -1


@contextmanager
def _filled_pipe(data: bytes) -> Iterator[int]:
    """Yield the read end of a pipe with `data`. A thread writes, as the pipe may be too small."""
    reading, writing = os.pipe()

    def fill() -> None:
        with suppress(BrokenPipeError), open(writing, "wb") as file:
            file.write(data)

    thread = threading.Thread(target=fill, name="secret", daemon=True)
    with open(reading, "rb") as rest:
        thread.start()
        try:
            yield reading
        finally:
            rest.read()
            thread.join()


def lock_holder(path: Path) -> int | None:
    """Return the id of the process that holds an flock on `path`, or None if none is found.

    The holder is looked up in /proc/locks. On a system without /proc, its id is read from the file,
    so every holder must write its id there. If that process still runs, the lock is then tested by
    briefly taking it. That test is the last resort, because it could make another process fail to
    get the lock.
    """
    try:
        if not kernel.has_proc():
            return _recorded_holder(path)
        about = path.stat()
    except OSError, ValueError, OverflowError:
        return None
    place = f"{os.major(about.st_dev):02x}:{os.minor(about.st_dev):02x}:{about.st_ino}"
    for line in kernel.read("/proc/locks").splitlines():
        fields = line.split()  # number, FLOCK, ADVISORY, WRITE, pid, device:inode, start, end
        if len(fields) >= 6 and fields[1] == "FLOCK" and fields[5] == place:
            return int(fields[4])
    return None


def _recorded_holder(path: Path) -> int | None:
    with path.open("rb") as file:
        pid = int(file.read(32))
        with suppress(PermissionError):  # it runs as another user
            os.kill(pid, 0)
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return pid
    return None
