"""Odd values for the fields of requests."""

from collections.abc import Iterator
from typing import Any

from partitions.protocol.wire.schema import WireField, WireSchema

BITS = {"int8": 8, "int16": 16, "int32": 32, "int64": 64}
ODD: dict[str, list[Any]] = {
    "string": ["", "..", "\0\u00fc" * 9, "n" * 300],
    "bytes": [b"", b"\xff" * 9],
    "records": [b"", b"\xff" * 70],
    "bool": [False, True],
    "uuid": [bytes(16), b"?" * 16],
}


def oddities(schema: WireSchema, name: str, version: int, body: Any) -> Iterator[tuple[str, Any]]:
    """Each field of a request in turn, and each odd value that it has while this is suspended."""
    for field in schema.fields(name, version):
        usual = getattr(body, field.name)
        for odd in odd_values(field, version, usual):
            setattr(body, field.name, odd)
            yield field.name, odd
        setattr(body, field.name, usual)
        if field.element in schema.structs and usual is not None:
            for element in usual if field.is_array else [usual]:
                yield from oddities(schema, field.element, version, element)


def odd_values(field: WireField, version: int, usual: Any) -> list[Any]:
    """What a field may hold, and hardly ever does."""
    odd = [None] if field.nullable_in(version) else []
    if field.is_array:
        return [*odd, [], [*(usual or ())] * 2]
    if field.type in BITS:
        half = 1 << BITS[field.type] - 1
        return [-half, -1, 0, 1, half - 1]
    return odd + ODD.get(field.type, [])
