"""The common type of several schemas, and conversions to it that lose nothing."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

from partitions.registry.formats import InvalidData

JSON_TEXT: Final = pa.large_string()
"""This type holds, as JSON, the values that have no common type. Other text is `pa.string()`."""
WIDE_INTEGER: Final = pa.decimal256(19, 0)
"""Until types are `settled`, this stands for an int64 with values that a double would round."""
DIGITS_MAX: Final = 38
"""DuckDB and polars have no longer decimals."""
DEPTH_MAX: Final = 24
FIELDS_MAX: Final = 2000
NESTED_FIELDS_MAX: Final = 50_000
MISFITS: Final = (
    *(InvalidData, ValueError, ArithmeticError, RecursionError, msgspec.DecodeError),
    *(pa.ArrowTypeError, pa.ArrowNotImplementedError),
)
"""What decoders and conversions raise about a value."""
SAMPLE_ALL: Final = "with --sample 0, or sample=0, all records decide the columns"
_encode: Final = msgspec.json.Encoder(decimal_format="number").encode


class Decoder(Protocol):
    """Both methods raise one of MISFITS if any of the values is damaged."""

    def type_of(self, values: pa.BinaryArray) -> pa.DataType:
        """A type that holds these values, of which there may be none."""

    def decode(self, values: pa.BinaryArray, wanted: pa.DataType) -> pa.Array:
        """One element of the wanted type for each value."""


class FieldCount:
    """A short schema that uses each of its types twice can stand for billions of columns."""

    def __init__(self) -> None:
        self._count = 0

    def add(self) -> None:
        """Count one field, and fail at the limit."""
        self._count += 1
        if self._count > NESTED_FIELDS_MAX:
            raise InvalidData(f"Its schema has more than {NESTED_FIELDS_MAX} nested fields.")


def json_text(value: object) -> str | None:
    """The form of a value in a column of JSON_TEXT."""
    return None if value is None else _encode(value).decode()


def no_column(name: str) -> InvalidData:
    """The error for a field that was not in the sample."""
    return InvalidData(f"The field {name[:80]!r} has no column ({SAMPLE_ALL}).")


def fields_of(struct: pa.StructType) -> dict[str, pa.DataType]:
    """The types of its fields by their names."""
    return {field.name: field.type for field in struct}


def merged(one: pa.DataType, other: pa.DataType) -> pa.DataType:
    """A type for the values of both."""
    if one == other or types.is_null(other):
        return one
    if types.is_null(one):
        return other
    if types.is_struct(one) and types.is_struct(other):
        fields = fields_of(one)
        for field in other:
            fields[field.name] = merged(fields.get(field.name, pa.null()), field.type)
        return pa.struct(fields) if len(fields) <= FIELDS_MAX else JSON_TEXT
    if types.is_list(one) and types.is_list(other):
        return pa.list_(merged(one.value_type, other.value_type))
    if types.is_map(one) and types.is_map(other):
        return pa.map_(merged(one.key_type, other.key_type), merged(one.item_type, other.item_type))
    return _merged_scalars(one, other)


def _merged_scalars(one: pa.DataType, other: pa.DataType) -> pa.DataType:
    both = {one, other}

    def are(*kinds: Callable[[pa.DataType], bool]) -> bool:
        return all(any(is_kind(each) for is_kind in kinds) for each in both)

    if both == {WIDE_INTEGER, pa.int64()}:
        return WIDE_INTEGER
    if are(types.is_integer):
        if are(types.is_unsigned_integer):
            return pa.uint64()
        return pa.decimal128(DIGITS_MAX) if pa.uint64() in both else pa.int64()
    if are(types.is_integer, types.is_floating):
        return pa.float64()
    if are(types.is_integer, types.is_decimal):
        return pa.decimal128(DIGITS_MAX, max(getattr(each, "scale", 0) for each in both))
    if are(types.is_timestamp, types.is_duration, types.is_time):
        one, other = _in_microseconds(one), _in_microseconds(other)
        return one if one == other else JSON_TEXT
    return pa.binary() if are(types.is_string, types.is_binary) else JSON_TEXT


def _in_microseconds(kind: pa.DataType) -> pa.DataType:
    if types.is_timestamp(kind):
        return pa.timestamp("us", kind.tz)
    return pa.time64("us") if types.is_time(kind) else pa.duration("us")


def completed(declared: pa.DataType, found: pa.DataType) -> pa.DataType:
    """The declared type, with the found one wherever it says nothing."""
    if types.is_struct(declared) and types.is_struct(found):
        fields = fields_of(declared)
        for field in found:
            fields[field.name] = completed(fields.get(field.name, pa.null()), field.type)
        return pa.struct(fields)
    if types.is_list(declared) and types.is_list(found):
        return pa.list_(completed(declared.value_type, found.value_type))
    return found if types.is_null(declared) else declared


def with_leaves(kind: pa.DataType, change: Callable[[pa.DataType], pa.DataType]) -> pa.DataType:
    """The same nesting, with each innermost type changed."""
    if types.is_struct(kind) and kind.num_fields:
        return pa.struct({field.name: with_leaves(field.type, change) for field in kind})
    if types.is_map(kind):
        return pa.map_(change(kind.key_type), with_leaves(kind.item_type, change))
    if types.is_list(kind) or types.is_large_list(kind):
        return pa.list_(with_leaves(kind.value_type, change))
    return change(kind)


def settled(kind: pa.DataType) -> pa.DataType:
    """The type that users get. Parquet has no struct without fields."""
    final = {WIDE_INTEGER: pa.int64(), pa.struct([]): JSON_TEXT}
    return with_leaves(kind, lambda leaf: final.get(leaf, leaf))


def struct_of(children: Mapping[str, pa.Array], is_null: pa.BooleanArray) -> pa.StructArray:
    """Unlike Arrow's constructor, this keeps the length of a struct without fields."""
    if not children:
        return pa.array([None if each else {} for each in is_null.to_pylist()], pa.struct([]))
    return pa.StructArray.from_arrays(list(children.values()), list(children), mask=is_null)


