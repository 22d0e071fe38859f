"""Maps Avro types to Arrow, and decodes Avro values. `avro_columns` speeds up large batches."""

from contextlib import suppress
from decimal import Decimal
from functools import cache, partial
from typing import Any, Final

import pyarrow as pa

from partitions.clients.registry.formats import (
    InvalidData,
    avro_codecs,
    avro_data,
    avro_defaults,
    avro_types,
)
from partitions.clients.registry.formats.avro_readers import (
    AvroReader,
    AvroRecordReader,
    ConvertingReader,
)
from partitions.clients.registry.formats.avro_types import Type
from partitions.clients.registry.formats.errors import OverLimit
from partitions.clients.registry.formats.limits import Budget
from partitions.clients.tools.tables.formats import avro_columns
from partitions.clients.tools.tables.formats.arrow_types import (
    DEPTH_MAX,
    DIGITS_MAX,
    JSON_TEXT,
    TypeTag,
    bare,
    tagged,
    with_leaves,
)
from partitions.clients.tools.tables.formats.conversion import json_text
from partitions.clients.tools.tables.formats.decoding import MISFITS, BinaryDecoder, FieldCount
from partitions.clients.tools.tables.formats.resolution import Shape, VersionField

COLUMNS_FROM: Final = 32
"""A batch of at least this many records is decoded by column. For fewer, one by one is faster."""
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
_UNITS_OF_DAY: Final = {
    ("int", "time-millis"): "ms",
    ("long", "time-micros"): "us",
    ("int", "io.debezium.time.Time"): "ms",
    ("long", "io.debezium.time.MicroTime"): "us",
    ("long", "io.debezium.time.NanoTime"): "ns",
}


class AvroDecoder(BinaryDecoder):
    """Decodes the values of one Avro schema into Arrow arrays.

    A union becomes a struct with a field for each branch, unless it is just one type and null. A
    record nested inside itself becomes JSON.
    """

    def __init__(self, root: Type) -> None:
        self._root = root
        self.shape = _Shapes().of(root, ())
        self._reader = cache(lambda skipped: _Readers(skipped).of(root, ()))

    def _array(self, values: pa.BinaryArray, names: frozenset[str] | None) -> pa.Array:
        root, kind, array = self._root, self.shape.type, None
        skipped: frozenset[str] = frozenset()
        if names is not None and root.kind == "record":
            skipped = frozenset(kind.names) - names
            kind = pa.struct([each for each in kind if each.name in names])
        plain = with_leaves(kind, bare)
        if root.kind == "bytes":  # Confluent's serializers write these without a length.
            array = pa.array([_of_bytes(root, each) for each in values.to_pylist()], plain)
        elif len(values) >= COLUMNS_FROM:
            array = avro_columns.decode(root, plain, values)
        if array is None:
            rows = list(map(self._reader(skipped).whole, values.to_pylist()))
            array = pa.array(rows, plain)
        array.validate(full=True)
        return array if kind == plain else array.view(kind)


def _is_json(one: Type, outer: tuple[Type, ...]) -> bool:
    return one.kind == "record" and (one in outer or len(outer) >= DEPTH_MAX)


class _Shapes:
    def __init__(self) -> None:
        self._count = FieldCount()
        self._budget = Budget("Reading the defaults")

    def of(self, one: Type, outer: tuple[Type, ...]) -> Shape:
        self._count.add()
        names = (one.name, *one.aliases) if one.name else ()
        if _is_json(one, outer):
            return Shape("json", JSON_TEXT, names)
        if one.kind == "record":
            fields = tuple(self._field(each, (*outer, one)) for each in one.fields)
            return Shape("record", _struct(fields), names, fields)
        inner = [self.of(each, outer) for each in one.inner]
        if one.kind == "array":
            return Shape("array", pa.list_(inner[0].type), item=inner[0])
        if one.kind == "map":
            return Shape("map", pa.map_(pa.string(), inner[0].type), item=inner[0])
        if one.kind == "union":
            fields = tuple(VersionField(each.label, each) for each in inner if each.kind != "null")
            return (
                fields[0].shape if one.is_optional else Shape("union", _struct(fields), (), fields)
            )
        default = one.source.get("default") if one.kind == "enum" else None
        unit = _UNITS_OF_DAY.get(_logical_type(one))
        return Shape(
            one.kind, _scalar(one), names, (), None, tuple(one.symbols), default, time_unit=unit
        )

    def _field(self, one: avro_types.AvroField, outer: tuple[Type, ...]) -> VersionField:
        shape, default = self.of(one.type, outer), None
        with suppress(OverLimit, *MISFITS):  # Registries keep schemas with invalid defaults.
            if "default" in one.source:
                datum = avro_defaults.datum(one.type, one.source["default"], self._budget)
                value = _of_default(one.type, datum, outer)
                default = pa.array([value], with_leaves(shape.type, bare)).view(shape.type)
        return VersionField(one.name, shape, tuple(one.aliases), default=default)


