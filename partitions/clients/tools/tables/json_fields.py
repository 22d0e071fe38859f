"""Keeps the fields of a table that are JSON from giving silently wrong answers.

JSON text has quotes, so a comparison with it finds nothing, and numbers in it sort as text.
Whatever made a field JSON, its use gives a warning or is refused.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

import pyarrow as pa

from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables.formats.arrow_types import (
    Path,
    TypeTag,
    detail_of,
    identifier,
    is_json,
    item_of,
    leaves,
    listed,
    literal,
    tag_of,
)
from partitions.clients.tools.tables.formats.selection import Selection, selected, within

_CAUSES: Final = {
    TypeTag.MIXED: "values of several types",
    TypeTag.ALIKE: "the fields {detail} of {name}, which differ only in case,",
    TypeTag.EMPTY: "objects that are empty in the sample",
    TypeTag.DEEP: "deeply nested lists",
    TypeTag.NUMBER: "numbers that no type holds exactly",
    None: "recursive, free-form or very wide objects",
}


def warnings(
    topic: str, outline: pa.StructType, selection: Selection, *, for_sql: bool
) -> Iterator[str]:
    """Yield a warning for each cause that has made JSON of fields in `selection`."""
    by_cause = defaultdict(list)
    for path, kind in leaves(selected(outline, selection)):
        tag = tag_of(kind)
        if is_json(kind) and not (for_sql and tag is TypeTag.NUMBER):  # See `require_numbers`.
            cause = _CAUSES[tag].format(detail=tag and detail_of(kind), name=".".join(path))
            by_cause[cause].append(path)
    for cause, paths in by_cause.items():
        cure = "parse it before you compare or compute"
        if for_sql:
            text = _as_text(outline, paths[0], selection)
            cure = f"{text} gives it without, and ->>'NAME' gives any field of an object"
        yield f"{cause} make JSON of {listed(paths)} in {topic}, so text has quotes there; {cure}"


def require_numbers(topic: str, outline: pa.StructType, computed: Selection) -> None:
    """Raise Invalid if an SQL query computes with numbers that are JSON."""
    found = leaves(selected(outline, computed))
    if wide := [path for path, kind in found if tag_of(kind) is TypeTag.NUMBER]:
        cast = _as_double(outline, wide[0])
        raise Invalid(
            f"no type of SQL holds all numbers of {listed(wide)} in {topic} exactly, so "
            "they are JSON, which would be compared as text",
            f"select them as they are, or round them by a cast such as {cast}",
        )


def _as_text(kind: pa.DataType, path: Path, selection: Selection, value: str = "") -> str:
    """Return the SQL that gives the JSON at `path` as text, or the field in it that a query names.

    If the path leads through a list or map, the expression gives a list of texts.
    """
    if pa.types.is_struct(kind):
        field = f"{value}.{identifier(path[0])}" if value else identifier(path[0])
        return _as_text(kind[path[0]].type, path[1:], within(selection, path[0]), field)
    if pa.types.is_list(kind) or pa.types.is_map(kind):
        items = f"map_values({value})" if pa.types.is_map(kind) else value
        return f"list_transform({items}, lambda x: {_as_text(item_of(kind), path, None, 'x')})"
    name = "$"
    while selection:
        name, selection = [*selection.items()][-1]  # The query's own spellings come last.
        value += f"->{literal(name)}" if selection else ""
    return f"({value}->>{literal(name)})"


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
