"""Detects the columns of a topic that could make the answer to an SQL query misleading."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import pyarrow as pa

from partitions.tools.errors import Invalid
from partitions.tools.tables.formats.arrow_types import (
    Path,
    TypeTag,
    detail_of,
    folded,
    item_of,
    leaves,
    tag_of,
)
from partitions.tools.tables.formats.merging import alike
from partitions.tools.tables.formats.selection import Selection, is_selected, selected
from partitions.tools.tables.rewriting import identifier
from partitions.tools.tables.table import OF_ERRORS, TopicTable
from partitions.tools.tables.usage import ColumnUsage

_NAMES_MAX: Final = 20


def warnings(table: TopicTable, usage: ColumnUsage) -> Iterator[str]:
    """Yield warnings about the columns of `table` that an SQL query uses and that may surprise the
    user, such as one that is JSON because its values have several types."""
    topic = table.topic
    if mixed := _tagged(table, usage.selection, TypeTag.MIXED):
        text = _as_text(table.outline, next(iter(mixed)), "$")
        yield (
            f"values of several types make JSON of {_listed(mixed)} in {topic}, so text has quotes "
            f"there; {text} gives it without"
        )
    for path, kind in _tagged(table, usage.selection, TypeTag.ALIKE).items():
        name, text = ".".join(path), _as_text(table.outline, path, "NAME")
        yield (
            f"the fields {detail_of(kind)} of {name} in {topic} differ only in case, so {name} is "
            f"JSON; {text} gives one of them as text"
        )
    columns = table.column_names
    duplicates = alike(columns)
    used = {folded(each) for each in duplicates if is_selected(usage.selection, columns[each])}
    if duplicates := [each for each in duplicates if folded(each) in used]:
        yield (
            f"the fields {', '.join(duplicates)} of {topic} differ only in case, "
            "so their columns are " + ", ".join(columns[each] for each in duplicates)
        )
    yield from table.cautions(usage.selection)


def require_numbers(table: TopicTable, usage: ColumnUsage) -> None:
    """Raise Invalid if an SQL query computes with a numeric field that is stored as JSON text,
    because no SQL type holds all its numbers exactly. DuckDB would compare them as text."""
    if wide := _tagged(table, usage.computed, TypeTag.NUMBER):
        cast = _as_double(table.outline, next(iter(wide)))
        raise Invalid(
            f"no type of SQL holds all numbers of {_listed(wide)} in {table.topic} exactly, so "
            "they are JSON, which would be compared as text",
            f"select them as they are, or round them by a cast such as {cast}",
        )


def computes_with_unknown_types(table: TopicTable, usage: ColumnUsage) -> bool:
    """Return whether an SQL query computes with a field whose type is unknown, because it was only
    null or `{}` in the sampled records.

    Reading the remaining records would raise no error that reveals the wrong type: DuckDB may skip
    a column of the type NULL, and a JSON column accepts any value.
    """
    found = leaves(selected(table.outline, usage.computed))
    return any(pa.types.is_null(kind) or tag_of(kind) is TypeTag.EMPTY for _, kind in found)


def lacks_names(tables: Iterable[TopicTable], usage: ColumnUsage) -> bool:
    """Return whether the query refers to a column or field that none of the tables has."""
    outlines = [pa.struct(OF_ERRORS), *(each.outline for each in tables)]
    return not all(
        any(_has(outline, path) for outline in outlines for path in meanings)
        for meanings in usage.references
    )


def names_errors(usage: ColumnUsage) -> bool:
    """Return whether an SQL query refers to `_error`, `_raw_key` or `_raw_value`. A table only has
    these columns with the option `--errors keep`."""
    paths = (path for meanings in usage.references for path in meanings)
    return any(folded(path[0]) in OF_ERRORS for path in paths if path)


def _as_text(kind: pa.DataType, path: Path, key: str, value: str = "") -> str:
    """Build the SQL expression that extracts the member `key`, as text, from the JSON field at
    `path`. A warning suggests this expression to the user.

    If the path leads through a list or map, the expression gives a list of texts.
    """
    if pa.types.is_struct(kind):
        field = f"{value}.{identifier(path[0])}" if value else identifier(path[0])
        return _as_text(kind[path[0]].type, path[1:], key, field)
    if pa.types.is_list(kind) or pa.types.is_map(kind):
        items = f"map_values({value})" if pa.types.is_map(kind) else value
        return f"list_transform({items}, lambda x: {_as_text(item_of(kind), path, key, 'x')})"
    return f"({value}->>'{key}')"


def _as_double(kind: pa.DataType, path: Path) -> str:
    """Return the SQL that casts the field at `path` to double, to suggest in an error message.

    If the field is inside a list or map, that is cast as a whole, since a query that computes with
    its uncast items would be rejected.
    """
    names = []
    while pa.types.is_struct(kind):
        names.append(identifier(path[0]))
        kind, path = kind[path[0]].type, path[1:]
    return f"{'.'.join(names)}::{_type_with_double(kind, path)}"


def _type_with_double(kind: pa.DataType, path: Path) -> str:
    if pa.types.is_struct(kind):
        return f"struct({identifier(path[0])} {_type_with_double(kind[path[0]].type, path[1:])})"
    if pa.types.is_list(kind) or pa.types.is_map(kind):
        item = _type_with_double(item_of(kind), path)
        return f"map(text, {item})" if pa.types.is_map(kind) else f"{item}[]"
    return "double"


def _has(kind: pa.DataType, path: Path) -> bool:
    if not path or not pa.types.is_struct(kind):
        return True
    return any(folded(x.name) == folded(path[0]) and _has(x.type, path[1:]) for x in kind)


def _tagged(table: TopicTable, selection: Selection, tag: TypeTag) -> dict[Path, pa.DataType]:
    found = leaves(selected(table.outline, selection))
    return {path: kind for path, kind in found if tag_of(kind) is tag}


def _listed(fields: dict[Path, pa.DataType]) -> str:
    names = [".".join(path) for path in fields]
    more = f" and {len(names) - _NAMES_MAX} more" if len(names) > _NAMES_MAX else ""
    return ", ".join(names[:_NAMES_MAX]) + more
