"""Speeds up the start of `quorate sql` by skipping library work that a query never needs."""

import gc
import os
import sys
from typing import Final

_NEW_OBJECTS_MAX: Final = 100_000
"""Garbage is collected only after this many allocations, because imports and batches create many
objects and few cycles."""


class _WithoutPandas:
    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> None:
        if name == "pandas":
            raise ModuleNotFoundError(name=name)


def import_libraries() -> None:
    """Import pyarrow without pandas and with a single OpenBLAS thread, and collect garbage less
    often.

    Otherwise numpy starts a thread for each core, and pyarrow imports pandas for its first array,
    which takes longer than a small query. The effects are permanent, so do not call this in a
    process that goes on with other work.
    """
    gc.set_threshold(_NEW_OBJECTS_MAX)
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    import pyarrow

    sys.meta_path.insert(0, _WithoutPandas)
    try:
        pyarrow.array([])
    finally:
        sys.meta_path.remove(_WithoutPandas)
