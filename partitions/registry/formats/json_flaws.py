"""Flaws of JSON Schemas that change no verdict, as generators and people write them.

The meta-schemas forbid them, and Confluent's registry takes them. The stored text keeps them.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import unquote

from partitions.registry.formats.json_nodes import KEYWORDS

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
    """The root, and all schemas in it. Each may be changed before those in it are visited."""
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
    """An `$id` such as "#/properties/a" only says where it is, and must not become the base of
    the `$ref`s below it. Since 2019-09, "#name" is spelled `$anchor`."""
    for one in _schemas(document):
        for word in ("$id", "id"):
            given = one.get(word, "")
            if not isinstance(given, str) or given.startswith("#/") or given == "#":
                del one[word]
            elif is_modern and word == "$id" and _ANCHOR.fullmatch(given):
                one.setdefault("$anchor", one.pop(word)[1:])


def without_harmless(document: Any) -> Any:
    """A copy with only what can decide about a value."""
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
    """Keywords for other types than the stated ones, and demands for nothing."""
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
