"""Implements `ParsedSchema` for Protobuf, given as .proto text or as a descriptor in base64."""

import base64
import importlib
import re
import threading
from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, Final, Self

from google.protobuf import json_format, message_factory
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, EncodeError, Message

from partitions.clients.registry.formats import json_text, limits, protobuf_rules, protoc
from partitions.clients.registry.formats.avro_readers import read_long
from partitions.clients.registry.formats.comparison import Break, Sides, compare
from partitions.clients.registry.formats.errors import InvalidData, InvalidSchema, OverLimit, brief
from partitions.clients.registry.formats.protobuf_data import ValueChecker
from partitions.clients.registry.formats.protobuf_text import (
    HiddenNames,
    ProtobufPrinter,
    json_name,
)
from partitions.clients.registry.formats.protoc import DESCRIPTOR
from partitions.clients.registry.formats.schema import DecodedValue, ParsedSchema, Warn

_OWN_NAME: Final = "default"  # Confluent's registry calls every file so.
_GOOGLE: Final = {
    f"google/{folder}/{name}.proto": f"google.{folder}.{name}_pb2"
    for folder, names in {
        "protobuf": "any api descriptor duration empty field_mask source_context struct "
        "timestamp type wrappers",
        "type": "calendar_period color date datetime dayofweek decimal expr fraction interval "
        "latlng localized_text money month phone_number postal_address quaternion timeofday",
    }.items()
    for name in names.split()
}
_TYPE: Final = 'syntax = "proto3"; package confluent.type; '
_CONFLUENT: Final = {
    "confluent/type/decimal.proto": _TYPE
    + "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    "confluent/type/variant.proto": _TYPE
    + "message Variant { bytes metadata = 1; bytes value = 2; }",
    protoc.META: f'syntax = "proto3"; package confluent; import "{DESCRIPTOR}"; '
    "message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; "
    "repeated Rule rules = 4; } "
    "message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; } "
    + " ".join(
        f"extend google.protobuf.{json_name('_' + place)}Options {{ Meta {place}_meta = 1088; }}"
        for place in ("file", "message", "field", "enum", "enum_value")
    ),
}
_BASE64: Final = re.compile(r"[A-Za-z0-9+/\r\n]++=*+")
_NO_FIELD: Final = [bytes([tag]) for tag in range(8)]
_COMPILED_BYTES_MAX: Final = 8 << 20


