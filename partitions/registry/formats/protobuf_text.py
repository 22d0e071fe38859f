"""Writes a file's descriptor as .proto text, in the layout of Confluent's registry.

Names of types are fully qualified, so a schema has one text, whether it arrived as text or as a
descriptor. Messages always keep their order, since records identify them by their index. For the
same reason, a map's entry message is written out if the descriptor has it before another message.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any, Final, NamedTuple

from google.protobuf import message_factory, text_encoding, text_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    Edition,
    EnumDescriptorProto,
    FileDescriptorProto,
    ServiceDescriptorProto,
)
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message

from partitions.registry.formats.limits import Budget

_FIELD_NUMBER_MAX: Final = 2**29 - 1
_ENUM_NUMBER_MAX: Final = 2**31 - 1
_ESCAPES: Final = {
    code: text_encoding.CEscape(bytes([code]), as_utf8=False) for code in (*range(32), 34, 92, 127)
}


def type_name(field: Field) -> str:
    return field.type_name or Field.Type.Name(field.type).removeprefix("TYPE_").lower()


def json_name(name: str) -> str:
    first, *others = name.split("_")
    return first + "".join(part[:1].upper() + part[1:] for part in others)


def _quoted(text: str | bytes) -> str:
    if isinstance(text, bytes):
        return f'"{text_encoding.CEscape(text, as_utf8=False)}"'
    return f'"{text.translate(_ESCAPES)}"'


def _block(head: str, *sections: Iterable[str]) -> list[str]:
    lines = _joined(sections)
    return (
        [f"{head} {{", *(line and f"  {line}" for line in lines), "}"] if lines else [head + " {}"]
    )


def _joined(sections: Iterable[Iterable[str]]) -> list[str]:
    lines: list[str] = []
    for section in map(list, sections):
        lines += ["", *section] if lines and section else section
    return lines


def _range(first: int, last: int, maximum: int) -> str:
    return str(first) if first == last else f"{first} to {'max' if last >= maximum else last}"


class _Inner(NamedTuple):
    """The Protobuf messages declared directly in one file or message, by their full names.

    Those in `implied` are not printed as messages, because a map or group field generates them.
    """

    messages: dict[str, DescriptorProto]
    implied: set[str]


class Printer:
    def __init__(
        self, file: FileDescriptorProto, pool: DescriptorPool, normalize: bool, budget: Budget
    ) -> None:
        self._file = file
        self._pool = pool
        self._normalize = normalize
        self._budget = budget
        self._syntax = file.syntax or "proto2"

    def text(self) -> str:
        file = self._file
        head = [f"syntax = {_quoted(self._syntax)};"]
        if self._syntax == "editions":
            head = [f'edition = "{Edition.Name(file.edition).removeprefix("EDITION_")}";']
        elif self._syntax == "proto2" and self._normalize:
            head = []
        if file.package:
            head.append(f"package {file.package};")
        scope = f".{file.package}" if file.package else ""
        inner = self._inner(scope, file.message_type, file.extension)
        sections = [
            head,
            self._imports(),
            self._statements(file.options),
            self._types(inner, file.enum_type),
            self._extends(file.extension, inner),
            [line for service in file.service for line in self._service(service)],
        ]
        return "\n".join(_joined(sections)) + "\n"

    def _inner(
        self, scope: str, messages: Iterable[DescriptorProto], fields: Iterable[Field]
    ) -> _Inner:
        named = {f"{scope}.{message.name}": message for message in messages}
        entries = set()
        for name, message in named.items():
            if message.options.map_entry and len(message.field) == 2:
                entries.add(name)
            elif not self._normalize:
                entries.clear()
        implied = {
            field.type_name
            for field in fields
            if (field.type_name in entries and field.label == Field.LABEL_REPEATED)
            or (field.type == Field.TYPE_GROUP and self._syntax == "proto2")
        }
        return _Inner(named, implied)

    def _imports(self) -> list[str]:
        how = dict.fromkeys(self._file.weak_dependency, "weak ")
        how |= dict.fromkeys(self._file.public_dependency, "public ")
        imports = [(how.get(index, ""), name) for index, name in enumerate(self._file.dependency)]
        imports.sort(key=lambda one: one if self._normalize else one[:1])
        imports += [("option ", name) for name in self._file.option_dependency]
        return [f"import {how}{_quoted(name)};" for how, name in imports]

    def _types(self, inner: _Inner, enums: Iterable[EnumDescriptorProto]) -> Iterator[str]:
        for name, message in inner.messages.items():
            if name not in inner.implied:
                yield from self._message(
                    f"{_visibility(message)}message {message.name}", name, message
                )
        for enum in enums:
            yield from self._enum(enum)

    def _message(self, head: str, scope: str, message: DescriptorProto) -> list[str]:
        inner = self._inner(scope, message.nested_type, [*message.field, *message.extension])
        plain: list[str] = []
        oneofs: dict[int, list[str]] = {}
        for field in self._ordered(message.field):
            is_member = field.HasField("oneof_index") and not field.proto3_optional
            lines = oneofs.setdefault(field.oneof_index, []) if is_member else plain
            lines += self._field(field, inner, is_member)
        ranges = [(one.start, one.end - 1) for one in message.reserved_range]
        return _block(
            head,
            self._reserved(ranges, message.reserved_name, _FIELD_NUMBER_MAX),
            self._statements(message.options),
            plain,
            [
                line
                for index, lines in oneofs.items()
                for oneof in [message.oneof_decl[index]]
                for line in _block(f"oneof {oneof.name}", self._statements(oneof.options), lines)
            ],
            [
                f"extensions {_range(one.start, one.end - 1, _FIELD_NUMBER_MAX)}"
                f"{self._brackets(self._options(one.options))};"
                for one in message.extension_range
            ],
            self._extends(message.extension, inner),
            self._types(inner, message.enum_type),
        )

    def _ordered(self, fields: Iterable[Field]) -> Iterable[Field]:
        return sorted(fields, key=lambda field: field.number) if self._normalize else fields

    def _field(self, field: Field, inner: _Inner, is_member: bool = False) -> list[str]:
        self._budget.step()
        label = ""
        if (
            field.label == Field.LABEL_REPEATED
            or field.proto3_optional
            or (self._syntax == "proto2" and not is_member)
        ):
            label = Field.Label.Name(field.label).removeprefix("LABEL_").lower() + " "
        options = self._options(field.options)
        if field.type_name not in inner.implied and _key_has_features(field, inner):
            # protoc refuses these on a map that is spelt out. Compiling takes them from the key.
            options = [one for one in options if _name(one) != "features"]
        if field.HasField("default_value"):
            default = field.default_value
            if field.type in (Field.TYPE_STRING, Field.TYPE_BYTES):
                is_bytes = field.type == Field.TYPE_BYTES
                default = _quoted(text_encoding.CUnescape(default) if is_bytes else default)
            options.append(f"default = {default}")
        if field.json_name not in ("", json_name(field.name)):
            options.append(f"json_name = {_quoted(field.json_name)}")
        end = f"= {field.number}{self._brackets(options)}"
        if field.type_name not in inner.implied:
            return [f"{label}{type_name(field)} {field.name} {end};"]
        message = inner.messages[field.type_name]
        if field.type == Field.TYPE_GROUP:
            return self._message(f"{label}group {message.name} {end}", field.type_name, message)
        key, value = sorted(message.field, key=lambda one: one.number)
        return [f"map<{type_name(key)}, {type_name(value)}> {field.name} {end};"]

    def _extends(self, fields: Iterable[Field], inner: _Inner) -> Iterator[str]:
        for extendee, group in groupby(fields, lambda field: field.extendee):
            lines = [line for one in self._ordered(group) for line in self._field(one, inner)]
            yield from _block(f"extend {extendee}", lines)

    def _enum(self, enum: EnumDescriptorProto) -> list[str]:
        values = list(enum.value)
        if self._normalize:
            # The first value is the default, and in proto3 it has to be the zero.
            values[1:] = sorted(values[1:], key=lambda value: (value.number, value.name))
        ranges = [(one.start, one.end) for one in enum.reserved_range]
        lines = self._reserved(ranges, enum.reserved_name, _ENUM_NUMBER_MAX)
        lines += self._statements(enum.options)
        for one in values:
            self._budget.step()
            lines.append(f"{one.name} = {one.number}{self._brackets(self._options(one.options))};")
        return _block(f"{_visibility(enum)}enum {enum.name}", lines)

    def _reserved(
        self, ranges: list[tuple[int, int]], names: Sequence[str], maximum: int
    ) -> list[str]:
        if self._normalize:
            ranges, names = sorted(ranges), sorted(names)
        numbers = [_range(first, last, maximum) for first, last in ranges]
        quoted = [name if self._syntax == "editions" else _quoted(name) for name in names]
        if self._normalize:
            return [f"reserved {one};" for one in numbers + quoted]
        return [f"reserved {', '.join(some)};" for some in (numbers, quoted) if some]

    def _service(self, service: ServiceDescriptorProto) -> list[str]:
        lines = []
        for method in service.method:
            head = (
                f"rpc {method.name} ({'stream ' * method.client_streaming}{method.input_type}) "
                f"returns ({'stream ' * method.server_streaming}{method.output_type})"
            )
            options = self._statements(method.options)
            lines += _block(head, options) if options else [head + ";"]
        return _block(f"service {service.name}", self._statements(service.options), lines)

    def _statements(self, options: Message) -> list[str]:
        found = self._options(options)
        return [
            f"option {one};" for one in (sorted(found, key=_name) if self._normalize else found)
        ]

    def _brackets(self, options: list[str]) -> str:
        ordered = sorted(options, key=_name) if self._normalize else options
        return f" [{', '.join(ordered)}]" if options else ""

    def _options(self, options: Message) -> list[str]:
        data = options.SerializePartialToString()
        if not data:
            return []
        # Only the schema's own pool knows its custom options.
        descriptor = self._pool.FindMessageTypeByName(options.DESCRIPTOR.full_name)
        known = message_factory.GetMessageClass(descriptor).FromString(data)
        return [
            f"{f'({field.full_name})' if field.is_extension else field.name} = "
            + self._value(field, value)
            for field, values in known.ListFields()
            for value in (values if field.is_repeated else [values])
        ]

    def _value(self, field: FieldDescriptor, value: Any) -> str:
        if isinstance(value, Message):
            content = text_format.MessageToString(
                value, as_one_line=True, as_utf8=True, descriptor_pool=self._pool
            )
            return f"{{ {content} }}" if content else "{}"
        if isinstance(value, str | bytes):
            return _quoted(value)
        if field.enum_type and value in field.enum_type.values_by_number:
            return str(field.enum_type.values_by_number[value].name)
        return str(value).lower()


def _key_has_features(field: Field, inner: _Inner) -> bool:
    """Return whether the field is a map whose `features` option protoc has copied to its key."""
    entry = inner.messages.get(field.type_name)
    if entry is None or not entry.options.map_entry or not entry.field:
        return False
    return entry.field[0].options.features == field.options.features


def _name(option: str) -> str:
    return option.partition(" ")[0]


def _visibility(one: DescriptorProto | EnumDescriptorProto) -> str:
    return ("", "local ", "export ")[one.visibility]
