"""Tunes a process for copying. This module has few imports, so that it can be loaded before the
copier."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cli.logs import configure
from raftlog.system.memory import keep_heap

HEAP_BLOCK_BYTES: Final = 32 * 1024 * 1024
HEAP_SPARE_BYTES: Final = 64 * 1024 * 1024
"""The allocator keeps this much freed memory for the next read, because touching fresh pages costs
more than copying the batches."""


@contextmanager
def importing() -> Iterator[None]:
    """Enclose the imports of the copier's modules, to make them faster.

    Logging is configured first, which avoids importing libraries that it does not need. The garbage
    collector is paused, and never scans the imported objects afterwards.
    """
    gc.disable()
    try:
        configure("text", "stderr")
        yield
        gc.freeze()
    finally:
        gc.enable()


def keep_buffers() -> None:
    """Make the allocator reuse the memory of batches instead of returning it to the operating
    system."""
    keep_heap(HEAP_BLOCK_BYTES, HEAP_SPARE_BYTES)
