"""Tolerates the harmless flaws that code generators and people put into JSON Schemas.

The meta-schemas forbid these flaws, but they do not affect which values are valid, and Confluent's
registry accepts them. The stored text keeps them.
"""

import copy
import re
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import unquote

from partitions.clients.registry.formats.json_nodes import KEYWORDS

_ANNOTATIONS: Final = (
    *("title", "description", "examples", "default", "deprecated", "readOnly", "writeOnly"),
    *("format", "contentEncoding", "contentMediaType", "$comment", "$schema", "$id", "id"),
)
_DEFINITIONS: Final = ("definitions", "$defs")
_BY_NAME: Final = (
    *_DEFINITIONS,
    "properties",
    "patternProperties",
    "dependencies",
    "dependentSchemas",
)
_INNER: Final = (
    *("items", "prefixItems", "additionalItems", "unevaluatedItems", "contains", "propertyNames"),
    *("additionalProperties", "unevaluatedProperties", "allOf", "anyOf", "oneOf", "not"),
    *("if", "then", "else"),
)
_OF_TYPE: Final = {kind: words.split() for kind, words in KEYWORDS.items() if kind != "if"}
_ANCHOR: Final = re.compile(r"#[A-Za-z][-\w.]*")


def _schemas(root: Any) -> Iterator[dict[str, Any]]:
    """Yield a JSON Schema and all its subschemas.

    The caller may modify each schema before the schemas inside it are visited.
    """
    waiting = [root]
    while waiting:
        one = waiting.pop()
        if isinstance(one, list):
            waiting += one
        elif isinstance(one, dict):
            yield one
            waiting += [one[word] for word in _INNER if word in one]
            for word in _BY_NAME:
                if isinstance(one.get(word), dict):
                    waiting += one[word].values()


def fix_ids(document: Any, *, is_modern: bool) -> None:
    """Remove or rewrite, in place, the `$id`s of a JSON Schema that would misdirect a `$ref`.

    An `$id` such as "#/properties/a" only states its own location, and must not become the base of
    the `$ref`s below it. Since draft 2019-09 (`is_modern`), "#name" is spelled `$anchor`.
    """
    for one in _schemas(document):
        for word in ("$id", "id"):
            given = one.get(word, "")
            if not isinstance(given, str) or given.startswith("#/") or given == "#":
                del one[word]
            elif is_modern and word == "$id" and _ANCHOR.fullmatch(given):
                one.setdefault("$anchor", one.pop(word)[1:])


def without_harmless(document: Any) -> Any:
    """Return a copy of a JSON Schema without the parts that do not affect validation: annotations,
    unused definitions, and keywords that have no effect where they stand.

    Only this copy is validated against the meta-schema, so flaws in the removed parts are
    tolerated.
    """
    document = copy.deepcopy(document)
    named = {
        unquote(part).replace("~1", "/").replace("~0", "~")
        for one in _schemas(document)
        for part in str(one.get("$ref", "")).split("/")
    }
    for one in _schemas(document):
        for word in _DEFINITIONS:
            if isinstance(one.get(word), dict):
                one[word] = {
                    name: inner
                    for name, inner in one[word].items()
                    if name in named
                    or (isinstance(inner, dict) and inner.keys() & {"$id", "$anchor"})
                }
        for word in (*_ANNOTATIONS, *_meaningless(one)):
            one.pop(word, None)
    return document


def _meaningless(one: dict[str, Any]) -> Iterator[str]:
    """Yield the keywords that have no effect in a schema: empty lists, and those for other types.

    Empty entries of `dependencies` are removed in place.
    """
    stated = one.get("type", [])
    kinds = ["number" if each == "integer" else each for each in _listed(stated)]
    for kind, words in _OF_TYPE.items():
        if kinds and kind not in kinds:
            yield from words
    yield from (
        word for word in ("required", "allOf", "items", "prefixItems") if one.get(word) == []
    )
    if isinstance(one.get("dependencies"), dict):
        one["dependencies"] = {k: v for k, v in one["dependencies"].items() if v != []}


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
