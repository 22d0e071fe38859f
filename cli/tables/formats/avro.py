"""Avro's types in Arrow, and its values record by record. `avro_columns` is the fast way."""

from __future__ import annotations

import struct
from decimal import Decimal
from typing import Final

import pyarrow as pa

from cli.tables.formats import avro_columns
from cli.tables.formats.arrow_types import (
    DEPTH_MAX,
    DIGITS_MAX,
    JSON_TEXT,
    FieldCount,
    converted,
    json_text,
)
from partitions.registry.formats import InvalidData, avro_data
from partitions.registry.formats.avro_types import Type

COLUMNS_FROM: Final = 32
"""Fewer records are decoded sooner one by one."""
_PLAIN: Final = {
    "null": pa.null(),
    "boolean": pa.bool_(),
    "int": pa.int32(),
    "long": pa.int64(),
    "float": pa.float32(),
    "double": pa.float64(),
    "string": pa.string(),
    "enum": pa.string(),
    "bytes": pa.binary(),
    "fixed": pa.binary(),
}
_UNITS: Final = {"millis": "ms", "micros": "us", "nanos": "ns"}
_TIMES: Final = {
    ("int", "date"): pa.date32(),
    ("int", "time-millis"): pa.time32("ms"),
    ("long", "time-micros"): pa.time64("us"),
    **{("long", f"timestamp-{name}"): pa.timestamp(unit, "UTC") for name, unit in _UNITS.items()},
    **{("long", f"local-timestamp-{name}"): pa.timestamp(unit) for name, unit in _UNITS.items()},
    ("int", "io.debezium.time.Date"): pa.date32(),
    ("long", "io.debezium.time.Timestamp"): pa.timestamp("ms"),
    ("long", "io.debezium.time.MicroTimestamp"): pa.timestamp("us"),
    ("long", "io.debezium.time.NanoTimestamp"): pa.timestamp("ns"),
}


class AvroDecoder:
    """A union is a struct with a field for each type. A record inside itself is JSON."""

    def __init__(self, root: Type) -> None:
        self._root = root
        self._type = _arrow_type(root, (), FieldCount())

    def type_of(self, values: pa.BinaryArray) -> pa.DataType:
        return self._type

    def decode(self, values: pa.BinaryArray, wanted: pa.DataType) -> pa.Array:
        array = None
        if self._root.kind == "bytes":  # Confluent's serializers write these without a length.
            array = pa.array([_of_bytes(self._root, x) for x in values.to_pylist()], self._type)
        elif len(values) >= COLUMNS_FROM:
            array = avro_columns.decode(self._root, self._type, values)
        if array is None:
            rows = [_RecordDecoder(each).whole(self._root) for each in values.to_pylist()]
            array = pa.array(rows, self._type)
        array.validate(full=True)
        return converted(array, wanted)


def _is_json(one: Type, outer: tuple[Type, ...]) -> bool:
    return one.kind == "record" and (one in outer or len(outer) >= DEPTH_MAX)


def _arrow_type(one: Type, outer: tuple[Type, ...], count: FieldCount) -> pa.DataType:
    count.add()
    if _is_json(one, outer):
        return JSON_TEXT
    if one.kind == "record":
        return pa.struct({x.name: _arrow_type(x.type, (*outer, one), count) for x in one.fields})
    inner = {each.label: _arrow_type(each, outer, count) for each in one.inner}
    if one.kind == "array":
        return pa.list_(*inner.values())
    if one.kind == "map":
        return pa.map_(pa.string(), *inner.values())
    if one.kind == "union":
        inner.pop("null", None)
        return inner.popitem()[1] if one.is_optional else pa.struct(inner)
    if one.decimal and one.decimal[0] <= DIGITS_MAX:
        return pa.decimal128(*one.decimal)
    if one.decimal or avro_data.is_uuid(one):
        return pa.string()
    logical = one.source.get("logicalType") or one.source.get("connect.name")
    return _TIMES.get((one.kind, str(logical)), _PLAIN[one.kind])


def _of_bytes(one: Type, data: bytes) -> object:
    if one.decimal and one.decimal[0] <= DIGITS_MAX:
        number = int.from_bytes(data, signed=True)
        if abs(number) >= 10 ** one.decimal[0]:
            raise InvalidData(f"It has a decimal of more than {one.decimal[0]} digits.")
        return Decimal(f"{number}e-{one.decimal[1]}")
    return avro_data.bytes_text(one, data) if one.decimal or avro_data.is_uuid(one) else data


class _RecordDecoder(avro_data.Decoder):
    """Gives the values that Arrow takes, where its base class gives those of JSON."""

    _outer: tuple[Type, ...] = ()
    _in_json = False

    def value(self, one: Type) -> object:
        if self._in_json or one.kind != "record":
            return super().value(one)
        outer, is_json = self._outer, _is_json(one, self._outer)
        self._outer, self._in_json = (*outer, one), is_json
        value = super().value(one)
        self._outer, self._in_json = outer, False
        return json_text(value) if is_json else value

    def _scalar(self, one: Type) -> object:
        if self._in_json:
            return super()._scalar(one)
        if one.kind in ("int", "long"):
            return self._long()
        if one.kind in ("bytes", "fixed"):
            return _of_bytes(one, self._take(one.size if one.kind == "fixed" else self._long()))
        if one.kind == "float":
            return struct.unpack("<f", self._take(4))[0]
        if one.kind == "double":
            return struct.unpack("<d", self._take(8))[0]
        return super()._scalar(one)

    def _string(self) -> str:
        return self._take(self._long()).decode()
