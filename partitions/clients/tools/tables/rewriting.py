"""Rewrites the nested values of a DuckDB result, so that an output format can hold them exactly."""

from collections.abc import Callable
from typing import Any

from duckdb import DuckDBPyRelation as Relation
from duckdb import SQLExpression

from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables.formats.arrow_types import identifier

Change = Callable[[str, Any, str], str]
"""A function that rewrites one scalar value of a query's result. It takes the value's SQL
expression, its DuckDB type and its column's name, and returns the SQL expression to output
instead."""


def rewritten(result: Relation, change: Change) -> Relation:
    """Return a DuckDB result with the same columns, in which `change` has rewritten every scalar
    value, including those nested in lists, maps and structs."""
    columns = []
    for number, (name, kind) in enumerate(zip(result.columns, result.types, strict=True), 1):
        value = _Column(name, change).rewritten(f"#{number}", kind, 0)
        columns.append(SQLExpression(value).alias(name))
    return result.project(*columns)


class _Column:
    def __init__(self, name: str, change: Change) -> None:
        self._name, self._change = name, change

    def rewritten(self, value: str, kind: Any, depth: int) -> str:
        """Return an SQL expression like `value`, of the DuckDB type `kind`, in which the callback
        `self._change` has rewritten every scalar, including those in lists, maps and structs. If no
        scalar is changed, `value` itself is returned."""
        item = f"quorate_item_{depth}"
        if kind.id in ("list", "array"):
            new = self.rewritten(item, kind.children[0][1], depth + 1)
            return value if new == item else f"list_transform({value}, lambda {item}: {new})"
        if kind.id == "map":
            parts = {f"{item}.{name}": inner for name, inner in kind.children}
            key, new = (self.rewritten(x, inner, depth + 1) for x, inner in parts.items())
            entries = f"list_transform(map_entries({value}), lambda {item}: {{k: {key}, v: {new}}})"
            return value if [key, new] == list(parts) else f"map_from_entries({entries})"
        if kind.id in ("struct", "tuple"):
            return self._struct(value, kind, depth)
        if kind.id != "union":
            return self._change(value, kind, self._name)
        if any(self.rewritten(item, inner, depth + 1) != item for _, inner in kind.children):
            raise Invalid(
                f"the union in {self._name} cannot be written exactly: select its members"
            )
        return value

    def _struct(self, value: str, kind: Any, depth: int) -> str:
        names = [name for name, _ in kind.children]
        old = [f"struct_extract_at({value}, {number})" for number in range(1, len(names) + 1)]
        new = [self.rewritten(x, y, depth) for x, (_, y) in zip(old, kind.children, strict=True)]
        if new == old:
            return value
        fields = (f"{identifier(k)} := {x}" if k else x for k, x in zip(names, new, strict=True))
        packed = f"{'struct_pack' if names[0] else 'row'}({', '.join(fields)})"
        return f"case when {value} is not null then {packed} end"
