"""What the decoders of all formats offer, and how they fail."""

from __future__ import annotations

from typing import Final, Protocol

import msgspec
import pyarrow as pa

from partitions.registry.formats import InvalidData
from partitions.tools.tables.formats.resolution import Shape
from partitions.tools.tables.formats.selection import Selection
from partitions.tools.tables.formats.steps import SAME, ConversionStep

NESTED_FIELDS_MAX: Final = 50_000
MISFITS: Final = (
    *(InvalidData, ValueError, ArithmeticError, RecursionError, msgspec.DecodeError),
    *(pa.ArrowTypeError, pa.ArrowNotImplementedError),
)
"""What decoders and conversions raise about a value."""


class SchemaDecoder(Protocol):
    """Reads the values of one schema. Both methods raise one of MISFITS if one is damaged."""

    @property
    def shape(self) -> Shape:
        """What `resolution` needs to know of the schema."""

    def type_of(self, values: pa.BinaryArray, selection: Selection = None) -> pa.DataType:
        """A type that holds what is selected of these values, of which there may be none."""

    def decode(
        self,
        values: pa.BinaryArray,
        wanted: pa.DataType,
        selection: Selection = None,
        step: ConversionStep = SAME,
    ) -> pa.Array:
        """One element for each value, which the step has changed, of the settled wanted type.

        A field that this type lacks is an error, unless the selection lacks it too.
        """


class FieldCount:
    """A short schema that uses each of its types twice can stand for billions of columns."""

    def __init__(self) -> None:
        self._count = 0

    def add(self) -> None:
        """Count one field, and fail at the limit."""
        self._count += 1
        if self._count > NESTED_FIELDS_MAX:
            raise InvalidData(f"Its schema has more than {NESTED_FIELDS_MAX} nested fields.")
