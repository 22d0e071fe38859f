"""Cuts lists of buffers, as `sendmsg` and `pwritev` take them, without copying their bytes."""

from raftlog.types import Buffer


def first_bytes(buffers: list[Buffer], size: int) -> list[Buffer]:
    """Return the first `size` bytes of `buffers`."""
    for count, buffer in enumerate(buffers):
        if size <= len(buffer):
            return [*buffers[:count], memoryview(buffer)[:size]]
        size -= len(buffer)
    return buffers


def drop_bytes(buffers: list[Buffer], size: int) -> None:
    """Remove the first `size` bytes from `buffers`, in place."""
    for count, buffer in enumerate(buffers):
        if size < len(buffer):
            buffers[count] = memoryview(buffer)[size:]
            del buffers[:count]
            return
        size -= len(buffer)
    buffers.clear()
