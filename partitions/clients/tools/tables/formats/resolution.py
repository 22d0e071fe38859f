"""Matches the fields of several versions of a schema, by the rules of Avro and of Protobuf, so that
a topic's records can share one table.

A table's columns are inferred from some of its records, and a version is *written* if one of those
uses it. Each version is read as the newest written one would read it: by aliases, defaults, unions
and promotions in Avro, and by field numbers in Protobuf. Unlike such a reader, the table keeps the
fields that only older versions have, and every name that a field has had.

All versions are walked together, one position in the schema at a time. The result is a
`ConversionStep` for each version, after which equal names mean the same thing. Widening numbers and
times is left to the module `merging`.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final, NamedTuple

import pyarrow as pa
from pyarrow import types

from partitions.clients.tools.tables.formats.steps import (
    SAME,
    AsField,
    AsList,
    Branches,
    ConversionStep,
    Fields,
    Fill,
    FinerUnit,
    Ignore,
    ItemsStep,
    KeepInteger,
    Retype,
    Symbols,
    chain,
)

VARINT: Final = "varint"
"""The `Shape.kind` of all Protobuf types that are encoded as varints: integers, booleans and enums.
They are one kind because a field can change between them from one schema version to the next."""
_NESTED: Final = ("record", "array", "map")
_PER_SECOND: Final = {"ms": 10**3, "us": 10**6, "ns": 10**9}
_PROMOTIONS: Final = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}


@dataclass(frozen=True, eq=False)
class Shape:
    """The structure of an Avro or Protobuf type, for matching it across schema versions.

    `kind` is Avro's name for the type, or Protobuf's wire encoding.
    """

    kind: str
    type: pa.DataType = field(default_factory=pa.null)
    """The Arrow type in which the decoder returns values of this Avro or Protobuf type."""
    names: tuple[str, ...] = ()
    """The full name and then the aliases of a named type, such as an Avro record or enum."""
    fields: tuple[VersionField, ...] = ()
    """The fields of an Avro record or a Protobuf message, or a union's branches other than null."""
    item: Shape | None = None
    symbols: tuple[str, ...] = ()
    default_symbol: str | None = None
    numbered_symbols: dict[int, str] = field(default_factory=dict)
    time_unit: str | None = None
    """The unit of a time of day, which Debezium writes as a plain integer."""

    @property
    def label(self) -> str:
        """Return the name that identifies this type among the branches of a union."""
        return self.names[0] if self.names else self.kind

    @cached_property
    def by_name(self) -> dict[str, VersionField]:
        return {each.name: each for each in self.fields}

    @cached_property
    def by_number(self) -> dict[int | None, VersionField]:
        return {each.number: each for each in self.fields}


@dataclass(frozen=True, eq=False)
class VersionField:
    """A field of an Avro record or a Protobuf message. Only Protobuf's fields have a number."""

    name: str
    shape: Shape
    aliases: tuple[str, ...] = ()
    number: int | None = None
    default: pa.Array | None = None
    """An array of one element. A reader uses it if a record lacks the field."""


class VersionPart(NamedTuple):
    """The type of one field, or of the whole value, in one version of a schema.

    `family` identifies the event type (Avro record or Protobuf message) that the version describes.
    Only versions of the same family are matched with each other. `is_written` tells whether any
    sampled record uses the version.
    """

    shape: Shape
    family: Hashable
    is_written: bool


def resolve(parts: Sequence[VersionPart]) -> list[ConversionStep]:
    """Given the type that one field (or the whole value) has in each of several schema versions,
    return for each version a conversion of its values to one common type.

    `parts` must first list the versions that were found in the topic's records, and then the
    others, both newest first.
    """
    if parts and not parts[0].is_written:
        parts = [each._replace(is_written=True) for each in parts]
    if any(each.is_written and each.shape.kind == "union" for each in parts):
        return _unions(parts)
    groups = defaultdict(list)
    for index, part in enumerate(parts):
        groups[part.shape.kind if part.shape.kind in (*_NESTED, "union") else "leaf"].append(index)
    steps: list[ConversionStep] = [Ignore()] * len(parts)
    for kind, indexes in groups.items():
        if (some := [parts[index] for index in indexes])[0].is_written:
            way = _records if kind == "record" else _leaves if kind == "leaf" else _collections
            for index, step in zip(indexes, way(some), strict=True):
                steps[index] = step
    return steps


