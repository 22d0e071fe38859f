"""Decides whether one Avro schema reads data written with another unchanged.

The rules are those of Avro's specification, which also allows promotions that round a number or
take any bytes for text, and ignores what a logical type means. These are refused here.
"""

from dataclasses import dataclass
from typing import Final

from partitions.clients.registry.formats.avro_data import time_kind
from partitions.clients.registry.formats.avro_types import Type
from partitions.clients.registry.formats.comparison import NEW_FIELD, Break, Sides, Steps
from partitions.clients.registry.formats.number_types import CONNECT_TIMES, holds

_PROMOTIONS: Final = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}
_NUMBERS: Final = {"int": "int32", "long": "int64", "float": "float", "double": "double"}
_DECIMALS: Final = frozenset({"decimal", "big-decimal"})


@dataclass(frozen=True)
class AvroRules:
    sides: Sides

    def __call__(self, reader: Type, writer: Type) -> Steps[Type]:
        if writer.kind == "union":
            found: list[Break] = []
            for branch in writer.inner:
                found += yield reader, branch
            return found
        if reader.kind == "union":
            return (yield from self._into_union(reader, writer))
        if reader.kind != writer.kind:
            return self._promoted(reader, writer)
        if reader.inner:
            return list((yield reader.inner[0], writer.inner[0]))
        if not self._names_match(reader, writer):
            return [self._changed("NAME_MISMATCH", "has a type named", reader.name, writer.name)]
        if reader.kind == "record":
            return (yield from self._fields(reader, writer))
        return self._values(reader, writer) or self._meanings(reader, writer)

    def _promoted(self, reader: Type, writer: Type) -> list[Break]:
        mismatch = self._changed("TYPE_MISMATCH", "can be", reader.label, writer.label)
        if reader.kind not in _PROMOTIONS.get(writer.kind, ()):
            return [mismatch]
        if found := self._meanings(reader, writer):
            return found
        if writer.kind == "bytes":
            harm = "fails on bytes that are not UTF-8"
        elif writer.kind in _NUMBERS and not holds(_NUMBERS[reader.kind], _NUMBERS[writer.kind]):
            harm = "rounds large numbers"
        else:
            return []
        return [mismatch._replace(cause=f"{mismatch.cause}, which {harm}", cure=NEW_FIELD)]

    def _meanings(self, reader: Type, writer: Type) -> list[Break]:
        """Compare the logical types. A time may come or go, because its number stays the same. A
        decimal may not, because it makes a number of any bytes."""
        ours, theirs = _logical_type(reader), _logical_type(writer)
        if reader.decimal and writer.decimal:
            # More digits at the same scale read every number as it was meant.
            if reader.decimal[1] == writer.decimal[1] and reader.decimal[0] >= writer.decimal[0]:
                return []
            ours, theirs = f"decimal{reader.decimal}", f"decimal{writer.decimal}"
        elif ours == theirs or not ((ours and theirs) or _DECIMALS & {ours, theirs}):
            return []
        changed = self._changed("TYPE_MISMATCH", "is", ours or reader.kind, theirs or writer.kind)
        return [changed._replace(cure=NEW_FIELD)]

    def _names_match(self, reader: Type, writer: Type) -> bool:
        return any(
            name.rpartition(".")[2] == reader.short_name or name in reader.aliases
            for name in (writer.name, self.sides.aliases.get(writer.name, writer.name))
        )

    def _into_union(self, reader: Type, writer: Type) -> Steps[Type]:
        alike = [one for one in reader.inner if one.kind == writer.kind]
        promoted = [one for one in reader.inner if one.kind in _PROMOTIONS.get(writer.kind, ())]
        nearest: list[Break] = []
        for branch in alike or promoted[:1]:  # A reader takes the first, even if that rounds.
            self.sides.budget.step()
            if self._names_match(branch, writer):
                found = yield branch, writer
                if not found:
                    return []
                nearest = list(found)
        cause = f"can be {writer.label} in {self.sides.writer}, but not in {self.sides.reader}"
        return nearest or [Break("MISSING_UNION_BRANCH", "", cause)]

    def _fields(self, reader: Type, writer: Type) -> Steps[Type]:
        written = {one.name: one for one in writer.fields}
        found = []
        for one in reader.fields:
            self.sides.budget.step()
            where = f"the field {reader.short_name}.{one.name}"
            matches = [written[name] for name in (one.name, *one.aliases) if name in written]
            if matches:
                inner = yield one.type, matches[0].type
                found += [each._replace(field=each.field or where) for each in inner]
            elif "default" not in one.source:
                cause = f"is missing in {self.sides.writer}, and has no default"
                found.append(Break("READER_FIELD_MISSING_DEFAULT_VALUE", where, cause))
        return found

    def _values(self, reader: Type, writer: Type) -> list[Break]:
        if reader.size != writer.size:
            return [self._changed("FIXED_SIZE_MISMATCH", "has the size", reader.size, writer.size)]
        symbols = set(reader.symbols)
        missing = [symbol for symbol in writer.symbols if symbol not in symbols]
        if missing and reader.source.get("default") is None:
            cause = (
                f"can be {', '.join(missing[:20])} in {self.sides.writer}, and the enum "
                f"{reader.short_name} of {self.sides.reader} has neither that nor a default"
            )
            return [Break("MISSING_ENUM_SYMBOLS", "", cause)]
        return []

    def _changed(self, kind: str, verb: str, ours: object, theirs: object) -> Break:
        cause = f"{verb} {theirs} in {self.sides.writer}, but {ours} in {self.sides.reader}"
        return Break(kind, "", cause)


def _logical_type(one: Type) -> str | None:
    """Return the logical type that says how to read a number or bytes, if it is valid."""
    name = one.source.get("logicalType")
    is_valid = time_kind(one) or one.decimal or (one.kind, name) == ("bytes", "big-decimal")
    return name if is_valid else CONNECT_TIMES.get(str(one.source.get("connect.name")))
