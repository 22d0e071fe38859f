"""Reads the `.proto` files beside this one, and makes the classes of their messages."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClassesForFiles

PACKAGE: Final = "etcd"
_TOKEN: Final = re.compile(r"//[^\n]*|[\w.]+|[{}=;]")
_SCALARS: Final = {
    name.removeprefix("TYPE_").lower(): number for name, number in FieldDescriptorProto.Type.items()
}


def _tokens() -> Iterator[str]:
    for path in sorted(Path(__file__).parent.glob("*.proto")):
        for token in _TOKEN.findall(path.read_text()):
            if not token.startswith("//"):
                yield token


def _read_message(tokens: Iterator[str], message: DescriptorProto) -> None:
    message.name = next(tokens)
    assert next(tokens) == "{"
    for token in tokens:
        if token == "}":
            return
        if token == "enum":
            _read_enum(tokens, message.enum_type.add())
        elif token == "oneof":
            number = len(message.oneof_decl)
            message.oneof_decl.add(name=next(tokens))
            assert next(tokens) == "{"
            while (kind := next(tokens)) != "}":
                _read_field(tokens, kind, message).oneof_index = number
        else:
            _read_field(tokens, token, message)


def _read_field(tokens: Iterator[str], kind: str, message: DescriptorProto) -> FieldDescriptorProto:
    field = message.field.add(label=FieldDescriptorProto.LABEL_OPTIONAL)
    if kind == "repeated":
        field.label, kind = FieldDescriptorProto.LABEL_REPEATED, next(tokens)
    if kind in _SCALARS:
        field.type = _SCALARS[kind]
    else:
        field.type_name = kind
    field.name, _, number, _ = (next(tokens) for _ in range(4))
    field.json_name, field.number = field.name, int(number)
    return field


def _read_enum(tokens: Iterator[str], enum: EnumDescriptorProto) -> None:
    enum.name = next(tokens)
    assert next(tokens) == "{"
    while (name := next(tokens)) != "}":
        _, number, _ = (next(tokens) for _ in range(3))
        enum.value.add(name=name, number=int(number))


def read_messages() -> dict[str, Any]:
    """Parse the `.proto` files, and return the class of each message by its name."""
    file = FileDescriptorProto(name="etcd.proto", package=PACKAGE, syntax="proto3")
    tokens = _tokens()
    for token in tokens:
        if token == "enum":
            _read_enum(tokens, file.enum_type.add())
        else:
            _read_message(tokens, file.message_type.add())
    pool = DescriptorPool()
    pool.Add(file)
    classes = GetMessageClassesForFiles([file.name], pool)
    return {name.removeprefix(f"{PACKAGE}."): kind for name, kind in classes.items()}