def connected(groups: Iterable[Iterable[Hashable]]) -> dict[Hashable, int]:
    """Find connected components: return a map that gives two members the same number exactly if
    they are in one of the `groups` together, or are linked by a chain of overlapping groups."""
    sets: dict[Hashable, set[Hashable]] = {}
    for group in groups:
        members = {other for each in group for other in sets.get(each, [each])}
        sets.update(dict.fromkeys(members, members))
    return {each: id(members) for each, members in sets.items()}


# --- records


def _records(parts: Sequence[VersionPart]) -> list[ConversionStep]:
    families = defaultdict(list)
    for index, part in enumerate(parts):
        families[part.family].append(index)
    sources: dict[str, dict[int, VersionField]] = defaultdict(dict)
    readers: dict[tuple[str, int], tuple[int, VersionField]] = {}
    for indexes in families.values():
        for name, fields in _Versions([parts[index] for index in indexes]).columns().items():
            found = {n: each for n, each in zip(indexes, fields, strict=True) if each}
            sources[name] |= found
            readers |= {(name, n): next(iter(found.items())) for n in indexes}
    steps = [Fields({}, {}) for _ in parts]
    for name, found in sources.items():
        indexes = sorted(found)
        inner = _fields([(parts[n], found[n], readers[name, n][1]) for n in indexes])
        for index, step in zip(indexes, inner, strict=True):
            steps[index].sources[name] = found[index].name, step
    for (name, index), (newest, reader) in readers.items():
        # Only the version that reads all others has a say about fields that they lack.
        is_reader = newest == families[parts[index].family][0] and parts[newest].is_written
        is_lacking = is_reader and name not in steps[index].sources
        if is_lacking and reader.default is not None and not reader.default.null_count:
            steps[index].defaults[name] = steps[newest].sources[name][1].apply(reader.default)
    return [_in_order(step, part.shape) for step, part in zip(steps, parts, strict=True)]


def _in_order(step: Fields, record: Shape) -> ConversionStep:
    """Return the struct conversion `step` with its output fields reordered: first those that
    `record`, a record type of one schema version, declares, in that order, and then those that only
    other versions have."""
    own = {name: step.sources[name] for name in record.by_name if name in step.sources}
    return replace(step, sources=own | step.sources)


def _fields(
    sources: Sequence[tuple[VersionPart, VersionField, VersionField]],
) -> list[ConversionStep]:
    """Return, for each schema version, the conversion of one of its fields to the type of the table
    column that all versions share.

    Each item of `sources` has a version, that version's field, and the matching field of the newest
    version, which plays the part of the reader's schema.
    """
    parts, before = [], []
    for part, own, reader in sources:
        shape, step = own.shape, SAME
        if own.number is not None:
            if reader.shape.kind == "array" and shape.kind not in ("array", "map"):
                shape, step = Shape("array", item=shape), AsList()
            elif (default := _when_absent(own, reader)) is not None:
                step = Fill(default)
        parts.append(part._replace(shape=shape))
        before.append(step)
    return list(map(chain, before, resolve(parts), strict=False))


def _when_absent(own: VersionField, reader: VersionField) -> pa.Scalar | None:
    """Return the value to use if a Protobuf message omits the field `own`. That is the default of
    `reader`, the same field in the newest schema version, if it fits the type, and otherwise the
    field's own default. Nested types give None."""
    if own.shape.kind in _NESTED:
        return None
    if own.shape.kind == reader.shape.kind:
        with suppress(pa.ArrowInvalid):
            return reader.default and reader.default.cast(own.shape.type)[0]
    return own.default and own.default[0]


