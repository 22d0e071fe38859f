"""Spares the process of `quorate sql` work of its libraries that a query never needs."""

from __future__ import annotations

import gc
import os
import sys
from typing import Final

_NEW_OBJECTS_MAX: Final = 100_000
"""Imports and batches make many objects and few cycles, so garbage is collected less often."""


class _WithoutPandas:
    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> None:
        if name == "pandas":
            raise ModuleNotFoundError(name=name)


def import_libraries() -> None:
    """The effects last, so this is not for a process that goes on with other work.

    numpy starts a thread for each core, and pyarrow imports pandas for its first array if it can.
    That takes longer than a small query.
    """
    gc.set_threshold(_NEW_OBJECTS_MAX)
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    import pyarrow

    sys.meta_path.insert(0, _WithoutPandas)
    try:
        pyarrow.array([])
    finally:
        sys.meta_path.remove(_WithoutPandas)
