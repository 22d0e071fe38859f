"""Derives an Arrow type from a JSON Schema, with null wherever the values must decide the type."""

from __future__ import annotations

from functools import reduce
from typing import Final

import pyarrow as pa

from partitions.registry.formats.json_nodes import JsonSchemaNode
from partitions.tools.tables.formats.arrow_types import (
    DEPTH_MAX,
    DIGITS_MAX,
    JSON_TEXT,
    TypeTag,
    tagged,
)
from partitions.tools.tables.formats.decoding import FieldCount
from partitions.tools.tables.formats.merging import completed, merged

_PLAIN: Final = {
    "boolean": pa.bool_(),
    "integer": pa.int64(),
    "number": pa.float64(),
    "string": pa.string(),
}
_CONNECT: Final = "org.apache.kafka.connect.data."
_TIMES: Final = {
    "date-time": pa.timestamp("us", "UTC"),
    "date": pa.date32(),
    f"{_CONNECT}Timestamp": pa.timestamp("ms", "UTC"),
    f"{_CONNECT}Date": pa.date32(),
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
