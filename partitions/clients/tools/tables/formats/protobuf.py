"""Decodes Protobuf messages into Arrow arrays.

Google's library parses a whole batch as one repeated field, and serializes it again. That finds
damage and unknown fields, and resolves fields that occur twice. The library ptars then turns these
clean bytes into columns. It uses a *plain copy* of the schema, without recursion, enums, maps or
well-known types.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import date
from decimal import Decimal
from functools import lru_cache, partial
from itertools import count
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
from google.protobuf.unknown_fields import UnknownFieldSet

from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools.tables.formats import times
from partitions.clients.tools.tables.formats.arrow_types import (
    DEPTH_MAX,
    JSON_TEXT,
    MIXED,
    NUMBER,
    bare,
    joined,
    struct_of,
    with_leaves,
)
from partitions.clients.tools.tables.formats.conversion import json_text
from partitions.clients.tools.tables.formats.decoding import BinaryDecoder, FieldCount
from partitions.clients.tools.tables.formats.resolution import VARINT, Shape, VersionField

Finish = Callable[[pa.Array], pa.Array]
"""A function that post-processes an Arrow array from the library ptars. ptars decodes with a
simplified Protobuf schema, without maps, recursion or well-known types, and this function gives the
array its final type."""
_OPTIONAL: Final = Field.LABEL_OPTIONAL
_SCALARS: Final = {
    Field.TYPE_BOOL: Shape(VARINT, pa.bool_()),
    Field.TYPE_INT32: Shape(VARINT, pa.int32()),
    Field.TYPE_INT64: Shape(VARINT, pa.int64()),
    Field.TYPE_UINT32: Shape(VARINT, pa.uint32()),
    Field.TYPE_UINT64: Shape(VARINT, pa.uint64()),
    Field.TYPE_SINT32: Shape("zigzag", pa.int32()),
    Field.TYPE_SINT64: Shape("zigzag", pa.int64()),
    Field.TYPE_FIXED32: Shape("fixed32", pa.uint32()),
    Field.TYPE_SFIXED32: Shape("fixed32", pa.int32()),
    Field.TYPE_FIXED64: Shape("fixed64", pa.uint64()),
    Field.TYPE_SFIXED64: Shape("fixed64", pa.int64()),
    Field.TYPE_FLOAT: Shape("float32", pa.float32()),
    Field.TYPE_DOUBLE: Shape("float64", pa.float64()),
    Field.TYPE_STRING: Shape("bytes", pa.string()),
    Field.TYPE_BYTES: Shape("bytes", pa.binary()),
}


class ProtobufDecoder(BinaryDecoder):
    """Decodes one Protobuf message type into Arrow arrays. A message nested in itself becomes JSON.

    Decoding leaves absent fields null, and enums as numbers. Defaults and enum names are filled in
    afterwards by a `ConversionStep`, because they must come from the newest schema version.
    """

    def __init__(self, descriptor: Any) -> None:
        self._name = descriptor.full_name
        self._batch_class = GetMessageClass(_batch_of(descriptor))
        self._copy = lru_cache(maxsize=4)(partial(_PlainCopy, descriptor))
        self.shape = replace(self._copy(None).shape, names=(self._name,))

    def _array(self, values: pa.BinaryArray, names: frozenset[str] | None) -> pa.Array:
        try:
            batch = self._batch_class.FromString(_as_repeated_field(values))
            clean = batch.SerializeToString()
        except DecodeError, EncodeError:
            raise InvalidData(f"The data is not a valid message {self._name}.") from None
        batch.DiscardUnknownFields()
        if batch.ByteSize() != len(clean):
            unknown = set(_unknown_fields(self._batch_class.FromString(clean)))
            described = frozenset(_skippable(*each) for each in unknown)
            self.skipped_fields = self.skipped_fields or described
            clean = batch.SerializeToString()
        is_whole = self.shape.kind != "record" or names == self.shape.by_name.keys()
        return self._copy(None if is_whole else names).read(clean)


def _unknown_fields(message: Any) -> Iterator[tuple[Any, int]]:
    """Yield the message type and the number of each field that the parser has set aside."""
    set_aside: Any = UnknownFieldSet(message)  # Its stub does not say that it is iterable.
    for unknown in set_aside:
        yield message.DESCRIPTOR, unknown.field_number
    for field, value in message.ListFields():
        if field.message_type is None:
            continue
        inner = value if field.is_repeated else [value]
        if field.message_type.GetOptions().map_entry:
            inner = value.values() if field.message_type.fields_by_number[2].message_type else ()
        for each in inner:
            yield from _unknown_fields(each)


def _skippable(descriptor: Any, number: int) -> str:
    """Describe a field that the schema lacks.

    The parser also sets aside known fields that it cannot read. Their columns would show defaults,
    so they raise InvalidData.
    """
    for field in (*descriptor.fields, *descriptor.file.pool.FindAllExtensions(descriptor)):
        if field.number == number:
            raise InvalidData(
                f"The field {field.full_name} has a wire type or value that its schema rules out."
            )
    return f"number {number} of {descriptor.full_name}"


def _batch_of(descriptor: Any) -> Any:
    """Define a Protobuf message type whose only field is a list of messages of the type
    `descriptor`, and return its descriptor. It lets many messages be parsed in one call."""
    name = f"Batch{uuid4().hex}"
    file = FileDescriptorProto(name=name, dependency=[descriptor.file.name])
    field = file.message_type.add(name=name).field.add(name="messages", number=1)
    field.label, field.type = Field.LABEL_REPEATED, Field.TYPE_MESSAGE
    field.type_name = f".{descriptor.full_name}"
    added = descriptor.file.pool.AddSerializedFile(file.SerializeToString())
    return added.message_types_by_name[name]


def _as_repeated_field(values: pa.BinaryArray) -> bytes:
    """Join serialized messages into one repeated field, so that they can be parsed in one call.

    Each message gets the tag of field 1, and its size as a varint of five bytes.
    """
    if not len(values):
        return b""
    sizes = pc.binary_length(values).to_numpy()
    heads = np.full((len(values), 6), 0x0A, np.uint8)
    heads[:, 1:] = sizes[:, None] >> np.arange(0, 35, 7) & 0x7F
    heads[:, 1:5] |= 0x80
    array = pa.Array.from_buffers(pa.binary(6), len(values), [None, pa.py_buffer(heads.ravel())])
    return bytes(joined(array.cast(pa.binary()), values))


class _PlainCopy:
    """Decodes Protobuf messages into Arrow with the library ptars, using a simplified copy of their
    schema.

    The copy reads the same bytes. It is in proto2 syntax, so that absent fields become null instead
    of getting default values.
    """

    def __init__(self, descriptor: Any, names: frozenset[str] | None) -> None:
        self._file, self._count = FileDescriptorProto(name="plain.proto"), FieldCount()
        self._names = names
        batch = self._file.message_type.add(name="Batch")
        messages = batch.field.add(name="messages", number=1, label=Field.LABEL_REPEATED)
        self.shape, self._finish = self._message(descriptor, messages, ())
        file = DescriptorPool().AddSerializedFile(self._file.SerializeToString())
        described = file.message_types_by_name[batch.name]
        self._handler = ptars.HandlerPool([file]).get_for_message(described)

    def read(self, batch: bytes) -> pa.Array:
        return self._finish(self._handler.list_to_record_batch([batch])[0].values)

    def _message(
        self, descriptor: Any, user: Field, outer: tuple[Any, ...]
    ) -> tuple[Shape, Finish]:
        """Add a simplified version of the Protobuf message type `descriptor` to the schema that is
        being built for the library ptars, and make it the type of the field `user`. `outer` lists
        the enclosing message types."""
        if _is_json(descriptor, outer):
            user.type = Field.TYPE_BYTES
            kind = MIXED if descriptor.full_name == "google.protobuf.Value" else JSON_TEXT
            return Shape("json", kind), lambda array: _as_json(descriptor, array).view(kind)
        copy = self._file.message_type.add(name=f"Message{len(self._file.message_type)}")
        user.type, user.type_name = Field.TYPE_MESSAGE, f".{copy.name}"
        fields = [
            self._field(each, copy.field.add(), (*outer, descriptor))
            for each in descriptor.fields
            if outer or self._names is None or each.name in self._names
        ]
        if not fields:  # ptars cannot count messages that have no column.
            number = _unused_number(descriptor)
            copy.field.add(name="none", number=number, type=Field.TYPE_BOOL, label=_OPTIONAL)
        kind = pa.struct({each.name: each.shape.type for each, _ in fields})
        shape = Shape("record", kind, fields=tuple(each for each, _ in fields))
        is_wrapper = descriptor.file.name == "google/protobuf/wrappers.proto"
        as_one = _unwrapped if is_wrapper else _WELL_KNOWN.get(descriptor.full_name)
        # These messages have no versions, and so their own defaults count.
        is_filled = as_one is not None or descriptor.GetOptions().map_entry

        def finish(array: pa.StructArray) -> pa.Array:
            children = {}
            for each, inner in fields:
                child = inner(array.field(each.name))
                children[each.name] = (
                    child.fill_null(each.default[0]) if is_filled and each.default else child
                )
            return (as_one or _unchanged)(struct_of(children, array.is_null()))

        if as_one:
            shape = Shape(descriptor.full_name, as_one(pa.nulls(0, kind)).type)
        return shape, finish

    def _field(
        self, field: Any, copy: Field, outer: tuple[Any, ...]
    ) -> tuple[VersionField, Finish]:
        self._count.add()
        copy.name, copy.number, copy.type = field.name, field.number, field.type
        copy.json_name = str(field.number)  # Those that are derived from the names can collide.
        copy.label = Field.LABEL_REPEATED if field.is_repeated else _OPTIONAL
        finish: Finish = _unchanged
        default = None
        if field.enum_type:
            copy.type = Field.TYPE_INT32
            symbols = {each.number: each.name for each in reversed(field.enum_type.values)}
            shape = Shape(VARINT, pa.int32(), numbered_symbols=symbols)
        elif field.message_type:
            shape, finish = self._message(field.message_type, copy, outer)
        else:
            shape = _SCALARS[field.type]
        is_map = bool(field.message_type and field.message_type.GetOptions().map_entry)
        is_optional = field.has_presence and not field.has_default_value
        if field.is_repeated:
            shape = _collection(shape, is_map)
            finish = partial(_repeated, is_map, finish)
            default = _empty(shape.type)
        elif not (field.message_type or field.containing_oneof or is_optional):
            default = pa.array([field.default_value], shape.type)
        return VersionField(field.name, shape, number=field.number, default=default), finish


def _collection(item: Shape, is_map: bool) -> Shape:
    if not is_map:
        return Shape("array", pa.list_(item.type), item=item)
    key, value = (each.shape for each in item.fields)
    return Shape("map", pa.map_(key.type, value.type), item=value)


def _empty(collection: pa.DataType) -> pa.Array:
    return pa.array([[]], with_leaves(collection, bare)).view(collection)


def _unused_number(descriptor: Any) -> int:
    return next(number for number in count(20_000) if number not in descriptor.fields_by_number)


def _unwrapped(struct: pa.StructArray) -> pa.Array:
    return struct.flatten()[0]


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
        raise InvalidData(
            f"The data's {descriptor.full_name} has no form in JSON: {error}"
        ) from None
    return pa.array(texts, JSON_TEXT)


def _repeated(is_map: bool, finish: Finish, array: pa.ListArray) -> pa.Array:
    items = finish(array.values)
    if is_map:
        return pa.MapArray.from_arrays(array.offsets, *items.flatten())
    return pa.ListArray.from_arrays(array.offsets, items)


def _times(kind: Callable[[str], pa.DataType], struct: pa.StructArray) -> pa.Array:
    """Convert Protobuf's Timestamp or Duration to nanoseconds, or to microseconds on overflow.

    64 bits of nanoseconds only reach 292 years.
    """
    seconds, nanos = struct.flatten()
    try:
        return pc.add_checked(pc.multiply_checked(seconds, 10**9), nanos).view(kind("ns"))
    except pa.ArrowInvalid:
        micros = pc.divide(nanos, 1000)
        is_cut = pc.equal(pc.multiply(micros, 1000), nanos).false_count
        total = pc.add_checked(pc.multiply_checked(seconds, 10**6), micros)
        return total.view(times.cut(kind("us")) if is_cut else kind("us"))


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
    return pa.array(map(json_text, numbers), JSON_TEXT).view(NUMBER)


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