class _Versions:
    """Works out which fields correspond to each other in the versions of one Avro record or
    Protobuf message.

    `parts` must first list the versions that sampled records use, and then the others, both newest
    first.
    """

    def __init__(self, parts: Sequence[VersionPart]) -> None:
        self._parts = parts
        self._places = {each.shape: position for position, each in enumerate(parts)}
        self._lineages = _lineages(parts)
        self._written_lineages = _lineages([each for each in parts if each.is_written])

    def columns(self) -> dict[str, list[VersionField | None]]:
        """Return the table's columns, one for each name that a field has had in any schema version.
        Each name maps to a list with, for every version, the field that supplies the column's
        values, or None if it has no such field."""
        named: dict[str, tuple[VersionPart, VersionField]] = {}
        for part in self._parts:
            for each in part.shape.fields:
                name = each.name
                while name in named and named[name][1].number != each.number:
                    name += "_"  # A newer field of Protobuf has taken its name.
                if part.is_written or name == each.name:
                    named.setdefault(name, (part, each))
        return {
            name: [self._source(reader, each, part) for part in self._parts]
            for name, (reader, each) in named.items()
        }

    def _source(
        self, reader: VersionPart, wanted: VersionField, part: VersionPart
    ) -> VersionField | None:
        writer = part.shape
        if wanted.number is not None:
            own = writer.by_number.get(wanted.number)
            is_same = own and (own.name == wanted.name or _encoding(own) == _encoding(wanted))
            return own if is_same else None
        if own := writer.by_name.get(wanted.name):
            return own
        is_written = reader.is_written and part.is_written
        lineages = self._written_lineages if is_written else self._lineages
        if (lineage := lineages.get(wanted.name)) is None:
            return None
        others = {k: x for k, x in writer.by_name.items() if k not in reader.shape.by_name}
        related = [each for name, each in others.items() if lineages.get(name) == lineage]
        if reader.is_written and self._places[part.shape] < self._places[reader.shape]:
            # Aliases point back in time. In a newer version, a new field may have such a name.
            renamed = [each for each in related if wanted.name in each.aliases]
            related = renamed or [each for each in related if each.aliases] or related
            return related[0] if len(related) == 1 else None
        for alias in wanted.aliases:
            if alias in others:
                return others[alias]
        if reader is self._parts[0] and wanted.default is not None:
            return None
        # Avro has no answer here. The field may have a newer name, or was renamed twice.
        return related[0] if len(related) == 1 else None


def _lineages(parts: Sequence[VersionPart]) -> dict[Hashable, int]:
    """Assign a number to each field name in several versions of an Avro record, so that names which
    are linked by aliases, and so mean the same field, share a number."""
    return connected((x.name, *x.aliases) for part in parts for x in part.shape.fields if x.aliases)


def _encoding(one: VersionField) -> str:
    shape = one.shape
    return shape.item.kind if shape.item and shape.kind == "array" else shape.kind


def _collections(parts: Sequence[VersionPart]) -> list[ConversionStep]:
    items = [each._replace(shape=each.shape.item or each.shape) for each in parts]
    return [SAME if step == SAME else ItemsStep(step) for step in resolve(items)]


# --- unions


