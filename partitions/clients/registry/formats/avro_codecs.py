"""Builds the readers and writers of an Avro schema, which convert its values to and from JSON."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from partitions.clients.registry.formats import avro_data
from partitions.clients.registry.formats import avro_readers as readers
from partitions.clients.registry.formats import avro_writers as writers
from partitions.clients.registry.formats.avro_defaults import DefaultWriter
from partitions.clients.registry.formats.avro_readers import AvroReader
from partitions.clients.registry.formats.avro_types import Type
from partitions.clients.registry.formats.avro_writers import AvroWriter

_PLAIN_WRITERS: Final = {
    "null": AvroWriter,
    "boolean": writers.BooleanWriter,
    "string": writers.StringWriter,
}


def _for_named[T](root: Type, create: Callable[[Type], T]) -> dict[Type, T]:
    """Create something for each named type within `root`. References can chain more of them than a
    recursion could follow."""
    found: dict[Type, T] = {}
    waiting = [root]
    while waiting:
        one = waiting.pop()
        if one not in found:
            waiting += one.inner + [field.type for field in one.fields]
            if one.name:
                found[one] = create(one)
    return found


def json_reader(root: Type, *, is_strict: bool = False) -> AvroReader:
    """Return a reader that gives JSON's types. `is_strict` is that of its strings."""

    def create(one: Type) -> AvroReader:
        if one.kind == "record":
            return readers.AvroRecordReader()
        return converted_reader(one, is_strict, avro_data.json_converter(one))

    def reader_of(one: Type) -> AvroReader:
        if one.kind in ("union", "array", "map"):
            return composite_reader(one, list(map(reader_of, one.inner)), is_strict)
        return named.get(one) or create(one)

    named = _for_named(root, create)
    for one, reader in named.items():
        if isinstance(reader, readers.AvroRecordReader):
            for field in one.fields:
                reader.add(field.name, reader_of(field.type))
    return reader_of(root)


def composite_reader(one: Type, inner: list[AvroReader], is_strict: bool) -> AvroReader:
    """Return the reader of a union, an array or a map, given those of its `inner` types."""
    if one.kind == "union":
        return readers.UnionReader(inner, [] if one.is_optional else [x.label for x in one.inner])
    if one.kind == "map":
        return readers.MapReader(readers.StringReader(is_strict), inner[0])
    return readers.ArrayReader(inner[0])


def converted_reader(
    one: Type, is_strict: bool, convert: Callable[[Any], object] | None
) -> AvroReader:
    """Return the reader of a scalar type. A double is only converted if it is not finite."""
    if one.kind == "double":
        return readers.DoubleReader(convert or float)
    creators: dict[str, Callable[[], AvroReader]] = {
        "null": AvroReader,
        "boolean": readers.BooleanReader,
        "int": readers.LongReader,
        "long": readers.LongReader,
        "float": readers.FloatReader,
        "bytes": readers.BytesReader,
        "string": partial(readers.StringReader, is_strict),
        "fixed": partial(readers.FixedReader, one.size),
        "enum": partial(readers.EnumReader, one.symbols),
    }
    reader = creators[one.kind]()
    return reader if convert is None else readers.ConvertingReader(reader, convert)


class JsonWriters:
    """The writers of `root` and of the types within it."""

    def __init__(self, root: Type) -> None:
        self._named = _for_named(root, self._create)
        for one, writer in self._named.items():
            if isinstance(writer, writers.AvroRecordWriter):
                for field in one.fields:
                    default = DefaultWriter(field) if "default" in field.source else None
                    writer.add(field.name, self.of(field.type), default)
        self.root = self.of(root)

    def of(self, one: Type) -> AvroWriter:
        return self._named.get(one) or self._create(one)

    def _create(self, one: Type) -> AvroWriter:
        kind, expected = one.kind, avro_data.expected(one)
        if kind == "record":
            return writers.AvroRecordWriter(expected, one.short_name)
        if kind == "union":
            return self._union(one)
        if kind in ("array", "map"):
            collection = writers.ArrayWriter if kind == "array" else writers.MapWriter
            return collection(expected, self.of(one.inner[0]))
        if kind in ("int", "long"):
            unit = avro_data.time_kind(one)
            of_text = partial(avro_data.time_number, *unit) if unit else None
            return writers.LongWriter(expected, 32 if kind == "int" else 64, of_text)
        if kind in ("float", "double"):
            return writers.RealWriter(expected, kind)
        if kind in ("bytes", "fixed"):
            size = one.size if kind == "fixed" else None
            return writers.BytesWriter(expected, size, partial(avro_data.bytes_of, one))
        if kind == "enum":
            return writers.EnumWriter(expected, one.symbols)
        return _PLAIN_WRITERS[kind](expected)

    def _union(self, union: Type) -> AvroWriter:
        branches = []
        by_short_name: dict[str, list[writers.UnionBranch]] = {}
        for index, one in enumerate(union.inner):
            branches.append(writers.UnionBranch(index, one.kind, one.label, self.of(one)))
            if one.name:
                by_short_name.setdefault(one.short_name, []).append(branches[-1])
        named = by_short_name | {branch.label: [branch] for branch in branches}
        return writers.UnionWriter(branches, named, union.is_optional)