class _Compiled:
    """An LRU cache of protoc's output, so that a file that many schemas import is compiled once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._entries: OrderedDict[tuple[bytes, ...], bytes] = OrderedDict()
        self._bytes = 0

    def get(
        self, source: protoc.ProtoSource, text: str, files: _Files, budget: limits.Budget
    ) -> FileDescriptorProto:
        key = (text.encode(), *(file.SerializeToString() for file in files.values()))
        with self._lock:
            if key in self._entries:
                self._entries.move_to_end(key)
                return FileDescriptorProto.FromString(self._entries[key])
        file = source.compile(files, budget)
        with self._lock:
            if key not in self._entries:
                self._entries[key] = file.SerializeToString()
                self._bytes += sum(map(len, key)) + len(self._entries[key])
            while self._bytes > _COMPILED_BYTES_MAX:
                oldest, data = self._entries.popitem(last=False)
                self._bytes -= sum(map(len, oldest)) + len(data)
        return file


_Files = dict[str, FileDescriptorProto]
_compiled: Final = _Compiled()


class _Loader:
    """Compiles a .proto file with its imports. Each import must be one of the schema's references
    to other registered schemas, or a well-known file such as google/protobuf/timestamp.proto."""

    def __init__(self, references: Mapping[str, str], budget: limits.Budget) -> None:
        self._references = references
        self._budget = budget
        self._open: set[str] = set()
        self.files: _Files = {}  # Each file comes after those that it imports.

    def load(self, text: str) -> FileDescriptorProto:
        if _BASE64.fullmatch(text.strip()):
            text = self._as_text(text.strip())
        source = protoc.ProtoSource(text)
        files = self._closure(source.imports)
        try:
            return _compiled.get(source, text, files, self._budget)
        except InvalidSchema as error:
            # Releases up to 0.8.0 stored the full names of options without a dot, also hidden ones.
            absolute = protoc.with_absolute_options(text)
            if absolute != text and not isinstance(error, OverLimit):
                with suppress(InvalidSchema):
                    return _compiled.get(protoc.ProtoSource(absolute), text, files, self._budget)
            raise

    def pool(self, file: FileDescriptorProto) -> DescriptorPool:
        pool = DescriptorPool()
        file.name = _OWN_NAME
        while file.name in self.files:
            file.name += "_"
        try:
            imports = [*file.dependency, *file.option_dependency]
            if not _defines_options(file):
                imports.insert(0, DESCRIPTOR)
            for one in (*self._closure(imports).values(), file):
                pool.AddSerializedFile(protoc.for_libraries(one).SerializeToString())
        except TypeError as error:
            cause = str(error).removeprefix("Couldn't build proto file into descriptor pool: ")
            raise InvalidSchema(f"The schema is not valid Protobuf: {brief(cause)}.") from None
        return pool

    def _as_text(self, text: str) -> str:
        try:
            file = FileDescriptorProto.FromString(base64.b64decode(text))
            if not all(isinstance(one, str) for one in (*file.dependency, *file.option_dependency)):
                raise DecodeError
            pool = self.pool(file)
            hidden = HiddenNames(file, self.files.values())
            return ProtobufPrinter(file, pool, False, self._budget, hidden).text()
        except DecodeError, ValueError, LookupError, TypeError:
            raise InvalidSchema(
                "The schema is neither the text of a .proto file nor a descriptor in base64."
            ) from None

    def _closure(self, names: Iterable[str]) -> _Files:
        needed = set()
        waiting = list(names)
        while waiting:
            self._budget.step()
            if (name := waiting.pop()) not in needed:
                needed.add(name)
                file = self.files.get(name) or self._import(name)
                waiting += [*file.dependency, *file.option_dependency]
        return {name: file for name, file in self.files.items() if name in needed}

    def _import(self, name: str) -> FileDescriptorProto:
        if name in self._open:
            raise InvalidSchema(f"The file {brief(name)} imports itself.")
        self._open.add(name)
        built_in = _CONFLUENT.get(name) or protoc.bundled_text(name)
        text = None if name == DESCRIPTOR else self._references.get(name, built_in)
        if text is not None:
            try:
                file = self.load(text)
            except InvalidSchema as error:
                raise type(error)(f"The reference {brief(name)}: {brief(error, 800)}") from None
        elif name in _GOOGLE:
            module = importlib.import_module(_GOOGLE[name])
            file = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
            self._closure(file.dependency)
        else:
            raise InvalidSchema(
                f'The import "{brief(name)}" is not among the references. Register that file '
                "under a subject, and name it in a reference."
            )
        file.name = name
        self.files[name] = file
        return file


def is_built_in(name: str) -> bool:
    """Return whether a schema may import this .proto file without declaring a reference."""
    return name in _GOOGLE or name in _CONFLUENT or name in protoc.FEATURES


def _defines_options(file: FileDescriptorProto) -> bool:
    """Return whether the file is Google's descriptor.proto.

    Serializers register that file like any other import.
    """
    return file.package == "google.protobuf" and any(
        one.name == "FileOptions" for one in file.message_type
    )


class ProtobufSchema(ParsedSchema):
    schema_type = "PROTOBUF"

    def __init__(self, text: str, references: Mapping[str, str], budget: limits.Budget) -> None:
        self._loader = _Loader(references, budget)
        self._file = self._loader.load(text)
        self._pool = self._loader.pool(self._file)
        printer = partial(ProtobufPrinter, self._file, self._pool, budget=budget)
        hidden = HiddenNames(self._file, self._loader.files.values())
        try:
            self.canonical = printer(False, hidden=hidden).text()
            self.normalized = printer(True, hidden=hidden).text()
        except DecodeError:
            raise InvalidSchema("The schema has an option with an invalid value.") from None
        if not self.normalized.strip():
            self.normalized = self.canonical
        self._root: protobuf_rules.ProtobufType = protobuf_rules.index(
            self._file, self._loader.files.values()
        )
        self._normalized_to_store = self.normalized
        if _BASE64.fullmatch(text.strip()) and "map_entry" in self.canonical:
            # A client that sends descriptors, as Python's does, counts the entries of maps in its
            # message indexes, even if it asks for normalization.
            self._normalized_to_store = printer(True, hidden=hidden, keeps_indexes=True).text()
        self._former = {False: self.canonical, True: self.normalized}
        if "(." in self.canonical:
            self._former = {normalize: printer(normalize).text() for normalize in (False, True)}

    def text_to_store(self, *, normalized: bool) -> str:
        return self._normalized_to_store if normalized else self.canonical

    def former_texts(self, *, normalized: bool) -> list[str]:
        text = self._former[normalized]
        return [] if text == self.text_to_store(normalized=normalized) else [text]

    def formatted(self, name: str | None) -> str:
        if name != "serialized":
            return self.canonical
        return base64.b64encode(protoc.for_libraries(self._file).SerializeToString()).decode()

    def breaks(self, writer: Self, sides: Sides) -> list[Break]:
        return compare(protobuf_rules.ProtobufRules(sides), self._root, writer._root, sides)

    @cached_property
    def _indexes(self) -> dict[str, tuple[int, ...]]:
        """Map each message's full name to the indexes that identify it in Confluent's wire
        format."""
        found = {}

        def add(scope: str, path: tuple[int, ...], messages: Sequence[DescriptorProto]) -> None:
            for index, one in enumerate(messages):
                name = f"{scope}.{one.name}".removeprefix(".")
                if not one.options.map_entry:
                    found[name] = (*path, index)
                    add(name, found[name], one.nested_type)

        file = self._file
        if not file.message_type and len(file.public_dependency) == 1:  # It stands for its import.
            file = self._loader.files[file.dependency[file.public_dependency[0]]]
        add(file.package, (), file.message_type)
        return found

    @cached_property
    def _names(self) -> dict[tuple[int, ...], str]:
        return {path: name for name, path in self._indexes.items()}

    def message_names(self) -> list[str]:
        return list(self._indexes)

    def type_names(self) -> list[str]:
        return self.message_names()

    def type_name(self, payload: bytes) -> str | None:
        return self.message_at(payload)[0]

    def has_unknown_fields(self, payload: bytes) -> bool:
        name, position = self.message_at(payload)
        message = self._new(name)
        message.ParseFromString(payload[position:])
        size = len(message.SerializePartialToString())
        message.DiscardUnknownFields()
        return len(message.SerializePartialToString()) < size

    def indexes_size(self, payload: bytes) -> int:
        return self.message_at(payload)[1]

    def descriptor(self, name: str) -> Any:
        return self._pool.FindMessageTypeByName(name)

    def _new(self, name: str) -> Message:
        return message_factory.GetMessageClass(self.descriptor(name))()

    def _decode(self, payload: bytes) -> DecodedValue:
        name, position = self.message_at(payload)
        return self._read(name, payload[position:])

    def message_at(self, payload: bytes) -> tuple[str, int]:
        """Return the name of the Protobuf message in `payload`, and the position of its first
        field.

        A payload normally starts with message indexes, but KafkaJS writes none. If the first bytes
        name no message as indexes, they are taken for a field, provided that the schema has only
        one top-level message.
        """
        try:
            name, position = self._indexed(payload)
        except InvalidData:
            outermost = [name for name, path in self._indexes.items() if len(path) == 1]
            if len(outermost) != 1 or payload[:1] in _NO_FIELD:
                raise
            name, position = outermost[0], 0
        return name, position

    def _indexed(self, payload: bytes) -> tuple[str, int]:
        count, position = read_long(payload, 0)
        path = []
        for _ in range(min(count, limits.DEPTH_MAX)):
            index, position = read_long(payload, position)
            path.append(index)
        name = self._names.get(tuple(path) if count else (0,))
        if name is None:
            raise InvalidData(f"The schema has no message with the indexes {brief(path, 60)}.")
        return name, position

    def _read(self, name: str, data: bytes) -> DecodedValue:
        message = self._new(name)
        try:
            message.ParseFromString(data)
            value = json_format.MessageToDict(
                message,
                always_print_fields_with_no_presence=True,
                preserving_proto_field_name=True,
                descriptor_pool=self._pool,
            )
        except (DecodeError, json_format.Error, TypeError, ValueError) as error:
            raise InvalidData(f"The data cannot be read as {name}: {brief(error)}") from None
        return DecodedValue(value, name)

    def _encode(self, text: bytes, message: str | None, warn: Warn) -> bytes:
        name = message or next(iter(self._indexes), "")
        if name not in self._indexes:
            raise InvalidData(f"The schema has no message {brief(name)}".strip() + ".")
        value = json_text.load_to_encode(text, warn)
        if not isinstance(value, dict):
            raise InvalidData(f"The data must be an object with the fields of {name}.")
        new = self._new(name)
        try:
            value = ValueChecker(self._pool, warn).message(new.DESCRIPTOR, value)
            json_format.ParseDict(value, new, descriptor_pool=self._pool)
            payload = new.SerializeToString()
        except (json_format.Error, EncodeError, TypeError, ValueError) as error:
            raise InvalidData(brief(error, 400)) from None
        path = self._indexes[name]
        return b"".join(map(_zigzag, (0,) if path == (0,) else (len(path), *path))) + payload


def _zigzag(number: int) -> bytes:
    data, number = bytearray(), number << 1
    while number > 0x7F:
        data.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*data, number])
