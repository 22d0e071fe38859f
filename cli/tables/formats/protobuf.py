"""Protobuf messages as Arrow arrays.

Google's library parses a whole batch as one repeated field, and serializes it again. That finds
damage and unknown fields, and resolves fields that occur twice. ptars turns only these clean bytes
into columns, by a plain copy of the schema, without recursion, enums, maps or well-known types.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import date
from decimal import Decimal
from functools import partial
from typing import Any, Final
from uuid import uuid4

import numpy as np
import ptars
import pyarrow as pa
import pyarrow.compute as pc
from google.protobuf import json_format
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, EncodeError
from google.protobuf.message_factory import GetMessageClass

from cli.tables.formats.arrow_types import (
    DEPTH_MAX,
    DIGITS_MAX,
    JSON_TEXT,
    FieldCount,
    converted,
    joined,
    json_text,
    struct_of,
)
from partitions.registry.formats import InvalidData

Finish = Callable[[pa.Array], pa.Array]
"""Turns a column of the plain copy into the one that users get."""


class ProtobufDecoder:
    """Decodes the messages of one descriptor. A message inside itself is JSON."""

    def __init__(self, descriptor: Any) -> None:
        self._name = descriptor.full_name
        batch = _batch_of(descriptor)
        self._batch_class = GetMessageClass(batch)
        copy = _PlainCopy()
        name, self._finish = copy.message(batch, ())
        file = DescriptorPool().AddSerializedFile(copy.file.SerializeToString())
        self._handler = ptars.HandlerPool([file]).get_for_message(file.message_types_by_name[name])

    def type_of(self, values: pa.BinaryArray) -> pa.DataType:
        """The scales of decimals and the units of times depend on the values."""
        return self._array(values).type

    def decode(self, values: pa.BinaryArray, wanted: pa.DataType) -> pa.Array:
        return converted(self._array(values), wanted)

    def _array(self, values: pa.BinaryArray) -> pa.Array:
        try:
            batch = self._batch_class.FromString(_as_repeated_field(values))
            clean = batch.SerializeToString()
        except (DecodeError, EncodeError):
            raise InvalidData(f"It is not a valid message {self._name}.") from None
        batch.DiscardUnknownFields()
        if batch.ByteSize() != len(clean):
            raise InvalidData(f"It has a field that its schema of {self._name} lacks.")
        columns = self._handler.list_to_record_batch([clean])
        return self._finish(columns.to_struct_array()).field(0).values


def _batch_of(descriptor: Any) -> Any:
    """Add a message to the descriptor's pool whose only field is a list of such messages."""
    name = f"Batch{uuid4().hex}"
    file = FileDescriptorProto(name=name, dependency=[descriptor.file.name])
    field = file.message_type.add(name=name).field.add(name="messages", number=1)
    field.label, field.type = Field.LABEL_REPEATED, Field.TYPE_MESSAGE
    field.type_name = f".{descriptor.full_name}"
    added = descriptor.file.pool.AddSerializedFile(file.SerializeToString())
    return added.message_types_by_name[name]


def _as_repeated_field(values: pa.BinaryArray) -> bytes:
    """Each value follows the tag of field 1, and its size as a varint of five bytes."""
    if not len(values):
        return b""
    sizes = pc.binary_length(values).to_numpy()
    heads = np.full((len(values), 6), 0x0A, np.uint8)
    heads[:, 1:] = sizes[:, None] >> np.arange(0, 35, 7) & 0x7F
    heads[:, 1:5] |= 0x80
    array = pa.Array.from_buffers(pa.binary(6), len(values), [None, pa.py_buffer(heads.ravel())])
    return bytes(joined(array.cast(pa.binary()), values))


class _PlainCopy:
    """Builds a proto2 file that reads the same bytes, and in which every absent field is null."""

    def __init__(self) -> None:
        self.file = FileDescriptorProto(name="plain.proto")
        self._count = FieldCount()

    def message(self, descriptor: Any, outer: tuple[Any, ...]) -> tuple[str, Finish]:
        copy = self.file.message_type.add(name=f"Message{len(self.file.message_type)}")
        fields = {
            each.name: self._field(each, copy.field.add(), (*outer, descriptor))
            for each in descriptor.fields
        }
        if not fields:  # ptars cannot count messages that have no column.
            copy.field.add(name="none", number=1, type=Field.TYPE_BOOL, label=Field.LABEL_OPTIONAL)

        def finish(array: pa.StructArray) -> pa.Array:
            children = {name: each(array.field(name)) for name, each in fields.items()}
            struct = struct_of(children, array.is_null())
            if descriptor.file.name == "google/protobuf/wrappers.proto":
                return struct.flatten()[0]
            return _WELL_KNOWN.get(descriptor.full_name, _unchanged)(struct)

        return copy.name, finish

    def _field(self, field: Any, copy: Field, outer: tuple[Any, ...]) -> Finish:
        self._count.add()
        copy.name, copy.number, copy.type = field.name, field.number, field.type
        copy.json_name = str(field.number)  # Those that are derived from the names can collide.
        copy.label = Field.LABEL_REPEATED if field.is_repeated else Field.LABEL_OPTIONAL
        finish: Finish = _unchanged
        if field.enum_type:
            copy.type, finish = Field.TYPE_INT32, partial(_symbols, field.enum_type)
        elif field.message_type and _is_json(field.message_type, outer):
            copy.type, finish = Field.TYPE_BYTES, partial(_as_json, field.message_type)
        elif field.message_type:
            name, finish = self.message(field.message_type, outer)
            copy.type_name = f".{name}"
        if field.is_repeated:
            return partial(_repeated, field, finish)
        is_optional = field.has_presence and not field.has_default_value
        if field.message_type or field.containing_oneof or is_optional:
            return finish
        return lambda array: finish(array.fill_null(field.default_value))


