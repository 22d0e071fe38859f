"""Prepares a process for copying. This module imports little, so that it can come first."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cli.logs import configure
from raftlog.system.memory import keep_heap

HEAP_BLOCK_BYTES: Final = 32 * 1024 * 1024
HEAP_SPARE_BYTES: Final = 64 * 1024 * 1024
"""The memory of one read is kept for the next: touching fresh pages costs more than all copies."""


@contextmanager
def importing() -> Iterator[None]:
    """Import the copier's modules inside this block. The log is configured before them, which
    spares them libraries that it does not need, and the garbage collector never scans them."""
    gc.disable()
    try:
        configure("text", "stderr")
        yield
        gc.freeze()
    finally:
        gc.enable()


def keep_buffers() -> None:
    """Let the allocator reuse the memory of batches, in place of giving it back to the system."""
    keep_heap(HEAP_BLOCK_BYTES, HEAP_SPARE_BYTES)
