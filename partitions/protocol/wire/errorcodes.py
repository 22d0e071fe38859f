"""Finds all error codes in a response.

The search is compiled once per API from its schema, so it takes only one step per struct: per
partition, never per record.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Any

from partitions.protocol.wire.schema import WireSchema, load_index, load_schema

_FIELDS = ("error_code", "partition_error_code")
"""Without `acknowledge_error_code` and `topic_config_error_code`: the rest of the request succeeds
despite them."""
Find = Callable[[Any], list[int]]


@cache
def error_finder(api_key: int) -> Find:
    """Return a function that lists every nonzero error code in a response of this API, in field
    order."""
    schema = load_schema(load_index()[api_key].name)
    lines = ["def find(body):", "    found = []"]
    lines += _lines(schema, schema.response, "body", 1)
    lines.append("    return found")
    scope: dict[str, Find] = {}
    exec(compile("\n".join(lines), f"<errors of {schema.name}>", "exec"), scope)
    return scope["find"]


def _lines(schema: WireSchema, struct: str, name: str, depth: int) -> Iterator[str]:
    """Yield source lines that collect the error codes of the struct in variable `name`,
    recursively."""
    indent = "    " * depth
    for field in schema.structs[struct]:
        location = f"{name}.{field.name}"
        if field.name in _FIELDS:
            yield f"{indent}if {location}:"
            yield f"{indent}    found.append({location})"
        elif field.element in schema.structs:
            inner = f"v{depth}"
            below = list(_lines(schema, field.element, inner, depth + 1))
            if below and field.is_array:
                yield f"{indent}for {inner} in {location} or ():"
                yield from below
            elif below:
                yield f"{indent}{inner} = {location}"
                yield f"{indent}if {inner} is not None:"
                yield from below
