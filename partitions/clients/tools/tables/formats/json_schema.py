"""Derives an Arrow type from a JSON Schema, with null wherever the values must decide the type.

A schema may permit more than that type holds: the union of a string and any object is text, until
an object occurs. `permits` tells such a value, which widens the column, from an invalid one.
"""

from functools import reduce
from typing import Final

import pyarrow as pa

from partitions.clients.registry.formats.json_nodes import ALTERNATIVES, JsonSchemaNode
from partitions.clients.tools.tables.formats.arrow_types import (
    DEPTH_MAX,
    DIGITS_MAX,
    JSON_TEXT,
    TypeTag,
    tagged,
)
from partitions.clients.tools.tables.formats.decoding import FieldCount
from partitions.clients.tools.tables.formats.json_types import ValuePath, Within, json_kind
from partitions.clients.tools.tables.formats.merging import completed, merged
from partitions.clients.tools.tables.formats.times import DATE_TIME, since_epoch

_PLAIN: Final = {
    "boolean": pa.bool_(),
    "integer": pa.int64(),
    "number": pa.float64(),
    "string": pa.string(),
}
_CONNECT: Final = "org.apache.kafka.connect.data."
_TIMES: Final = {
    "date-time": DATE_TIME,
    "date": pa.date32(),
    f"{_CONNECT}Timestamp": since_epoch(pa.timestamp("ms", "UTC")),
    f"{_CONNECT}Date": since_epoch(pa.date32()),
}


def declared_type(root: JsonSchemaNode) -> pa.DataType:
    """Return a JSON Schema's Arrow type. Constraints such as `required` and `minimum` are
    ignored."""
    return _type(root, (), FieldCount())


def _type(
    node: JsonSchemaNode, outer: tuple[JsonSchemaNode, ...], count: FieldCount
) -> pa.DataType:
    count.add()
    if node in outer or len(outer) >= 2 * DEPTH_MAX:
        return JSON_TEXT

    def inner(child: JsonSchemaNode) -> pa.DataType:
        return _type(child, (*outer, node), count)

    if node.kind in ("ref", "allOf"):
        return reduce(completed, map(inner, node.parts), pa.null())
    if node.kind in ("anyOf", "oneOf"):
        return reduce(merged, map(inner, node.parts), pa.null())
    if node.kind == "array":
        return pa.list_(inner(node.items) if node.items else pa.null())
    if node.kind != "object":
        return _scalar(node)
    if node.properties:
        return pa.struct({name: inner(child) for name, child in node.properties.items()})
    item = inner(node.additional) if node.additional and not node.patterns else pa.null()
    return item if pa.types.is_null(item) else pa.map_(pa.string(), item)


def _scalar(node: JsonSchemaNode) -> pa.DataType:
    if node.kind not in _PLAIN:
        return pa.null()
    name = node.get("format" if node.kind == "string" else "title", str) or ""
    scale = str((node.get("connect.parameters", dict) or {}).get("scale"))
    if name == f"{_CONNECT}Decimal" and scale.isdecimal() and int(scale) <= DIGITS_MAX:
        return tagged(pa.decimal128(DIGITS_MAX, int(scale)), TypeTag.BASE64)
    if name in _TIMES and (node.kind == "string") != name.startswith(_CONNECT):
        return _TIMES[name]
    return _PLAIN[node.kind]


def permits(root: JsonSchemaNode, path: ValuePath, kind: str) -> bool:
    """Return whether a valid record can have a value of this `json_kind` at `path`.

    Only types count, as in `declared_type`. A "string" is one that is no date or time.
    """
    known: dict[tuple[JsonSchemaNode, int], bool] = {}
    kinds = [*("array" if step is Within.LIST else "object" for step in path), kind]

    def visit(node: JsonSchemaNode | None, depth: int) -> bool:
        if node is None:
            return True
        if (node, depth) not in known:
            known[node, depth] = False  # A union that contains itself permits nothing more.
            known[node, depth] = judge(node, depth)
        return known[node, depth]

    def judge(node: JsonSchemaNode, depth: int) -> bool:
        if node.kind in ("ref", "allOf"):
            return all(visit(part, depth) for part in node.parts)
        if node.kind in ALTERNATIVES:
            return any(visit(part, depth) for part in node.parts)
        if depth < len(path) and node.kind == kinds[depth]:
            return any(visit(child, depth + 1) for child in _children(node, path[depth]))
        # Many schemas of objects omit `type`. One stray record must not cost them all columns.
        return (node is not root or node.kind != "object") and _permits_kind(node, kinds[depth])

    return visit(root, 0)


def _permits_kind(node: JsonSchemaNode, kind: str) -> bool:
    if node.kind in ("enum", "const"):
        values = [node.source["const"]] if node.kind == "const" else node.get("enum", list) or []
        return kind in map(json_kind, values)
    if node.kind in ("any", "nothing", "not", "if"):
        return node.kind != "nothing"
    if node.kind == kind == "string":
        return node.get("format", str) not in _TIMES
    # Without `type`, keywords such as `properties` say nothing about values of other types.
    return (
        node.kind == kind or (node.kind, kind) == ("number", "integer") or "type" not in node.source
    )


def _children(node: JsonSchemaNode, step: str | Within) -> list[JsonSchemaNode | None]:
    """Return the schemas that may apply to a member of an array or object. None permits all."""
    if step is Within.LIST:
        return [*node.parts, node.additional] if node.parts else [node.items]
    if isinstance(step, str) and step in node.properties:
        return [node.properties[step]]
    declared = node.properties.values() if step is Within.MAP else ()
    return [*declared, *node.patterns.values(), node.additional]
