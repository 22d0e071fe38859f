"""Spares the process of `quorate sql` the import of pandas, which it never uses."""

from __future__ import annotations

import sys


class _WithoutPandas:
    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> None:
        if name == "pandas":
            raise ModuleNotFoundError(name=name)


def leave_out_pandas() -> None:
    """pyarrow imports pandas for its first array if it can, which takes longer than a small query.

    It tries only once, so this is not for a process that goes on with other work.
    """
    import pyarrow

    sys.meta_path.insert(0, _WithoutPandas)
    try:
        pyarrow.array([])
    finally:
        sys.meta_path.remove(_WithoutPandas)
