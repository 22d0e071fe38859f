"""JSON as Arrow arrays: by Arrow's reader where that is exact, and else record by record."""

from __future__ import annotations

import math
from codecs import BOM_UTF8
from collections import defaultdict
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache, partial, reduce
from struct import Struct
from typing import Any, Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json
from pyarrow import types

from cli.tables.formats.arrow_types import (
    DEPTH_MAX,
    DIGITS_MAX,
    FIELDS_MAX,
    JSON_TEXT,
    SAMPLE_ALL,
    WIDE_INTEGER,
    completed,
    converted,
    joined,
    json_text,
    merged,
    no_column,
    with_leaves,
)
from partitions.registry.formats import InvalidData

_EXACT_MAX: Final = 2**53
"""A double holds every integer up to this one."""
_SCALARS: Final = {bool: pa.bool_(), str: pa.string(), Decimal: pa.float64(), type(None): pa.null()}
_NATIVE: Final = (*_SCALARS.values(), pa.int32(), pa.int64())
_REALS: Final = {16: Struct("<e"), 32: Struct("<f"), 64: Struct("<d")}
_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode


def _load(data: bytes) -> Any:
    """Programs on Windows may write a byte order mark first."""
    return _decode(data.removeprefix(BOM_UTF8))


class JsonDecoder:
    """Infers the types that `declared` leaves open."""

    def __init__(self, declared: pa.DataType) -> None:
        self._declared = declared

    def type_of(self, values: pa.BinaryArray) -> pa.DataType:
        return completed(self._declared, _inferred(list(map(_load, values.to_pylist())), 0))

    def decode(self, values: pa.BinaryArray, wanted: pa.DataType) -> pa.Array:
        written = with_leaves(wanted, _as_written)
        array = read_at_once(values, written)
        if array is None:
            check = _checker(wanted, "")
            array = pa.array([check(_load(each)) for each in values.to_pylist()], written)
        return converted(array, wanted)


def _as_written(kind: pa.DataType) -> pa.DataType:
    return pa.string() if types.is_timestamp(kind) or types.is_date(kind) else kind


def _inferred(values: list[Any], depth: int) -> pa.DataType:
    classes = set(map(type, values)) - {type(None)}
    if classes == {dict} and depth < DEPTH_MAX:
        fields = defaultdict(list)
        for each in filter(None, values):
            for name, value in each.items():
                fields[name].append(value)
        # Arrow's interface to other libraries ends a name at a zero byte.
        if len(fields) > FIELDS_MAX or any("\0" in name for name in fields):
            return JSON_TEXT
        # The names in a struct of DuckDB are not empty, and differ in more than their case.
        if depth and len(set(map(str.lower, fields)) - {""}) < len(fields):
            return JSON_TEXT
        return pa.struct({name: _inferred(some, depth + 1) for name, some in fields.items()})
    if classes == {list} and depth < DEPTH_MAX:
        return pa.list_(_inferred([item for each in values for item in each or ()], depth + 1))
    found = [_integers(values) if x is int else _SCALARS.get(x, JSON_TEXT) for x in classes]
    return reduce(merged, found, pa.null())


def _integers(values: list[Any]) -> pa.DataType:
    largest = max(max(each, ~each) for each in values if type(each) is int)
    if largest < 2**63:
        return pa.int64() if largest < _EXACT_MAX else WIDE_INTEGER
    return pa.decimal128(DIGITS_MAX) if largest < 10**DIGITS_MAX - 1 else JSON_TEXT


def read_at_once(values: pa.BinaryArray, kind: pa.DataType) -> pa.Array | None:
    """The values by Arrow's reader, or None if that fails or may have changed one of them."""
    if not _is_native(kind):
        return None
    # No JSON has "}\n{" inside it. So values cannot merge, and the count shows if one has split.
    lines = joined(b'{"v":', values, b"}\n")
    reading = pyarrow.json.ReadOptions(use_threads=False, block_size=len(lines) + 1)
    parsing = pyarrow.json.ParseOptions(pa.schema({"v": kind}), unexpected_field_behavior="error")
    try:
        table = pyarrow.json.read_json(pa.BufferReader(lines), reading, parsing)
        table.validate(full=True)
    except pa.ArrowException:
        return None
    array = table["v"].chunk(0)
    is_whole = len(table) == len(array) == len(values) and array.type == kind
    return array if is_whole and _is_exact(array) else None


