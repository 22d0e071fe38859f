"""Finds the tables and columns that an SQL query uses, from DuckDB's syntax tree.

In doubt, a query counts as using every column.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

import pyarrow as pa
from duckdb import DuckDBPyConnection

from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables.formats.arrow_types import (
    Path,
    TypeTag,
    folded,
    leaves,
    literal,
    tag_of,
)
from partitions.clients.tools.tables.formats.selection import Selection, selected, selection_of

Node = dict[str, Any]
_EVERYTHING: Final[Path] = ()
_TABLES: Final = ("BASE_TABLE", "SUBQUERY", "JOIN")


@dataclass(frozen=True)
class ColumnUsage:
    """The tables and columns that an SQL query uses. Columns are not attributed to tables: a column
    name counts as used in every table of the query."""

    tables: set[str]
    qualified: dict[str, str] = field(default_factory=dict)
    """Maps each dotted table name that the query has without quotes, such as `a.b`, to its last
    part, `b`. SQL reads it as the table `b` in a schema `a`, although the user may mean a topic
    named `a.b`."""
    selection: Selection = None
    computed: Selection = None
    """The fields that the query uses in expressions, such as comparisons or sums. Fields that it
    only casts, or outputs unchanged, are not included."""
    paths: list[Path] = field(default_factory=list)
    """Every field that a name in the query may mean: `a.b` may be a field of the column `a`, or a
    column of the table `a`."""
    unqualified: list[Path] = field(default_factory=list)
    """The names that do not say which table they mean. If a table lacks such a field, DuckDB may
    take the name for an alias or an outer query's column, without an error."""

    def absent_from(self, outline: pa.StructType) -> list[Path]:
        """Return the unqualified names for which a table with these columns has no field."""
        return [path for path in self.unqualified if _type_at(outline, path) is None]

    def needs_unknown_type(self, outline: pa.StructType) -> bool:
        """Return whether the query needs the type of a field that was only null or `{}`.

        Reading the remaining records may raise no error that reveals the wrong type: DuckDB may
        skip a column of the type NULL, and a JSON column accepts any value.
        """
        kinds = [kind for _, kind in leaves(selected(outline, self.computed))]
        kinds += [kind for path in self.paths if (kind := _type_at(outline, path)) is not None]
        return any(pa.types.is_null(each) or tag_of(each) is TypeTag.EMPTY for each in kinds)


def _type_at(kind: pa.DataType, path: Path) -> pa.DataType | None:
    """Return the type at which `path` ends or leaves the structs; None if one lacks its field."""
    if not path or not pa.types.is_struct(kind):
        return kind
    found = (_type_at(x.type, path[1:]) for x in kind if folded(x.name) == folded(path[0]))
    return next(found, None)


def usage_of(database: DuckDBPyConnection, text: str) -> ColumnUsage:
    """Return the tables and columns that a query uses. Raises Invalid for SHOW TABLES and the
    like."""
    serializing = (
        f"select json_serialize_sql({literal(text)}, skip_null := true, skip_empty := true)"
    )
    nodes: list[Node] = []

    def collect(node: Node) -> Node:
        nodes.append(node)
        return node

    [(serialized,)] = database.sql(serializing).fetchall()
    tree = json.loads(serialized, object_hook=collect)
    # A PIVOT has no tree, and another release of DuckDB may give it other keys.
    with suppress(LookupError):
        return _Tree(tree["statements"][0]["node"], nodes).usage()
    words = re.findall(r"[\w.-]+", text)
    return ColumnUsage(set(words), unqualified=[(each,) for each in words])