def converted(array: pa.Array, wanted: pa.DataType) -> pa.Array:
    """Raises one of MISFITS where Arrow's own cast would drop a field, or round."""
    kind = array.type
    if kind == wanted:
        return array
    if array.null_count == len(array):
        return pa.nulls(len(array), wanted)
    if wanted == JSON_TEXT:
        plain = converted(array, with_times_as_text(kind)).to_pylist(maps_as_pydicts="strict")
        return pa.array(map(json_text, plain), JSON_TEXT)
    if types.is_nested(kind) and kind.id == wanted.id:
        return _converted_children(array, wanted)
    if types.is_nested(kind) or types.is_nested(wanted) or types.is_null(wanted):
        raise InvalidData(f"It has {kind} where the column has {wanted} ({SAMPLE_ALL}).")
    result = array.cast(wanted)
    if pa.string() not in (kind, wanted):
        is_same = pc.or_(pc.equal(result.cast(kind), array), array.is_null(nan_is_null=True))
        if is_same.false_count:
            raise InvalidData(f"It has a {kind} that {wanted} would round ({SAMPLE_ALL}).")
    return result


def with_times_as_text(kind: pa.DataType) -> pa.DataType:
    """The type in which JSON has such values."""
    return with_leaves(kind, lambda leaf: pa.string() if types.is_temporal(leaf) else leaf)


def _converted_children(array: pa.Array, wanted: pa.DataType) -> pa.Array:
    is_null = array.is_null()
    if types.is_list(wanted):
        items = converted(array.values, wanted.value_type)
        return pa.ListArray.from_arrays(array.offsets, items, mask=is_null)
    if types.is_map(wanted):
        keys = converted(array.keys, wanted.key_type)
        items = converted(array.items, wanted.item_type)
        return pa.MapArray.from_arrays(array.offsets, keys, items, mask=is_null)
    own: dict[str, Any] = dict(zip(array.type.names, array.flatten(), strict=True))
    absent = pa.nulls(len(array))
    children = {each.name: converted(own.pop(each.name, absent), each.type) for each in wanted}
    if own:
        raise no_column(min(own))
    return struct_of(children, is_null)


def joined(*parts: pa.BinaryArray | bytes) -> pa.Buffer:
    """For each element in turn its parts, all in one buffer."""
    whole = pc.binary_join_element_wise(*parts, b"")
    return whole.buffers()[2][: whole.total_values_length]
