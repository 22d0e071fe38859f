"""Compiles the text of one .proto file with protoc, which grpcio-tools contains.

protoc runs in a child process, where the system limits its time and memory, and where a crash does
no harm. It never sees a name that a user chose for an import, because it would search its own
include folders for that name. Each import is replaced with a numbered alias, under which protoc
gets the compiled dependency.
"""

import re
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from google.protobuf import text_encoding
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
    FileDescriptorSet,
)

from partitions.clients.registry.formats import limits
from partitions.clients.registry.formats.errors import InvalidSchema, brief
from partitions.clients.registry.formats.json_text import STRING, without_comments
from partitions.clients.registry.formats.protobuf_text import json_name

META: Final = "confluent/meta.proto"
DESCRIPTOR: Final = "google/protobuf/descriptor.proto"
FEATURES: Final = [f"google/protobuf/{name}_features.proto" for name in ("cpp", "go", "java")]
"""Schemas that use Protobuf editions import these files for language-specific features. Python's
`protobuf` package does not contain them."""
_INPUT: Final = "schema.proto"
_IMPORT: Final = re.compile(
    rf"{STRING}|\bimport\s*+(?P<how>(?:public|weak|option)\s*+)?(?P<name>(?:(?:{STRING})\s*+)++)"
)
_PLAIN_NAME: Final = re.compile(r"""(["'])([^"'\\\n]*)\1\s*""")
# Confluent's Java clients spell out the entries of maps, which protoc forbids. A reserved name
# takes the option's place while protoc runs.
_MAP_ENTRY: Final = re.compile(rf"{STRING}|(\boption\s++map_entry\s*+=\s*+true\s*+;)")
_MAP_MARKER: Final = "quorate_map_entry"
# In editions, the features that the entry's key and value may have depend on the option. So
# protoc also gets it there, by its full name, which it does not forbid.
_EDITION: Final = re.compile(r"\s*edition\s*=")
_EDITION_MAP_ENTRY: Final = (
    f"reserved {_MAP_MARKER}; option (.google.protobuf.MessageOptions.map_entry) = true;"
)
# Kafka Connect's converter gives defaults to fields of proto3, which protoc forbids. An option that
# means nothing there takes their place while it runs.
_PROTO3: Final = re.compile(r"""\s*syntax\s*=\s*["']proto3["']""")
_DEFAULT: Final = re.compile(
    rf"{STRING}|(?P<start>[\[,]\s*+)default\s*+=\s*+(?:(?P<text>{STRING})|(?P<word>[-+\w.]++))"
)
_WORD: Final = re.compile(r"[-+\w.]+")
_CONFLUENT_OPTION: Final = re.compile(r"\(\s*\.?confluent\.\w+_meta\s*\)")
# In a package such as io.confluent.examples, protoc would look for these in io.confluent.
_RELATIVE: Final = re.compile(
    rf"{STRING}|(?<![\w.])(confluent\.(?:\w+_meta|type\.Decimal|type\.Variant))\b"
)
# Kafka Connect takes the names of columns as they are, and protoc forbids two with one name in
# JSON, such as user_id and userId. They get a numbered suffix while it runs.
_FIELD: Final = re.compile(rf"{STRING}|(?<=\w)(?<!\boption)\s++(?P<name>\w++)(?=\s*+=\s*+\d)")
_SUFFIX: Final = "_quorate_field"
_OPTION_NAME: Final = re.compile(rf"{STRING}|\((\w[\w.]*+)\)(?= = )")
_BRACKET: Final = re.compile(rf"{STRING}|([{{<])|([}}>])")
_MEMORY_BYTES_MAX: Final = 2 << 30
_STALLED_SECONDS: Final = 120
_CHILD: Final = """
import resource, sys, time
folder, seconds, memory, *arguments = sys.argv[1:]
for kind, limit in (("CORE", 0), ("CPU", int(seconds)), ("AS", int(memory))):
    try:
        resource.setrlimit(getattr(resource, "RLIMIT_" + kind), (limit, limit))
    except (ValueError, OSError):
        continue
sys.path.append(folder)
from grpc_tools._protoc_compiler import run_main
status = run_main([argument.encode() for argument in arguments])
print(time.process_time())
sys.exit(status)
"""


