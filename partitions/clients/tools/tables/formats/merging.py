"""Merges Arrow types into one that holds the values of all. Fields are matched by name."""

from collections import Counter
from collections.abc import Callable, Iterable

import pyarrow as pa
from pyarrow import types

from partitions.clients.tools.tables.formats import numbers, times
from partitions.clients.tools.tables.formats.arrow_types import (
    FIELDS_MAX,
    JSON_TEXT,
    LISTS_MAX,
    MIXED,
    TypeTag,
    bare,
    fields_of,
    folded,
    item_of,
    tagged,
    with_item,
)
from partitions.clients.tools.tables.formats.selection import Selection, is_selected, within


def merged(one: pa.DataType, other: pa.DataType) -> pa.DataType:
    """Return an Arrow type that holds the values of both types; JSON if nothing else does."""
    if one == other or types.is_null(other):
        return one
    if types.is_null(one):
        return other
    if types.is_struct(one) and types.is_struct(other):
        fields = fields_of(one)
        for field in other:
            fields[field.name] = merged(fields.get(field.name, pa.null()), field.type)
        return pa.struct(fields) if len(fields) <= FIELDS_MAX else JSON_TEXT
    if types.is_list(one) and types.is_list(other):
        return pa.list_(merged(one.value_type, other.value_type))
    if types.is_map(one) and types.is_map(other):
        return pa.map_(merged(one.key_type, other.key_type), merged(one.item_type, other.item_type))
    return _merged_leaves(one, other)


def _merged_leaves(one: pa.DataType, other: pa.DataType) -> pa.DataType:
    def are(*kinds: Callable[[pa.DataType], bool]) -> bool:
        return all(any(is_kind(each) for is_kind in kinds) for each in (one, other))

    if are(numbers.is_number):
        return numbers.merged(one, other)
    if are(times.has_unit):
        return times.merged(one, other)
    if are(lambda each: bare(each) == pa.date32()):  # Connect's Date, or a date as text
        return times.since_epoch(pa.date32())
    if are(types.is_string, types.is_binary):
        return pa.binary()
    return JSON_TEXT if are(JSON_TEXT.equals, types.is_struct) else MIXED


def narrowed(kind: pa.DataType, declared: pa.DataType, selection: Selection) -> pa.DataType:
    """Return an inferred type with JSON in place of the objects that have too many names.

    Every row has room for every field, so nested maps would take memory by the square of their
    size. Only the names in `selection` count, and none that a schema has `declared`.
    """
    return _narrowed(kind, declared, selection, is_root=True)[0]


def _narrowed(
    kind: pa.DataType, declared: pa.DataType, selection: Selection, *, is_root: bool = False
) -> tuple[pa.DataType, int]:
    """Return the type, and the number of names that count in it."""
    if types.is_list(kind) or types.is_map(kind):
        inner = item_of(declared) if declared.id == kind.id else pa.null()
        item, count = _narrowed(item_of(kind), inner, None)
        return with_item(kind, item), count
    if not types.is_struct(kind):
        return kind, 0
    fields, known = fields_of(kind), fields_of(declared) if types.is_struct(declared) else {}
    counts = {}
    for name in fields:
        if is_selected(selection, name):
            inner = known.get(name, pa.null())
            fields[name], counts[name] = _narrowed(fields[name], inner, within(selection, name))
    own, nested = len(counts.keys() - known.keys()), sum(counts.values())
    if own + nested > FIELDS_MAX and not (is_root or known):
        return JSON_TEXT, 0
    for name in sorted(counts, key=counts.__getitem__, reverse=True):
        if nested > FIELDS_MAX:  # The table's columns stay, so the widest of them become JSON.
            fields[name] = _objects_as_json(fields[name])
            nested -= counts[name]
    return pa.struct(fields), own + nested


def _objects_as_json(kind: pa.DataType) -> pa.DataType:
    is_collection = types.is_list(kind) or types.is_map(kind)
    return with_item(kind, _objects_as_json(item_of(kind))) if is_collection else JSON_TEXT


def completed(declared: pa.DataType, found: pa.DataType) -> pa.DataType:
    """Return the Arrow type `declared`, completed from the Arrow type `found`: that supplies the
    struct fields which `declared` lacks, and replaces its null types."""
    if types.is_struct(declared) and types.is_struct(found):
        fields = fields_of(declared)
        for field in found:
            fields[field.name] = completed(fields.get(field.name, pa.null()), field.type)
        return pa.struct(fields)
    if declared.id == found.id and (types.is_list(found) or types.is_map(found)):
        return with_item(declared, completed(item_of(declared), item_of(found)))
    return found if types.is_null(declared) else declared


def extended(kind: pa.DataType, unwritten: pa.DataType) -> pa.DataType:
    """Return the Arrow type `kind`, extended by the fields that only `unwritten` has. That is the
    type of a registered schema version which no sampled record uses.

    A field is left out if its name differs from an existing one only in case, which SQL ignores.
    """
    if types.is_struct(kind) and types.is_struct(unwritten):
        fields, taken = fields_of(kind), set(map(folded, kind.names))
        for field in unwritten:
            if field.name in fields:
                fields[field.name] = extended(fields[field.name], field.type)
            elif folded(field.name) not in taken:
                fields[field.name] = field.type
                taken.add(folded(field.name))
        return pa.struct(fields)
    if kind.id == unwritten.id and (types.is_list(kind) or types.is_map(kind)):
        return with_item(kind, extended(item_of(kind), item_of(unwritten)))
    return unwritten if types.is_null(kind) else kind


def alike(names: Iterable[str]) -> list[str]:
    """Return the names that differ from another of the names only in case."""
    listed = list(names)
    counts = Counter(map(folded, listed))
    return [name for name in listed if counts[folded(name)] > 1]


def usable(
    kind: pa.DataType,
    selection: Selection,
    *,
    for_sql: bool,
    is_nested: bool = True,
    lists: int = 0,
) -> pa.DataType:
    """Return the Arrow type `kind` with JSON in place of each part that Parquet or DuckDB cannot
    represent.

    Parquet has no struct without fields. In DuckDB, a nested struct's field names must not be
    empty, and must differ in more than case. That matters only for the fields in `selection`, which
    a query uses. `lists` counts the lists and maps around `kind`.
    """
    if types.is_list(kind) or types.is_map(kind):
        if for_sql and lists >= LISTS_MAX:
            return tagged(JSON_TEXT, TypeTag.DEEP)
        return with_item(kind, usable(item_of(kind), None, for_sql=for_sql, lists=lists + 1))
    if not types.is_struct(kind):
        return kind
    if not kind.num_fields:
        return tagged(JSON_TEXT, TypeTag.EMPTY)
    used = {name: within(selection, name) for name in kind.names if is_selected(selection, name)}
    if for_sql and is_nested and (names := alike(used)):
        return tagged(JSON_TEXT, TypeTag.ALIKE, ", ".join(names))
    if for_sql and is_nested and "" in used:
        return JSON_TEXT
    return pa.struct(
        {x.name: usable(x.type, used.get(x.name), for_sql=for_sql, lists=lists) for x in kind}
    )