class _Tree:
    def __init__(self, root: Node, nodes: list[Node]) -> None:
        self._root, self._nodes = root, nodes
        self._tables = self._all("BASE_TABLE")
        names = [each["table_name"] for each in self._tables]
        names += [x["alias"] for x in self._all(*_TABLES) if "alias" in x and "class" not in x]
        self._table_names = Counter(map(folded, names))
        self._orders = [x["expression"] for x in nodes if "null_order" in x and "expression" in x]
        by_all = {id(each) for each in self._orders if _is_order_by_all(each)}
        self._stars = [each for each in self._all("STAR") if id(each) not in by_all]

    def _all(self, *kinds: str) -> list[Node]:
        return [each for each in self._nodes if each.get("type") in kinds]

    def usage(self) -> ColumnUsage:
        if any("query" not in each for each in self._all("SHOW_REF")):
            raise Invalid(
                "tables cannot be listed in SQL: each topic is a table, "
                "and `quorate topic list` shows them"
            )
        named = [(node, path, self._meanings(path)) for node, path in self._names()]
        paths = [each for _, _, meanings in named for each in meanings]
        passed = self._passed_on({folded(path[0]) for _, path, _ in named})
        computed = [each for node, _, some in named if id(node) not in passed for each in some]
        unnamed = [_EVERYTHING] if self._uses_unnamed_columns() else []
        qualified = (each["qualified_name"]["path"] for each in self._tables)
        return ColumnUsage(
            {each["table_name"] for each in self._tables},
            {".".join(parts): parts[-1] for parts in qualified if len(parts) > 1},
            None if self._stars else selection_of(paths + unnamed),
            selection_of(computed + unnamed),
            paths,
            [some[-1] or path for _, path, some in named if not self._is_qualified(path)],
        )

    def _names(self) -> Iterator[tuple[Node, Path]]:
        for node in self._nodes:
            found = [node["column_names"]] if node.get("type") == "COLUMN_REF" else []
            found += [[name] for name in node.get("using_columns", ())]
            if "function_name" in node:  # In `city.upper()`, the column looks like a schema.
                found.append(node.get("qualified_name", {}).get("path", [])[:-1])
            yield from ((node, tuple(names)) for names in found if names)

    def _meanings(self, path: Path) -> list[Path]:
        """Return the field paths that the dotted name `path` in an SQL query may refer to.

        `a.b` is either a field of the column `a`, or a column of the table `a`. A table's name
        alone means a whole row, which gives an empty path.
        """
        ends = (n for n, name in enumerate(path, 1) if folded(name) in self._table_names)
        return [path, *(path[end:] for end in ends)]

    def _is_qualified(self, path: Path) -> bool:
        return len(path) > 1 and self._table_names[folded(path[0])] == 1

    def _uses_unnamed_columns(self) -> bool:
        """Return whether the query may compute with columns without naming them, for example
        through a positional reference, a NATURAL JOIN or a PIVOT."""
        return (
            bool(self._all("POSITIONAL_REFERENCE", "PIVOT"))
            or any(each.get("ref_type") == "NATURAL" for each in self._all("JOIN"))
            or any(each["show_type"] != "DESCRIBE" for each in self._all("SHOW_REF"))
            or any("column_name_alias" in each for each in self._tables)
            or any(x.get("function_name") in ("query", "query_table") for x in self._nodes)
            or (bool(self._stars) and self._hides_names_of_stars())
        )

    def _hides_names_of_stars(self) -> bool:
        items = {id(x) for node in self._nodes for x in node.get("select_list", ())}
        return (
            any(id(each) not in items or each.get("rename_list") for each in self._stars)
            or any(each["class"] in ("CONSTANT", "STAR") for each in self._orders)
            or any("column_name_alias" in each or "aliases" in each for each in self._nodes)
            or bool(self._all("SET_OPERATION_NODE"))
        )

    def _passed_on(self, names: set[str]) -> set[int]:
        """Return the Python `id` of each node in the query's syntax tree whose value is not
        computed with: the operands of casts, and plain columns in the SELECT list that are not
        sorted by."""
        passed = {id(each["child"]) for each in self._all("OPERATOR_CAST")}
        if any(each["class"] == "STAR" for each in self._orders):
            return passed
        positions = {x["literal"].get("text") for x in self._orders if x["class"] == "CONSTANT"}
        for position, item in enumerate(self._root.get("select_list", ()), 1):
            is_sorted = str(position) in positions or folded(item.get("alias", "")) in names
            if item["class"] == "COLUMN_REF" and not is_sorted:
                passed.add(id(item))
        return passed


def _is_order_by_all(order: Node) -> bool:
    """Return whether an ORDER BY expression is ALL.

    DuckDB represents that like `columns(*)`, but without a position in the query's text.
    """
    return order["class"] == "STAR" and not order.get("query_location_length")