class ProtoSource:
    """The text of a .proto file, prepared for protoc, with the names of the files that it
    imports."""

    def __init__(self, text: str) -> None:
        if "\0" in text:
            raise InvalidSchema("The schema has a NUL character.")
        self._text = without_comments(text.removeprefix("\ufeff"))
        depth = 0
        for found in _BRACKET.finditer(self._text):
            depth += bool(found[1]) - bool(found[2])
            if depth > limits.DEPTH_MAX:
                raise limits.too_deep()
        self.imports = [_name(one) for one in _IMPORT.finditer(self._text) if one["name"]]
        if META not in self.imports and _CONFLUENT_OPTION.search(self._text):
            # Confluent's registry knows its own options without the import.
            self.imports.append(META)
            self._text += f'\nimport "{META}";'
        self._is_edition = bool(_EDITION.match(self._text))
        self._borrows_descriptor = (
            self._is_edition
            and DESCRIPTOR not in self.imports
            and any(one[1] for one in _MAP_ENTRY.finditer(self._text))
        )
        if self._borrows_descriptor:
            self.imports.append(DESCRIPTOR)
            self._text += f'\nimport "{DESCRIPTOR}";'

    def compile(
        self, files: Mapping[str, FileDescriptorProto], budget: limits.Budget
    ) -> FileDescriptorProto:
        """Run protoc on this .proto text, and return its descriptor, or raise InvalidSchema.

        `files` must hold the descriptors of all direct and indirect imports.
        """
        aliases = {name: f"quorate-import-{index}.proto" for index, name in enumerate(files)}
        names = {alias: name for name, alias in aliases.items()}
        dependencies = FileDescriptorSet(file=map(for_libraries, files.values()))
        seen: set[str] = set()
        for name, file in zip(files, dependencies.file, strict=True):
            _rename(file, aliases[name], aliases)
            _rename_namesakes(file)

        def aliased(found: re.Match[str]) -> str:
            if not found["name"]:
                return found[0]
            lines = "\n" * found[0].count("\n")
            if _name(found) in seen:  # Confluent's registry takes an import twice.
                return lines
            seen.add(_name(found))
            return f'import {(found["how"] or "").strip()} "{aliases[_name(found)]}"{lines}'

        text = _IMPORT.sub(aliased, self._text)
        marker = _EDITION_MAP_ENTRY if self._is_edition else f'reserved "{_MAP_MARKER}";'
        text = _MAP_ENTRY.sub(lambda one: marker if one[1] else one[0], text)
        if is_proto3 := bool(_PROTO3.match(text)):
            text = _DEFAULT.sub(_hidden_default, text)
        file = _run_leniently(text, dependencies, names, budget)
        _rename(file, "", names)
        if self._borrows_descriptor:
            file.dependency.remove(DESCRIPTOR)
        for message in _all_messages(file.message_type):
            # Confluent's clients count only the messages that the text shows.
            message.nested_type.sort(
                key=lambda one: one.options.map_entry and _MAP_MARKER not in one.reserved_name
            )
            _restore_features_of_maps(message)
            if is_proto3:
                for field in message.field:
                    _restore_default(field)
            if _MAP_MARKER in message.reserved_name:
                message.reserved_name.remove(_MAP_MARKER)
                message.options.map_entry = True
        return file


def with_absolute_options(text: str) -> str:
    """Put a dot before the name of each custom option in a text that this registry has written."""
    return _OPTION_NAME.sub(lambda one: f"(.{one[1]})" if one[1] else one[0], text)