def _is_native(kind: pa.DataType) -> bool:
    if types.is_struct(kind) or types.is_list(kind):
        return all(_is_native(kind.field(n).type) for n in range(kind.num_fields))
    return kind in _NATIVE


def _is_exact(array: pa.Array) -> bool:
    if types.is_struct(array.type):
        return all(map(_is_exact, array.flatten()))
    if types.is_list(array.type):
        return _is_exact(array.values)
    return array.type != pa.float64() or not pc.less(pc.abs(array), float(_EXACT_MAX)).false_count


@lru_cache(maxsize=64)
def _checker(kind: pa.DataType, path: str) -> Callable[[Any], Any]:
    """A function that prepares a value for `pa.array`, which alone would drop fields and round."""
    if kind == JSON_TEXT:
        return json_text
    ways = _nested_ways(kind, path) if types.is_nested(kind) else _scalar_ways(kind)

    def check(value: Any) -> Any:
        way = ways.get(type(value))
        result = way(value) if way else None
        if result is None and value is not None:
            place = f"The field {path[1:81]!r}" if path else "It"
            raise InvalidData(
                f"{place} is {json_text(value)!s:.60}, which is no {kind!s:.60} ({SAMPLE_ALL})."
            )
        return result

    return check


Ways = dict[type, Callable[[Any], Any]]
"""The conversion for each class that a column takes. It gives None for what does not fit."""


def _nested_ways(kind: pa.DataType, path: str) -> Ways:
    if types.is_map(kind):
        item = _checker(kind.item_type, path)
        return {dict: lambda value: [(name, item(each)) for name, each in value.items()]}
    if not types.is_struct(kind):
        item = _checker(kind.value_type, path)
        return {list: lambda value: list(map(item, value))}
    fields = {field.name: _checker(field.type, f"{path}.{field.name}") for field in kind}

    def struct(value: dict[str, Any]) -> dict[str, Any]:
        try:
            return {name: fields[name](each) for name, each in value.items()}
        except KeyError as error:
            raise no_column(f"{path}.{error.args[0]}"[1:]) from None

    return {dict: struct}


def _scalar_ways(kind: pa.DataType) -> Ways:
    def decimal(value: Any) -> Decimal | None:
        number = Decimal(value)
        is_near = -kind.scale <= number.adjusted() < kind.precision - kind.scale
        return number if number.is_finite() and (is_near or not number) else None

    if types.is_integer(kind):
        return {int: int, Decimal: lambda x: int(x) if abs(x) < 2**64 and x == int(x) else None}
    if types.is_floating(kind):
        return dict.fromkeys((int, Decimal), partial(_real, _REALS[kind.bit_width]))
    if types.is_decimal(kind):
        return dict.fromkeys((int, Decimal, str), decimal)
    if types.is_timestamp(kind) or types.is_date(kind):  # A number counts the column's unit.
        return {str: str, int: lambda number: pa.scalar(number, kind).cast(pa.string()).as_py()}
    if types.is_time(kind):
        return {str: partial(_time_of_day, kind)}
    if types.is_boolean(kind):
        return {bool: bool}
    return {} if types.is_null(kind) else {str: str}


def _real(layout: Struct, number: int | Decimal) -> float | None:
    """A fraction is rounded to the column's precision, but an integer has to stay exact."""
    nearest: float = layout.unpack(layout.pack(float(number)))[0]
    fits = nearest == number if isinstance(number, int) else math.isfinite(nearest)
    return nearest if fits else None


def _time_of_day(kind: pa.DataType, text: str) -> Any:
    """Arrow parses a time only as part of a timestamp."""
    return pa.scalar(f"1970-01-01T{text}").cast(pa.timestamp(kind.unit)).value
