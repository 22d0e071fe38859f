"""Where the columns of a topic can make a query's answer misleading."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import pyarrow as pa

from cli.errors import Invalid
from cli.tables.formats.arrow_types import Mark, Path, detail_of, folded, leaves, mark_of
from cli.tables.formats.merging import alike
from cli.tables.formats.selection import Selection, is_selected, selected
from cli.tables.table import OF_ERRORS, TopicTable
from cli.tables.usage import Usage

_NAMES_MAX: Final = 20


def warnings(table: TopicTable, usage: Usage) -> Iterator[str]:
    """A sentence for each kind of column that the query uses, and that needs care."""
    topic = table.topic
    if mixed := _marked(table, usage.selection, Mark.MIXED):
        yield (
            f"values of several types make JSON of {_listed(mixed)} in {topic}, so text has quotes "
            f"there; ({next(iter(mixed))}->>'$') gives it without"
        )
    for name, kind in _marked(table, usage.selection, Mark.ALIKE).items():
        yield (
            f"the fields {detail_of(kind)} of {name} in {topic} differ only in case, so {name} is "
            f"JSON; ({name}->>'NAME') gives one of them as text"
        )
    columns = table.column_names
    twins = alike(columns)
    used = {folded(each) for each in twins if is_selected(usage.selection, columns[each])}
    if twins := [each for each in twins if folded(each) in used]:
        yield (
            f"the fields {', '.join(twins)} of {topic} differ only in case, so their columns are "
            + ", ".join(columns[each] for each in twins)
        )
    yield from filter(
        None, (table.lost_digits(usage.selection), table.hidden_fields(usage.selection))
    )


def require_numbers(table: TopicTable, usage: Usage) -> None:
    """Raises Invalid if the query may compare numbers that SQL has only as JSON, by their text."""
    if wide := _marked(table, usage.computed, Mark.NUMBER):
        raise Invalid(
            f"no type of SQL holds all numbers of {_listed(wide)} in {table.topic} exactly, so "
            "they are JSON, which would be compared as text",
            f"select them as they are, or round them by a cast such as {next(iter(wide))}::double",
        )


def computes_with_unknown_types(table: TopicTable, usage: Usage) -> bool:
    """Whether the query computes with a field that is only null or `{}` in the sample.

    No later record would show that: DuckDB may not read a column of the type NULL at all, and
    JSON holds anything.
    """
    found = leaves(selected(table.outline, usage.computed))
    return any(pa.types.is_null(kind) or mark_of(kind) is Mark.EMPTY for _, kind in found)


def lacks_names(tables: Iterable[TopicTable], usage: Usage) -> bool:
    """Whether the query has a name that none of the tables knows."""
    outlines = [pa.struct(OF_ERRORS), *(each.outline for each in tables)]
    return not all(
        any(_has(outline, path) for outline in outlines for path in meanings)
        for meanings in usage.references
    )


def _has(kind: pa.DataType, path: Path) -> bool:
    if not path or not pa.types.is_struct(kind):
        return True
    return any(folded(x.name) == folded(path[0]) and _has(x.type, path[1:]) for x in kind)


def _marked(table: TopicTable, selection: Selection, mark: Mark) -> dict[str, pa.DataType]:
    found = leaves(selected(table.outline, selection))
    return {".".join(path): kind for path, kind in found if mark_of(kind) is mark}


def _listed(fields: dict[str, pa.DataType]) -> str:
    names = list(fields)
    more = f" and {len(names) - _NAMES_MAX} more" if len(names) > _NAMES_MAX else ""
    return ", ".join(names[:_NAMES_MAX]) + more