def _unions(parts: Sequence[VersionPart]) -> list[ConversionStep]:
    """Return, for each schema version in `parts`, a conversion of its values to one common Avro
    union.

    That union has the branches of the newest version, plus those branches of older versions that
    none of the newer branches can read.
    """
    targets: dict[str, VersionPart] = {}
    members: dict[str, list[tuple[int, Shape]]] = defaultdict(list)
    for index, part in enumerate(parts):
        newer = {label: x.shape for label, x in targets.items() if x.family == part.family}
        for branch in _branches(part.shape):
            label = _reading_branch(branch, newer) or branch.label
            if part.is_written or label in targets:
                targets.setdefault(label, part._replace(shape=branch))
                members[label].append((index, branch))
    sources: list[dict[str, list[tuple[str, ConversionStep]]]] = [{} for _ in parts]
    for label, some in members.items():
        inner = resolve([parts[index]._replace(shape=branch) for index, branch in some])
        for (index, branch), step in zip(some, inner, strict=True):
            sources[index].setdefault(label, []).append((branch.label, step))
    is_single = len(targets) == 1 and parts[0].shape.kind != "union"
    steps: list[ConversionStep] = []
    for part, own in zip(parts, sources, strict=True):
        if part.shape.kind == "union":
            steps.append(Branches({label: tuple(some) for label, some in own.items()}, is_single))
        elif own:
            [(label, [(_, step)])] = own.items()
            steps.append(step if is_single else chain(step, AsField(label)))
        else:
            steps.append(SAME if part.is_written else Ignore())
    return steps


def _branches(shape: Shape) -> list[Shape]:
    if shape.kind == "union":
        return [each.shape for each in shape.fields]
    return [] if shape.kind == "null" else [shape]


def _reading_branch(own: Shape, newer: Mapping[str, Shape]) -> str | None:
    """Return the name of the branch of an Avro union that can read values written with the type
    `own`, or None. `newer` has the union's branches by name.

    Avro prefers the same name, then an alias or another namespace, and then a promotion.
    """
    if own.label in newer:
        return own.label
    if not own.names:
        promotions = _PROMOTIONS.get(own.kind, ())
        return next((label for label, x in newer.items() if x.kind in promotions), None)
    similar = [each for each in newer.values() if each.kind == own.kind]
    found = [x for x in similar if own.label in x.names]
    found += [x for x in similar if short_name(own.label) in map(short_name, x.names)]
    return found[0].label if found else None


def short_name(name: str) -> str:
    """Return an Avro name without its namespace."""
    return name.rpartition(".")[2]


# --- other types


def _leaves(parts: Sequence[VersionPart]) -> list[ConversionStep]:
    readers = {each.family: each.shape for each in reversed(parts)}
    units = {each.shape.time_unit for each in parts if each.is_written and each.shape.time_unit}
    steps: list[ConversionStep] = []
    for part in parts:
        reader = readers[part.family]
        unit = part.shape.time_unit
        if len(units) < 2 or unit not in units or not reader.time_unit:
            steps.append(_leaf(part.shape, reader))
        elif types.is_time(reader.type):
            steps.append(Retype(pa.time32(unit) if unit == "ms" else pa.time64(unit)))
        else:
            steps.append(FinerUnit(max(_PER_SECOND[each] for each in units) // _PER_SECOND[unit]))
    return steps


def _leaf(own: Shape, reader: Shape) -> ConversionStep:
    is_promoted = reader.kind in (own.kind, *_PROMOTIONS.get(own.kind, ()))
    if not is_promoted:
        return Symbols(own.numbered_symbols) if own.numbered_symbols else SAME
    if reader.numbered_symbols:
        return Symbols(own.numbered_symbols | reader.numbered_symbols)
    if reader.default_symbol and (unknown := set(own.symbols) - set(reader.symbols)):
        return Symbols(dict.fromkeys(unknown, reader.default_symbol))
    if own.type == pa.binary() and reader.type == pa.string() and own.kind == "bytes":
        return Retype(reader.type)
    both = own.type, reader.type
    if all(map(types.is_integer, both)):
        return SAME if _holds(reader.type, own.type) else KeepInteger()
    # An integer can become a boolean of Protobuf or a time of Avro, and back.
    is_other = any(types.is_boolean(each) or types.is_temporal(each) for each in both)
    return Retype(reader.type) if is_other and any(map(types.is_integer, both)) else SAME


def _holds(one: pa.DataType, other: pa.DataType) -> bool:
    """Return whether the integer type `one` holds every value of the integer type `other`."""
    is_wider = one.bit_width > other.bit_width
    keeps_sign = types.is_signed_integer(one) or types.is_unsigned_integer(other)
    return bool(one == other or (is_wider and keeps_sign))
