"""Defines the interface of the Avro, Protobuf and JSON decoders, and the errors they raise."""

from abc import ABC, abstractmethod
from typing import Final, Protocol

import msgspec
import pyarrow as pa

from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools.tables.formats.conversion import converted, observed
from partitions.clients.tools.tables.formats.merging import completed
from partitions.clients.tools.tables.formats.resolution import Shape
from partitions.clients.tools.tables.formats.selection import Selection, is_selected
from partitions.clients.tools.tables.formats.steps import SAME, ConversionStep

NESTED_FIELDS_MAX: Final = 50_000
MISFITS: Final = (
    *(InvalidData, ValueError, ArithmeticError, RecursionError, msgspec.DecodeError),
    *(pa.ArrowTypeError, pa.ArrowNotImplementedError),
)
"""Decoders and conversions raise these exceptions for a value that is damaged or does not fit."""


class SchemaDecoder(Protocol):
    """The interface for decoding the record values of one Avro, Protobuf or JSON schema into Arrow
    arrays. If any value is damaged, the methods raise one of the exceptions in MISFITS."""

    @property
    def shape(self) -> Shape:
        """Return the structure of this decoder's schema (its fields, names and types), by which it
        is matched with other versions of that schema."""

    def type_of(self, values: pa.BinaryArray, selection: Selection = None) -> pa.DataType:
        """Return an Arrow type that holds the serialized record `values`, of which there may be
        none. Only the fields in `selection`, the ones that a query uses, need to be covered."""

    def decode(
        self,
        values: pa.BinaryArray,
        wanted: pa.DataType,
        selection: Selection = None,
        step: ConversionStep = SAME,
    ) -> pa.Array:
        """Decode the serialized `values` into an array of the Arrow type `wanted`, without that
        type's internal annotations.

        `step` converts this schema version's fields to those of the table. It is an error if a
        value has a field that is in `selection` (used by the query), but not in `wanted`.
        """


class BinaryDecoder(ABC):
    """The part of a `SchemaDecoder` that Avro and Protobuf have in common."""

    shape: Shape
    skipped_fields: frozenset[str] = frozenset()
    """Some fields that values have had although their schema lacks them, as Protobuf permits."""

    def type_of(self, values: pa.BinaryArray, selection: Selection = None) -> pa.DataType:
        """Decode the `values`, and return an Arrow type that holds them.

        All fields are examined, not only those in `selection` (the ones that the query uses),
        because another schema version may rename a field to a selected name. If that fails, only
        the selected fields are decoded.
        """
        if not len(values):
            return observed(pa.nulls(0, self.shape.type))
        try:
            return observed(self._array(values, None))
        except MISFITS:
            if selection is None:
                raise
        names = frozenset(x for x in self.shape.by_name if is_selected(selection, x))
        return completed(observed(self._array(values, names)), self.type_of(values[:0]))

    def decode(
        self,
        values: pa.BinaryArray,
        wanted: pa.DataType,
        selection: Selection = None,
        step: ConversionStep = SAME,
    ) -> pa.Array:
        return converted(step.apply(self._array(values, step.inputs())), wanted, selection)

    @abstractmethod
    def _array(self, values: pa.BinaryArray, names: frozenset[str] | None) -> pa.Array:
        """Decode values into an array. With `names`, all other top-level fields are left out."""


class FieldCount:
    """Limits how many nested fields a schema may expand to.

    A short schema that uses each of its types twice can stand for billions of columns.
    """

    def __init__(self) -> None:
        self._count = 0

    def add(self) -> None:
        """Count one more nested field of a schema, and raise InvalidData if it now has more than
        NESTED_FIELDS_MAX."""
        self._count += 1
        if self._count > NESTED_FIELDS_MAX:
            raise InvalidData(
                f"The record's schema has more than {NESTED_FIELDS_MAX} nested fields."
            )
