"""Implements `ParsedSchema` for JSON Schema, drafts 4 to 2020-12. The default is draft 7."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from fractions import Fraction
from functools import cache
from typing import Any, Final, NamedTuple, Self
from urllib.parse import urldefrag, urljoin

import jsonschema
import jsonschema_specifications
from jsonschema.exceptions import UnknownType, ValidationError, best_match
from jsonschema.protocols import Validator
from referencing import Registry, Resource, Specification
from referencing import jsonschema as drafts
from referencing.exceptions import NoSuchResource, Unresolvable

from partitions.clients.registry.formats import json_flaws, json_text, limits
from partitions.clients.registry.formats.comparison import Break, Sides, compare
from partitions.clients.registry.formats.errors import InvalidData, InvalidSchema, brief
from partitions.clients.registry.formats.json_nodes import ALTERNATIVES, Builder, JsonSchemaNode
from partitions.clients.registry.formats.json_rules import JsonRules, matches
from partitions.clients.registry.formats.schema import DecodedValue, ParsedSchema, Warn


class _Draft(NamedTuple):
    validator: type[Validator]
    specification: Specification[Any]
    is_modern: bool = False


_DRAFTS: Final = {
    "draft-04": _Draft(jsonschema.Draft4Validator, drafts.DRAFT4),
    "draft-06": _Draft(jsonschema.Draft6Validator, drafts.DRAFT6),
    "draft-07": _Draft(jsonschema.Draft7Validator, drafts.DRAFT7),
    "2019-09": _Draft(jsonschema.Draft201909Validator, drafts.DRAFT201909, True),
    "2020-12": _Draft(jsonschema.Draft202012Validator, drafts.DRAFT202012, True),
}
# The libraries take for granted that all is valid, also what no meta-schema has covered.
_MALFORMED: Final = (AttributeError, TypeError, ValueError)
_INAPPLICABLE: Final = (Unresolvable, UnknownType, re.error, InvalidSchema, ArithmeticError)


class JsonSchema(ParsedSchema):
    schema_type = "JSON"

    def __init__(
        self, text: str, references: Mapping[str, str], stored: bool, budget: limits.Budget
    ) -> None:
        document = json_text.load(text)
        if not isinstance(document, dict | bool):
            raise InvalidSchema("A JSON Schema is an object, true or false.")
        self.canonical = json_text.exact(document)
        self.normalized = json_text.exact(document, sort_keys=True)
        self._rounded = [json_text.compact(document, sort_keys=each) for each in (False, True)]
        if self._rounded[0] == self.canonical:
            self._rounded = []
        draft = _draft_of(document)
        states_draft = isinstance(document, dict) and "$schema" in document
        if not stored:
            _check(json_flaws.without_harmless(document), draft, budget)
        try:
            root = _resource(document, draft)
            base = urldefrag(root.id() or "").url
            registry = _registry(base, root, references, draft)
            builder = Builder(draft.specification, draft.is_modern, budget)
            self.root = builder.build(document, registry.resolver(base))
        except _MALFORMED as error:
            raise InvalidSchema(f"The schema has a malformed part: {brief(error)}.") from None
        self._validator = _for_values(draft.validator)(document, registry=registry)
        self._compared_root = self.root
        if not states_draft and any("prefixItems" in one for one in (text, *references.values())):
            # pydantic writes tuples of draft 2020-12, and no $schema. Draft 7 permits anything
            # under that keyword, so a flaw there only keeps the tuples from being compared.
            builder = Builder(draft.specification, draft.is_modern, budget, reads_tuples=True)
            with suppress(InvalidSchema, RecursionError, *_MALFORMED):
                self._compared_root = builder.build(document, registry.resolver(base))

    def former_texts(self, *, normalized: bool) -> list[str]:
        return self._rounded[normalized : normalized + 1]

    def sorted_text(self) -> str:
        return self.normalized

    def breaks(self, writer: Self, sides: Sides) -> list[Break]:
        return compare(JsonRules(sides), self._compared_root, writer._compared_root, sides)

    def type_name(self, payload: bytes) -> str | None:
        return _title(self.root)

    def type_names(self) -> list[str]:
        root = self.root.target
        parts = root.parts if root.kind == "allOf" else [root]
        branches = [one for part in parts if part.kind in ALTERNATIVES for one in part.parts]
        return [title for one in (self.root, *branches) if (title := _title(one))]

    def _decode(self, payload: bytes) -> DecodedValue:
        return DecodedValue(json_text.load_value(payload, json_text.float_if_exact), None)

    def _encode(self, text: bytes, message: str | None, warn: Warn) -> bytes:
        value = json_text.load_value(text, json_text.finite)
        try:
            error = best_match(self._validator.iter_errors(value))
        except (*_INAPPLICABLE, *_MALFORMED) as failure:
            raise InvalidData(f"The schema cannot be applied: {brief(failure)}.") from None
        if error:
            path = error.json_path.removeprefix("$").removeprefix(".")
            location = f"The field {brief(path)}" if path else "It"
            raise InvalidData(f"{location} does not fit: {brief(error.message)}.")
        return text.strip()  # Numbers keep all their digits.


def _title(node: JsonSchemaNode) -> str | None:
    return node.get("title", str) or node.target.get("title", str) or None


def _multiple_of(_: Validator, step: Any, value: Any, __: Any) -> Iterator[ValidationError]:
    """Validate the keyword `multipleOf` with exact fractions.

    The library jsonschema divides floats, and so finds that 19.99 is not a multiple of 0.01.
    """
    if type(value) in (int, float) and Fraction(str(value)) % Fraction(str(step)):
        yield ValidationError(f"{value!r} is not a multiple of {step}")


def _pattern(_: Validator, pattern: Any, value: Any, __: Any) -> Iterator[ValidationError]:
    """Validate the keyword `pattern`, falling back on the package `regex` where `re` fails.

    Python's `re` lacks Unicode classes and ECMAScript's named groups.
    """
    try:
        fits = not isinstance(value, str) or bool(re.search(pattern, value))
    except re.error:
        fits = matches(pattern, value)
    if not fits:
        yield ValidationError(f"{value!r} does not match {pattern!r}")


@cache
def _for_values(validator: type[Validator]) -> type[Validator]:
    keywords = {"multipleOf": _multiple_of, "pattern": _pattern}
    extended: type[Validator] = jsonschema.validators.extend(validator, keywords)
    return extended


def _draft_of(document: Any, default: _Draft = _DRAFTS["draft-07"]) -> _Draft:
    stated = str(document.get("$schema")) if isinstance(document, dict) else ""
    return next((draft for name, draft in _DRAFTS.items() if name in stated), default)


def _resource(document: Any, of_root: _Draft) -> Resource[Any]:
    if isinstance(document, bool):
        return Specification.OPAQUE.create_resource(document)
    draft = _draft_of(document, of_root)
    json_flaws.fix_ids(document, is_modern=draft.is_modern)
    if draft is of_root:
        document.pop("$schema", None)  # The library would go back to its own validator there.
    if draft.is_modern and isinstance(document.get("definitions"), dict):
        # Confluent's registry finds definitions under their new name too.
        document["$defs"] = document["definitions"] | document.get("$defs", {})
    return draft.specification.create_resource(document)


def _registry(
    base: str, root: Resource[Any], references: Mapping[str, str], draft: _Draft
) -> Registry[Any]:
    named = {}
    for name, text in references.items():
        document = json_text.load(text)
        key = urldefrag(name).url.removeprefix("./")
        named[key] = _resource(document, draft)

    def retrieve(uri: str) -> Resource[Any]:
        """Resolve a `$ref`: return the schema reference whose name is a suffix of `uri`, trying the
        longest names first.

        A suffix is enough because clients name a reference as the `$ref` is written, which may be
        relative to any `$id`.
        """
        for name in sorted(named, key=len, reverse=True):
            if f"/{uri}".endswith("/" + name.lstrip("./")):
                return named[name]
        raise NoSuchResource(uri)

    resources = [(urljoin(base, name), one) for name, one in named.items()]
    options: dict[str, Any] = {"retrieve": retrieve}
    registry: Registry[Any] = Registry(**options)
    registry = registry.with_resources([*named.items(), *resources]).crawl()
    registry = registry.with_resource(base, root)
    return registry.crawl()


@cache
def _meta_schemas() -> Registry[Any]:
    """Return the meta-schemas of all JSON Schema drafts, with their `$schema` keyword removed.

    At that keyword, the package jsonschema would switch from our extended validator back to its
    own.
    """
    known = jsonschema_specifications.REGISTRY
    resources = []
    for uri in known:
        contents = dict(known.contents(uri))
        specification = drafts.specification_with(contents.pop("$schema"))
        resources.append((uri, specification.create_resource(contents)))
    registry: Registry[Any] = Registry()
    return registry.with_resources(resources).crawl()


def _check(document: Any, draft: _Draft, budget: limits.Budget) -> None:
    check_type = draft.validator.VALIDATORS["type"]

    def counted(*arguments: Any) -> Iterator[ValidationError]:
        budget.step()
        yield from check_type(*arguments)

    # Repeated values do no harm, and the library looks for them in quadratic time.
    keywords = {"type": counted, "uniqueItems": lambda *_: ()}
    meta_schema = {k: v for k, v in draft.validator.META_SCHEMA.items() if k != "$schema"}
    validator = jsonschema.validators.extend(draft.validator, keywords)
    first = next(validator(meta_schema, registry=_meta_schemas()).iter_errors(document), None)
    if error := first and best_match([first]):
        location = "/".join(["#", *map(str, error.absolute_path)])
        raise InvalidSchema(
            f"The JSON Schema is invalid at {brief(location)}: {brief(error.message)}."
        )