def bundled_text(name: str) -> str | None:
    """Return the text of one of Google's .proto files for language-specific features of Protobuf
    editions (`FEATURES`), as the package grpcio-tools ships it.

    Return None for any other name, or if the installed release of grpcio-tools lacks the file.
    """
    file = _tools_folder() / "_proto" / name
    return file.read_text("utf-8") if name in FEATURES and file.is_file() else None


def _tools_folder() -> Path:
    spec = find_spec("grpc_tools")
    assert spec and spec.origin
    return Path(spec.origin).parent


def for_libraries(file: FileDescriptorProto) -> FileDescriptorProto:
    """Return a version of a proto3 file's descriptor that Protobuf's runtime libraries accept;
    `file` is not modified.

    The libraries reject default values of fields, and fields whose JSON names clash. So the
    defaults are dropped, which changes no value, and the clashing JSON names are replaced.
    """
    if file.syntax != "proto3":
        return file
    copy = FileDescriptorProto()
    copy.CopyFrom(file)
    for message in _all_messages(copy.message_type):
        for field in message.field:
            field.ClearField("default_value")
    for field in _json_namesakes(copy):
        if field.json_name in ("", json_name(field.name)):
            field.json_name = field.name
    return copy


def _json_namesakes(file: FileDescriptorProto) -> Iterator[FieldDescriptorProto]:
    """Yield the proto3 fields whose default JSON name clashes with another in the same message."""
    for message in _all_messages(file.message_type if file.syntax == "proto3" else ()):
        counts = Counter(json_name(field.name) for field in message.field)
        yield from [field for field in message.field if counts[json_name(field.name)] > 1]


def _rename_namesakes(dependency: FileDescriptorProto) -> None:
    for field in _json_namesakes(dependency):
        if not field.type_name.endswith("Entry"):  # A map's type is named after its field.
            field.name = field.json_name = f"{field.name}{_SUFFIX}{field.number}"


def _run_leniently(
    text: str, dependencies: FileDescriptorSet, names: Mapping[str, str], budget: limits.Budget
) -> FileDescriptorProto:
    """Compile a .proto text with protoc. If protoc rejects it, rewrite constructs that only
    Confluent's registry tolerates, and compile it again.

    The unchanged text is tried first, so that a text that protoc accepts keeps its meaning.
    """
    try:
        return _run(text, dependencies, names, budget)
    except InvalidSchema:
        lenient = _RELATIVE.sub(lambda one: f".{one[1]}" if one[1] else one[0], text)
        lenient = _with_suffixes(lenient) if _PROTO3.match(text) else lenient
        if lenient == text:
            raise
    file = _run(lenient, dependencies, names, budget)
    fields = list(file.extension)
    for message in _all_messages(file.message_type):
        fields += [*message.field, *message.extension]
        for oneof in message.oneof_decl:
            oneof.name = oneof.name.partition(_SUFFIX)[0]
    for field in fields:
        name = field.name.partition(_SUFFIX)[0]
        if field.json_name == json_name(field.name):
            field.json_name = json_name(name)
        field.name = name
    return file


def _with_suffixes(text: str) -> str:
    declared = sorted(set(re.findall(r"\b(\w++)\s*+=", text)))
    counts = Counter(map(json_name, declared))
    suffixes = {x: f"{_SUFFIX}{n}" for n, x in enumerate(declared) if counts[json_name(x)] > 1}
    return _FIELD.sub(lambda one: one[0] + suffixes.get(one["name"], ""), text)


def _hidden_default(found: re.Match[str]) -> str:
    if not found["start"]:
        return found[0]
    value = found["text"] or f'"{found["word"]}"'
    return f"{found['start']}edition_defaults = {{ value: {value} }}"


