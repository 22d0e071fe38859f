"""Decides which changes of a Protobuf schema are compatible.

Fields are matched by number, and messages by their name within the package. A field or an enum's
value may get a new name, but a name only gets a new number if its former one is reserved or
deprecated: records have only the numbers.
docs/reference/registry.md lists where the verdicts differ from Confluent's.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from google.protobuf.descriptor_pb2 import DescriptorProto, EnumDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field

from partitions.clients.registry.formats.comparison import NEW_FIELD, Break, Sides, Steps
from partitions.clients.registry.formats.number_types import holds
from partitions.clients.registry.formats.protobuf_text import type_name

# Types of one family can read each other's bytes.
_FAMILIES: Final = {
    member: family[0]
    for family in (
        (Field.TYPE_INT32, Field.TYPE_INT64, Field.TYPE_UINT32, Field.TYPE_UINT64),
        (Field.TYPE_INT32, Field.TYPE_BOOL, Field.TYPE_ENUM),
        (Field.TYPE_SINT32, Field.TYPE_SINT64),
        (Field.TYPE_STRING, Field.TYPE_BYTES),
        (Field.TYPE_FIXED32, Field.TYPE_SFIXED32),
        (Field.TYPE_FIXED64, Field.TYPE_SFIXED64),
        (Field.TYPE_FLOAT,),
        (Field.TYPE_DOUBLE,),
    )
    for member in family
}
_NUMBERS: Final = {
    member: name
    for name, members in {
        "bool": (Field.TYPE_BOOL,),
        "int32": (Field.TYPE_INT32, Field.TYPE_SINT32, Field.TYPE_SFIXED32, Field.TYPE_ENUM),
        "int64": (Field.TYPE_INT64, Field.TYPE_SINT64, Field.TYPE_SFIXED64),
        "uint32": (Field.TYPE_UINT32, Field.TYPE_FIXED32),
        "uint64": (Field.TYPE_UINT64, Field.TYPE_FIXED64),
    }.items()
    for member in members
}
_KEEP_NUMBER: Final = "Keep the number of each name, or reserve it and take an unused one"


@dataclass(eq=False)
class ProtobufEnum:
    name: str  # It is without the package.
    proto: EnumDescriptorProto

    @cached_property
    def numbers(self) -> dict[str, int]:
        return {one.name: one.number for one in self.proto.value}

    def has_retired(self, number: int) -> bool:
        return any(one.start <= number <= one.end for one in self.proto.reserved_range) or any(
            one.number == number and one.options.deprecated for one in self.proto.value
        )


@dataclass(eq=False)
class ProtobufMessage:
    """A message type as the compatibility check sees it.

    A whole .proto file is an unnamed message, in which its top-level messages are nested.
    """

    name: str  # It is without the package.
    proto: DescriptorProto
    file: FileDescriptorProto
    types: dict[str, ProtobufMessage]  # These are all messages of the schema and its imports.
    enums: dict[str, ProtobufEnum]  # These are all of their enums.
    nested: dict[str, ProtobufMessage] = field(default_factory=dict)
    nested_enums: dict[str, ProtobufEnum] = field(default_factory=dict)

    @cached_property
    def numbers(self) -> dict[str, int]:
        return {one.name: one.number for one in self.proto.field}

    def has_retired(self, number: int) -> bool:
        return any(one.start <= number < one.end for one in self.proto.reserved_range) or any(
            one.number == number and one.options.deprecated for one in self.proto.field
        )

    def oneof(self, member: Field) -> str | None:
        if member.HasField("oneof_index") and not member.proto3_optional:
            return self.proto.oneof_decl[member.oneof_index].name
        return None

    def label(self, member: Field) -> str:
        """Return a field's label as the .proto file has it, such as `repeated`, or "" without
        one."""
        is_written = self.file.syntax in ("", "proto2") and not self.oneof(member)
        if is_written or member.proto3_optional or member.label != Field.LABEL_OPTIONAL:
            return Field.Label.Name(member.label).removeprefix("LABEL_").lower()
        return ""

    def kind(self, member: Field) -> str:
        if member.type in _FAMILIES:
            return "scalar"
        if self.types[member.type_name].proto.options.map_entry:
            return "map"
        return "group" if member.type == Field.TYPE_GROUP else "message"

    def location(self, member: Field) -> str:
        return f"the field {self.name}.{member.name} (number {member.number})"


type ProtobufType = ProtobufMessage | ProtobufEnum


def index(file: FileDescriptorProto, imported: Iterable[FileDescriptorProto]) -> ProtobufMessage:
    types: dict[str, ProtobufMessage] = {}
    enums: dict[str, ProtobufEnum] = {}

    def add(
        parent: ProtobufMessage,
        protos: Iterable[DescriptorProto],
        enum_protos: Iterable[EnumDescriptorProto],
    ) -> ProtobufMessage:
        package = f".{parent.file.package}" if parent.file.package else ""
        for proto in protos:
            name = f"{parent.name}.{proto.name}".removeprefix(".")
            message = ProtobufMessage(name, proto, parent.file, types, enums)
            add(message, proto.nested_type, proto.enum_type)
            parent.nested[proto.name] = types[f"{package}.{name}"] = message
        for each in enum_protos:
            name = f"{parent.name}.{each.name}".removeprefix(".")
            enum = ProtobufEnum(name, each)
            parent.nested_enums[each.name] = enums[f"{package}.{name}"] = enum
        return parent

    roots = [ProtobufMessage("", DescriptorProto(), one, types, enums) for one in (*imported, file)]
    return [add(root, root.file.message_type, root.file.enum_type) for root in roots][-1]


def _has_replaced(new: ProtobufType, old: ProtobufType, name: str) -> bool:
    """Return whether `new` has retired the number of `name`, and given the name an unused one. That
    is Protobuf's way to change a field's type, and no record is misread."""
    return new.numbers[name] not in old.numbers.values() and new.has_retired(old.numbers[name])


@dataclass(frozen=True)
class ProtobufRules:
    sides: Sides

    def __call__(self, reader: ProtobufType, writer: ProtobufType) -> Steps[ProtobufType]:
        if isinstance(reader, ProtobufMessage) and isinstance(writer, ProtobufMessage):
            return (yield from self._message(reader, writer))
        return list(self._renumbered(reader, writer))

    def _renumbered(self, reader: ProtobufType, writer: ProtobufType) -> Iterator[Break]:
        what = "field" if isinstance(reader, ProtobufMessage) else "value"
        written = writer.numbers
        for name, number in reader.numbers.items():
            self.sides.budget.step()
            if written.get(name, number) != number and not (
                _has_replaced(reader, writer, name) or _has_replaced(writer, reader, name)
            ):
                kind, location = (
                    f"{what.upper()}_NUMBER_CHANGED",
                    f"the {what} {reader.name}.{name}",
                )
                numbers = f"number {number}", f"number {written[name]}"
                yield self._changed(kind, location, *numbers)._replace(cure=_KEEP_NUMBER)

    def _message(self, reader: ProtobufMessage, writer: ProtobufMessage) -> Steps[ProtobufType]:
        found = [*self._renumbered(reader, writer), *self._presence(reader, writer)]
        found += self._oneofs(reader, writer)
        if not reader.name and reader.file.package != writer.file.package:
            packages = reader.file.package or "none", writer.file.package or "none"
            found.append(self._changed("PACKAGE_CHANGED", "the package", *packages))
        written = {one.number: one for one in writer.proto.field}
        for one in reader.proto.field:
            self.sides.budget.step()
            if one.number in written:
                changes = yield from self._field(reader, one, writer, written[one.number])
                if all(each.cure for each in changes):
                    changes += self._label_changed(reader, one, written[one.number])
                found += changes
        for name, enum in writer.nested_enums.items():
            if name in reader.nested_enums:
                found += yield reader.nested_enums[name], enum
        for name, message in writer.nested.items():
            if message.proto.options.map_entry:
                continue  # Its field has judged it.
            if name in reader.nested:
                found += yield reader.nested[name], message
            else:
                cause = f"is missing in {self.sides.reader}"
                found.append(Break("MESSAGE_REMOVED", f"the message {message.name}", cause))
        return found

    def _field(
        self, reader: ProtobufMessage, ours: Field, writer: ProtobufMessage, theirs: Field
    ) -> Steps[ProtobufType]:
        location = "" if reader.proto.options.map_entry else reader.location(ours)
        names = type_name(ours).removeprefix("."), type_name(theirs).removeprefix(".")
        kind = reader.kind(ours)
        if kind != writer.kind(theirs):
            kinds = f"a {kind} ({names[0]})", f"a {writer.kind(theirs)} ({names[1]})"
            return [self._changed("FIELD_KIND_CHANGED", location, *kinds)]
        if kind != "scalar":
            inner = reader.types[ours.type_name], writer.types[theirs.type_name]
            if kind != "map" and inner[0].name != inner[1].name:
                return [self._changed("FIELD_NAMED_TYPE_CHANGED", location, *names)]
            return [one._replace(field=one.field or location) for one in (yield inner)]
        if _FAMILIES[ours.type] != _FAMILIES[theirs.type]:
            return [self._changed("FIELD_SCALAR_KIND_CHANGED", location, *names)]
        found = list(self._misread(ours, theirs, location))
        if ours.type == theirs.type == Field.TYPE_ENUM:
            found += yield reader.enums[ours.type_name], writer.enums[theirs.type_name]
        if ours.type == Field.TYPE_ENUM and ours.label == Field.LABEL_REQUIRED:
            found += self._unset(reader.enums[ours.type_name], writer, theirs, location)
        label, written = reader.label(ours), writer.label(theirs)
        # Repeated numbers are packed, and a reader that expects a single one drops them all.
        differs = label != written and (written == "repeated" or (label and written))
        if differs and location and _FAMILIES[ours.type] != Field.TYPE_STRING:
            labels = label or "single", written
            found.append(self._changed("FIELD_NUMERIC_LABEL_CHANGED", location, *labels))
        return found

    def _unset(
        self, enum: ProtobufEnum, writer: ProtobufMessage, theirs: Field, location: str
    ) -> Iterator[Break]:
        """Report a required field whose `enum` lacks a number. That leaves the field unset, and so
        makes the whole record invalid."""
        self.sides.budget.look()
        written = {0, 1} if theirs.type == Field.TYPE_BOOL else None
        if theirs.type == Field.TYPE_ENUM:
            written = set(writer.enums[theirs.type_name].numbers.values())
        if written is None or not written.issubset(enum.numbers.values()):
            cause = (
                f"is required, and its enum lacks numbers that it can have in {self.sides.writer}"
            )
            cure = "Give the enum all of these numbers"
            yield Break("REQUIRED_ENUM_NARROWED", location, cause, cure)

    def _misread(self, ours: Field, theirs: Field, location: str) -> Iterator[Break]:
        """Report a scalar type that lacks values of another type of its family."""
        if (ours.type, theirs.type) == (Field.TYPE_STRING, Field.TYPE_BYTES):
            harm = "fails on bytes that are not UTF-8"
        elif ours.type in _NUMBERS and not holds(_NUMBERS[ours.type], _NUMBERS[theirs.type]):
            harm = "misreads some numbers"
        else:
            return
        names = type_name(ours).removeprefix("."), type_name(theirs).removeprefix(".")
        changed = self._changed("FIELD_SCALAR_KIND_CHANGED", location, *names)
        yield changed._replace(cause=f"{changed.cause}, which {harm}", cure=NEW_FIELD)

    def _label_changed(
        self, reader: ProtobufMessage, ours: Field, theirs: Field
    ) -> Iterator[Break]:
        if theirs.label == Field.LABEL_REPEATED and ours.label != Field.LABEL_REPEATED:
            single = "single", "repeated"
            changed = self._changed("FIELD_LABEL_CHANGED", reader.location(ours), *single)
            yield changed._replace(cause=f"{changed.cause}, which keeps one value", cure=NEW_FIELD)
        if ours.label == Field.LABEL_REQUIRED and theirs.label != Field.LABEL_REQUIRED:
            cause = f"is required in {self.sides.reader}, but not in {self.sides.writer}"
            yield Break("REQUIRED_FIELD_ADDED", reader.location(ours), cause)

    def _presence(self, reader: ProtobufMessage, writer: ProtobufMessage) -> Iterator[Break]:
        ours = {one.number for one in reader.proto.field}
        theirs = {one.number for one in writer.proto.field}
        for one in reader.proto.field:
            if one.number not in theirs and one.label == Field.LABEL_REQUIRED:
                cause = f"is required, and missing in {self.sides.writer}"
                yield Break("REQUIRED_FIELD_ADDED", reader.location(one), cause)
        # A oneof may go as a whole. Otherwise a lost member looks like a oneof that is not set.
        kept = {reader.oneof(one) for one in reader.proto.field}
        kept |= {writer.oneof(one) for one in writer.proto.field if one.number in ours}
        for one in writer.proto.field:
            oneof = writer.oneof(one)
            if one.number not in ours and oneof and oneof in kept:
                cause = f"of the oneof {oneof} is missing in {self.sides.reader}"
                yield Break("ONEOF_FIELD_REMOVED", writer.location(one), cause)
            elif one.number not in ours and one.label == Field.LABEL_REQUIRED:
                cause = f"is required, and missing in {self.sides.reader}"
                yield Break("REQUIRED_FIELD_REMOVED", writer.location(one), cause)

    def _oneofs(self, reader: ProtobufMessage, writer: ProtobufMessage) -> Iterator[Break]:
        """Report fields that the writer can set together, but that the reader has in one oneof."""
        origins = {one.number: writer.oneof(one) or one.number for one in writer.proto.field}
        members: dict[str, list[Field]] = {}
        for one in reader.proto.field:
            if (oneof := reader.oneof(one)) and one.number in origins:
                members.setdefault(oneof, []).append(one)
        for oneof, fields in members.items():
            sources = {origins[one.number] for one in fields}
            if len(sources) > 1:
                several = sum(isinstance(source, int) for source in sources) > 1
                yield Break(
                    "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
                    if several
                    else "FIELD_MOVED_TO_EXISTING_ONEOF",
                    f"the oneof {reader.name}.{oneof}",
                    f"keeps only one of the fields {', '.join(one.name for one in fields[:20])}, "
                    f"of which {self.sides.writer} can set several",
                )

    def _changed(self, kind: str, location: str, ours: str, theirs: str) -> Break:
        cause = f"is {theirs} in {self.sides.writer}, but {ours} in {self.sides.reader}"
        return Break(kind, location, cause)
