"""Runs code without Python's garbage collector."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def gc_disabled() -> Iterator[None]:
    """Disable the collector of reference cycles for a block, or for a function as its decorator.

    Use this for code that creates millions of lists and no cycles. The collector would scan all of
    them again and again, and take most of the time.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()
