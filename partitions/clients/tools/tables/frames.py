"""Converts an Arrow table to a DataFrame that pandas can save as Parquet and read back.

pandas writes the name of each dtype into the file, and cannot parse that of a nested ArrowDtype or
of JSON. So such columns are called `object` there, which is how pandas reads them.
"""

from typing import Any

import pandas
import pyarrow as pa


class _NestedDtype(pandas.ArrowDtype):  # type: ignore[misc]
    def __str__(self) -> str:
        return "object"

    @classmethod
    def construct_array_type(cls) -> type:
        return _NestedArray


class _NestedArray(pandas.arrays.ArrowExtensionArray):  # type: ignore[misc]
    """A pandas array of nested or JSON Arrow values. It keeps a dtype (`_NestedDtype`) that pandas
    can write to Parquet and read back, which filters, joins and copies would otherwise reset."""

    @property
    def dtype(self) -> Any:
        return _dtype_of(super().dtype.pyarrow_dtype)


def _dtype_of(kind: pa.DataType) -> Any:
    is_plain = not pa.types.is_nested(kind) and not isinstance(kind, pa.BaseExtensionType)
    return pandas.ArrowDtype(kind) if is_plain else _NestedDtype(kind)


def frame_of(table: pa.Table) -> Any:
    """Return a pandas DataFrame that shares the Arrow table's memory and keeps its types."""
    return table.to_pandas(types_mapper=_dtype_of)