def _restore_default(field: FieldDescriptorProto) -> None:
    if not field.options.edition_defaults:
        return
    value: str | bytes = field.options.edition_defaults.pop().value
    if not field.options.ByteSize():
        field.ClearField("options")
    if field.type == field.TYPE_BYTES:
        data = value.encode() if isinstance(value, str) else value
        value = text_encoding.CEscape(data, as_utf8=False)
    is_quoted = field.type in (field.TYPE_STRING, field.TYPE_BYTES)
    if not isinstance(value, str) or not (is_quoted or _WORD.fullmatch(value)):
        raise InvalidSchema(f"The default of the field {brief(field.name)} does not fit its type.")
    field.default_value = value


def _restore_features_of_maps(message: DescriptorProto) -> None:
    """Copy `features` from a map's key to the map's field, if the field has none.

    Where a schema writes out a map's entry message, only the key and value carry the features.
    """
    keys = {x.name: x.field[0] for x in message.nested_type if x.options.map_entry and x.field}
    for field in message.field:
        key = keys.get(field.type_name.rpartition(".")[2])
        is_bare = field.label == field.LABEL_REPEATED and not field.options.HasField("features")
        if key is not None and is_bare and key.options.HasField("features"):
            field.options.features.CopyFrom(key.options.features)


def _all_messages(messages: Iterable[DescriptorProto]) -> Iterator[DescriptorProto]:
    for message in messages:
        yield message
        yield from _all_messages(message.nested_type)


def _name(found: re.Match[str]) -> str:
    plain = _PLAIN_NAME.fullmatch(found["name"])
    if not plain:
        raise InvalidSchema(f"The import {brief(found['name'])} is not one plain string.")
    return plain[2]


def _rename(file: FileDescriptorProto, name: str, names: Mapping[str, str]) -> None:
    file.name = name
    file.dependency[:] = [names[one] for one in file.dependency]
    file.option_dependency[:] = [names[one] for one in file.option_dependency]


def _run(
    text: str, dependencies: FileDescriptorSet, names: Mapping[str, str], budget: limits.Budget
) -> FileDescriptorProto:
    budget.look()
    command = [sys.executable, "-I", "-S", "-c", _CHILD, str(_tools_folder().parent)]
    command += [str(limits.WORK_SECONDS_MAX), str(_MEMORY_BYTES_MAX), "protoc"]
    command += ["--proto_path=source", "--descriptor_set_in=in", "--descriptor_set_out=out"]
    command += ["--retain_options", _INPUT]
    with tempfile.TemporaryDirectory(prefix="quorate-protoc-") as name:
        folder = Path(name)
        (folder / "source").mkdir()
        (folder / "source" / _INPUT).write_bytes(text.encode())
        (folder / "in").write_bytes(dependencies.SerializeToString())
        with (folder / "errors").open("w+", encoding="utf-8", errors="replace") as errors:
            try:
                child = subprocess.run(
                    command,
                    cwd=folder,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=errors,
                    timeout=_STALLED_SECONDS,
                    check=False,
                )
            except subprocess.TimeoutExpired:
                raise budget.exceeded() from None
            if child.returncode in (-signal.SIGXCPU, -signal.SIGKILL):
                raise budget.exceeded()
            if child.returncode:
                errors.seek(0)
                raise InvalidSchema(_complaint(errors.read(1 << 16), names))
        limits.count_child(float(child.stdout))
        return FileDescriptorSet.FromString((folder / "out").read_bytes()).file[0]


def _complaint(output: str, names: Mapping[str, str]) -> str:
    output = re.sub(r"quorate-import-\d+\.proto", lambda one: names.get(one[0], one[0]), output)
    output = re.sub(rf"{_SUFFIX}\d+", "", output.replace(f"source/{_INPUT}", _INPUT))
    lines = [
        re.sub(rf"^{_INPUT}:(\d+):(\d+):", r"Line \1, column \2:", line).removeprefix(f"{_INPUT}: ")
        for line in output.splitlines()
        if "warning:" not in line.lower() and not re.match(r"[WI]\d{4} ", line)
    ]
    return f"The schema is not valid Protobuf. {brief(' '.join(lines[:3]), 600)}".strip()
