"""Writes to files past the page cache, where the system and the file system support O_DIRECT.

Only whole blocks are written directly. The bytes before the first and after the last whole block go
through the page cache, so nothing is padded and no page is written both ways.
"""

import errno
import mmap
import os
from collections import deque
from collections.abc import Sequence
from typing import Final

from raftlog.types import Buffer

BLOCK_BYTES: Final = max(4096, mmap.PAGESIZE)
BUFFER_BYTES: Final = 1024 * 1024
"""O_DIRECT needs aligned memory, so the data is copied through a buffer of this size."""
BUFFERS_KEPT: Final = 4
_buffers: Final[deque[memoryview]] = deque(maxlen=BUFFERS_KEPT)
"""The reusable aligned buffers are shared mappings, because a fork during a direct write from
private memory may corrupt the data. So a child must not use its parent's buffers."""
os.register_at_fork(after_in_child=_buffers.clear)


def write_direct(descriptor: int, path: str, buffers: Sequence[Buffer], offset: int) -> bool:
    """Write `buffers` at `offset` with O_DIRECT, and wait for the device. A sync is still needed.

    Return False if that is not possible now; the caller then writes everything in the ordinary way.
    O_DIRECT is a mode of the descriptor, which other threads may be using, so `path` is opened
    again.
    """
    try:
        direct = os.open(path, os.O_WRONLY | os.O_CLOEXEC | os.O_NONBLOCK | getattr(os, "O_DIRECT"))  # noqa: B009
    except AttributeError, OSError:
        return False
    try:
        if not os.path.sameopenfile(descriptor, direct):
            return False
        try:
            aligned = _buffers.pop()
        except IndexError:
            aligned = memoryview(mmap.mmap(-1, BUFFER_BYTES, mmap.MAP_SHARED))
        is_written = _copy_and_write(descriptor, direct, aligned, buffers, offset)
        _buffers.append(aligned)
        return is_written
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOMEM):
            raise
        return False
    finally:
        os.close(direct)


def _copy_and_write(
    cached: int, direct: int, aligned: memoryview, buffers: Sequence[Buffer], offset: int
) -> bool:
    start = end = offset % BLOCK_BYTES
    position = offset - start
    for buffer in buffers:
        rest = memoryview(buffer)
        while rest:
            count = min(len(rest), len(aligned) - end)
            aligned[end : end + count] = rest[:count]
            rest, end = rest[count:], end + count
            if end == len(aligned):
                if not _write(cached, direct, aligned[start:], position + start):
                    return False
                position, start, end = position + end, 0, 0
    return _write(cached, direct, aligned[start:end], position + start)


def _write(cached: int, direct: int, data: memoryview, offset: int) -> bool:
    """Write the whole disk blocks of `data` through the O_DIRECT descriptor `direct`, and the
    unaligned bytes at both ends through the ordinary descriptor `cached`.

    Return False after a short write.
    """
    first = min(-offset % BLOCK_BYTES, len(data))
    last = len(data) - (len(data) - first) % BLOCK_BYTES
    return all(
        os.pwrite(descriptor, data[low:high], offset + low) == high - low
        for descriptor, low, high in (
            (cached, 0, first),
            (direct, first, last),
            (cached, last, len(data)),
        )
        if low < high
    )
