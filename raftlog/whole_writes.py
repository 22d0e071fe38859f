"""Writes all of its data to a descriptor or a standard stream, or raises.

One system call may write only a part: if a signal arrives while a pipe is full, if the disk fills,
or if another process has made the descriptor non-blocking. Python's buffered files write the rest.
But with PYTHONUNBUFFERED or `-u`, stdout and stderr have no buffer, and `print` drops the rest
without an error.
"""

import io
import os
import select
import sys
from typing import Any


def write_all(descriptor: int, data: bytes | bytearray | memoryview) -> int:
    """Write all of `data`, waiting like a blocking write, and return its size. Raises OSError."""
    rest = memoryview(data).cast("B")
    size = len(rest)
    while rest:
        try:
            rest = rest[os.write(descriptor, rest) :]
        except BlockingIOError:  # Another process has made the descriptor non-blocking.
            select.select([], [descriptor], [])
    return size


class _UnbufferedFile(io.FileIO):
    def write(self, data: Any, /) -> int:
        return write_all(self.fileno(), data)


def complete_short_writes() -> None:
    """Make an unbuffered stdout and stderr write all that they are given. They stay unbuffered.

    Call this once, at the start of a process of our own.
    """
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if type(getattr(stream, "buffer", None)) is io.FileIO:
            file = _UnbufferedFile(stream.fileno(), "w", closefd=False)
            text = io.TextIOWrapper(file, stream.encoding, stream.errors, write_through=True)
            setattr(sys, name, text)
            # The log avoids waiting for its reader only if it writes to the process's own stream.
            setattr(sys, f"__{name}__", text)