def _unchanged(array: pa.Array) -> pa.Array:
    return array


def _is_json(descriptor: Any, outer: tuple[Any, ...]) -> bool:
    return not descriptor.GetOptions().map_entry and (
        descriptor in outer
        or len(outer) >= DEPTH_MAX
        or descriptor.file.name == "google/protobuf/struct.proto"
        or any(field.type == Field.TYPE_GROUP for field in descriptor.fields)
        or bool(descriptor.file.pool.FindAllExtensions(descriptor))
    )


def _as_json(descriptor: Any, array: pa.BinaryArray) -> pa.Array:
    parse = GetMessageClass(descriptor).FromString
    as_dict = partial(
        json_format.MessageToDict,
        always_print_fields_with_no_presence=True,
        preserving_proto_field_name=True,
        descriptor_pool=descriptor.file.pool,
    )
    try:
        texts = [None if x is None else json_text(as_dict(parse(x))) for x in array.to_pylist()]
    except (DecodeError, json_format.Error, TypeError) as error:
        raise InvalidData(f"Its {descriptor.full_name} has no form in JSON: {error}") from None
    return pa.array(texts, JSON_TEXT)


def _repeated(field: Any, finish: Finish, array: pa.ListArray) -> pa.Array:
    items = finish(array.values)
    if field.message_type and field.message_type.GetOptions().map_entry:
        return pa.MapArray.from_arrays(array.offsets, *items.flatten())
    return pa.ListArray.from_arrays(array.offsets, items)


def _symbols(enum: Any, numbers: pa.Array) -> pa.Array:
    """A number without a name is given in digits."""
    places = pc.index_in(numbers, pa.array([each.number for each in enum.values], pa.int32()))
    names = pa.array([each.name for each in enum.values]).take(places)
    return pc.coalesce(names, numbers.cast(pa.string()))


def _times(kind: Callable[[str], pa.DataType], struct: pa.StructArray) -> pa.Array:
    """64 bits of nanoseconds reach 292 years. Beyond that, the unit is the microsecond."""
    seconds, nanos = struct.flatten()
    try:
        return pc.add_checked(pc.multiply_checked(seconds, 10**9), nanos).view(kind("ns"))
    except pa.ArrowInvalid:
        micros = nanos.cast(pa.int64()).view(kind("ns")).cast(kind("us")).view(pa.int64())
        return pc.add_checked(pc.multiply_checked(seconds, 10**6), micros).view(kind("us"))


def _times_of_day(struct: pa.StructArray) -> pa.Array:
    total = 0
    for part, factor in zip(struct.flatten(), (1, 60, 60, 10**9), strict=True):
        total = pc.add_checked(pc.multiply_checked(total, factor), part)
    times = pc.cast(total, pa.time64("ns"))
    times.validate(full=True)
    return times


def _dates(struct: pa.StructArray) -> pa.Array:
    try:
        return pa.array([each and date(**each) for each in struct.to_pylist()], pa.date32())
    except ValueError:  # Such a date may lack its year or its day.
        return struct


def _decimals(text_of: Callable[[Any], str], struct: pa.StructArray) -> pa.Array:
    numbers = [each and Decimal(text_of(each)) for each in struct.to_pylist()]
    scale = max([0, *(-int(each.as_tuple().exponent) for each in numbers if each is not None)])
    if scale > DIGITS_MAX or any(x and x.adjusted() + scale >= DIGITS_MAX for x in numbers):
        return pa.array(map(json_text, numbers), JSON_TEXT)
    return pa.array(numbers, pa.decimal128(DIGITS_MAX, scale))


_WELL_KNOWN: Final[dict[str, Finish]] = {
    "google.protobuf.Timestamp": partial(_times, partial(pa.timestamp, tz="UTC")),
    "google.protobuf.Duration": partial(_times, pa.duration),
    "google.type.TimeOfDay": _times_of_day,
    "google.type.Date": _dates,
    "google.type.Decimal": partial(_decimals, lambda fields: fields["value"] or "0"),
    "confluent.type.Decimal": partial(
        _decimals,
        lambda fields: f"{int.from_bytes(fields['value'], signed=True)}e{-fields['scale']}",
    ),
}