def _struct(fields: tuple[VersionField, ...]) -> pa.DataType:
    return pa.struct({each.name: each.shape.type for each in fields})


def _scalar(one: Type) -> pa.DataType:
    if one.decimal and one.decimal[0] <= DIGITS_MAX:
        return pa.decimal128(*one.decimal)
    if one.decimal:
        return tagged(JSON_TEXT, TypeTag.NUMBER, str(one.decimal[1]))
    if avro_data.is_uuid(one):
        return pa.string()
    return _TIMES.get(_logical_type(one), _PLAIN[one.kind])


def _logical_type(one: Type) -> tuple[str, str]:
    return one.kind, str(one.source.get("logicalType") or one.source.get("connect.name"))


def _of_default(one: Type, datum: Any, outer: tuple[Type, ...] | None) -> object:
    """Convert the default value of an Avro field, as `avro_defaults.datum` has parsed it, into a
    Python value that `pa.array` accepts.

    `one` is the field's Avro type. `outer` lists the enclosing record types, and is None inside a
    value that is output as JSON.
    """
    if one.kind == "union":
        label, datum = datum
        value = _of_default(next(x for x in one.inner if x.label == label), datum, outer)
        return value if one.is_optional or value is None else {label: value}
    if one.kind == "record":
        is_json = outer is not None and _is_json(one, outer)
        inner = None if outer is None or is_json else (*outer, one)
        fields = {x.name: _of_default(x.type, datum[x.name], inner) for x in one.fields}
        return json_text(fields) if is_json else fields
    if one.kind == "array":
        return [_of_default(one.inner[0], each, outer) for each in datum]
    if one.kind == "map":
        return {key: _of_default(one.inner[0], each, outer) for key, each in datum.items()}
    return _of_bytes(one, datum) if isinstance(datum, bytes) else datum


def _of_bytes(one: Type, data: bytes) -> object:
    if one.decimal and one.decimal[0] <= DIGITS_MAX:
        number = int.from_bytes(data, signed=True)
        if abs(number) >= 10 ** one.decimal[0]:
            raise InvalidData(f"The data has a decimal of more than {one.decimal[0]} digits.")
        return Decimal(f"{number}e-{one.decimal[1]}")
    return avro_data.bytes_text(one, data) if one.decimal or avro_data.is_uuid(one) else data


class _Readers:
    """Builds readers that give Python objects for `pa.array`, rather than for JSON.

    The `skipped` fields of the outermost record are passed, but their content is not checked.
    """

    def __init__(self, skipped: frozenset[str]) -> None:
        self._skipped = skipped
        self._json_reader = cache(avro_codecs.json_reader)

    def of(self, one: Type, outer: tuple[Type, ...], is_used: bool = True) -> AvroReader:
        if _is_json(one, outer):
            return ConvertingReader(self._json_reader(one, is_strict=is_used), json_text)
        if one.kind == "record":
            record = AvroRecordReader()
            for each in one.fields:
                is_skipped = not outer and each.name in self._skipped
                record.add(each.name, self.of(each.type, (*outer, one), is_used and not is_skipped))
            return record
        if one.kind in ("union", "array", "map"):
            inner = [self.of(each, outer, is_used) for each in one.inner]
            return avro_codecs.composite_reader(one, inner, is_used)
        is_converted = is_used and one.kind in ("bytes", "fixed")
        convert = partial(_of_bytes, one) if is_converted else None
        return avro_codecs.converted_reader(one, is_used, convert)
