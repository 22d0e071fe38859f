"""Turns a JSON Schema into a graph in which each node has one kind of constraint.

A schema with several kinds, such as a type and an `enum`, becomes the `allOf` of them, and a list
of types becomes an `anyOf`. This is how Confluent's registry sees schemas, and its compatibility
verdicts depend on it. Keywords that differ between drafts are unified, and each `$ref` is resolved.
"""

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from referencing import Specification
from referencing.exceptions import Unresolvable

from partitions.clients.registry.formats.errors import InvalidSchema, brief
from partitions.clients.registry.formats.limits import Budget

if TYPE_CHECKING:
    from referencing._core import Resolver

ALTERNATIVES: Final = ("anyOf", "oneOf")
COMBINATIONS: Final = ("allOf", *ALTERNATIVES)
_TYPES: Final = ("null", "boolean", "string", "integer", "number", "array", "object")
KEYWORDS: Final = {
    "array": "items prefixItems additionalItems unevaluatedItems minItems maxItems uniqueItems "
    "contains",
    "object": "properties required minProperties maxProperties dependencies dependentRequired "
    "dependentSchemas patternProperties additionalProperties unevaluatedProperties propertyNames",
    "number": "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf",
    "string": "minLength maxLength pattern format",
    "if": "if then else",
}
APPLIED: Final = {"if": "if", "array": "contains", "object": "propertyNames"}


@dataclass(eq=False, slots=True)
class JsonSchemaNode:
    kind: str  # It is a type, a combination, or any, nothing, enum, const, not, if or ref.
    pointer: str
    source: dict[str, Any] = field(default_factory=dict)
    parts: list[JsonSchemaNode] = field(
        default_factory=list
    )  # These are alternatives, or a tuple's items.
    properties: dict[str, JsonSchemaNode] = field(default_factory=dict)
    patterns: dict[str, JsonSchemaNode] = field(default_factory=dict)
    dependents: dict[str, JsonSchemaNode] = field(default_factory=dict)
    branches: dict[str, JsonSchemaNode] = field(default_factory=dict)  # These are then and else.
    applied: JsonSchemaNode | None = None  # This is the schema of if, contains or propertyNames.
    outer: JsonSchemaNode | None = field(default=None, repr=False)
    """For an `if`, the object whose schema it is a part of."""
    items: JsonSchemaNode | None = None
    additional: JsonSchemaNode | None = None
    unevaluated: JsonSchemaNode | None = None
    as_tuple: JsonSchemaNode | None = field(default=None, repr=False)
    """An array with `prefixItems` as draft 2020-12 reads it, if the schema may mean that draft."""

    @property
    def target(self) -> JsonSchemaNode:
        return self.parts[0] if self.kind == "ref" else self

    def get(self, keyword: str, kind: Any) -> Any:
        """Return a keyword's value if it is an instance of `kind`, and otherwise None.

        Stored schemas are not validated, so a keyword's value may have any type.
        """
        value = self.source.get(keyword)
        return value if isinstance(value, kind) else None


class Builder:
    def __init__(
        self,
        draft: Specification[Any],
        is_modern: bool,
        budget: Budget,
        *,
        reads_tuples: bool = False,
    ) -> None:
        self._reads_tuples = reads_tuples or is_modern
        self._draft = draft
        self._is_modern = is_modern  # Since 2019-09, the keywords beside a $ref count.
        self._budget = budget
        self._nodes: dict[int, JsonSchemaNode] = {}
        self._refs: list[tuple[JsonSchemaNode, str, Resolver[Any]]] = []

    def build(self, document: Any, resolver: Resolver[Any]) -> JsonSchemaNode:
        root = self._node(document, "#", resolver, enters=False)
        for node, ref, scope in self._refs:  # The list grows meanwhile.
            node.parts.append(self._follow(ref, node.pointer, scope))
        # Shorten each chain of references to one step, and reject a chain that is a cycle.
        for node, _, _ in self._refs:
            chain = {node: None}
            while (last := next(reversed(chain)).parts[0]).kind == "ref":
                self._budget.step()
                if last in chain:
                    raise InvalidSchema(
                        f"The $ref at {brief(node.pointer)} is a circular reference."
                    )
                chain[last] = None
            for link in chain:
                link.parts[0] = last
        return root

    def _follow(self, ref: str, pointer: str, resolver: Resolver[Any]) -> JsonSchemaNode:
        self._budget.look()
        if urlsplit(ref).hostname == "json-schema.org":
            return JsonSchemaNode(
                "const", ref, {"const": ref}
            )  # A meta-schema is compatible with itself.
        try:
            found = resolver.lookup(ref)
        except Unresolvable:
            raise InvalidSchema(
                f'The $ref "{brief(ref)}" at {brief(pointer)} is neither in the schema nor in its '
                "references. Files and URLs are never read: register that schema under a "
                "subject, and name it in a reference."
            ) from None
        return self._node(found.contents, ref, found.resolver, enters=False)

    def _node(
        self, source: Any, pointer: str, resolver: Resolver[Any], enters: bool = True
    ) -> JsonSchemaNode:
        self._budget.step()
        pointer = pointer if len(pointer) < 400 else "..." + pointer[-300:]
        if isinstance(source, bool):
            return JsonSchemaNode("any" if source else "nothing", pointer)
        if not isinstance(source, dict):
            raise InvalidSchema(
                f"The value at {brief(pointer)} is not a schema: it must be an object or a boolean."
            )
        if id(source) not in self._nodes:
            if enters:
                resolver = resolver.in_subresource(self._draft.create_resource(source))
            parts = self._parts(source, pointer, resolver) or [
                JsonSchemaNode("any", pointer, source)
            ]
            whole = parts[0] if len(parts) == 1 else JsonSchemaNode("allOf", pointer, source, parts)
            self._nodes[id(source)] = whole
            _link_conditions(parts)
        return self._nodes[id(source)]

    def _parts(
        self, source: dict[str, Any], pointer: str, resolver: Resolver[Any]
    ) -> list[JsonSchemaNode]:
        parts = []
        if isinstance(source.get("$ref"), str):
            parts.append(JsonSchemaNode("ref", pointer, source))
            self._refs.append((parts[0], source["$ref"], resolver))
            if not self._is_modern:
                return parts
        parts += [
            JsonSchemaNode(kind, pointer, source) for kind in ("enum", "const") if kind in source
        ]
        for kind in COMBINATIONS:
            if isinstance(source.get(kind), list):
                parts.append(
                    JsonSchemaNode(
                        kind, pointer, source, self._each(source, kind, pointer, resolver)
                    )
                )
        if "not" in source:
            parts.append(
                JsonSchemaNode(
                    "not", pointer, source, [self._node(source["not"], pointer, resolver)]
                )
            )
        return parts + self._typed_parts(source, pointer, resolver)

    def _typed_parts(
        self, source: dict[str, Any], pointer: str, resolver: Resolver[Any]
    ) -> list[JsonSchemaNode]:
        implied = [kind for kind, words in KEYWORDS.items() if source.keys() & words.split()]
        stated = source.get("type", [])
        kinds = stated if isinstance(stated, list) else [stated]
        if any(kind not in _TYPES for kind in kinds):
            raise InvalidSchema(
                f"The type {brief(stated)} at {brief(pointer)} is not one of JSON's."
            )
        parts = [self._typed(kind, source, pointer, resolver) for kind in dict.fromkeys(kinds)]
        if parts and isinstance(stated, list):
            parts = [JsonSchemaNode("anyOf", pointer, source, parts)]
        others = [kind for kind in implied if not kinds or kind == "if"]
        return parts + [self._typed(kind, source, pointer, resolver) for kind in others]

    def _typed(
        self, kind: str, source: dict[str, Any], pointer: str, resolver: Resolver[Any]
    ) -> JsonSchemaNode:
        node = JsonSchemaNode(kind, pointer, source)

        def one(keyword: str) -> JsonSchemaNode | None:
            if keyword not in source or (keyword.startswith("uneval") and not self._is_modern):
                return None
            return self._node(source[keyword], f"{pointer}/{keyword}", resolver)

        def named(keyword: str) -> dict[str, JsonSchemaNode]:
            return {
                name: self._node(inner, f"{pointer}/{keyword}/{name}", resolver)
                for name, inner in (node.get(keyword, dict) or {}).items()
                if not isinstance(inner, list)
            }

        if kind in APPLIED:
            node.applied = one(APPLIED[kind])
        if kind == "object":
            node.properties, node.patterns = named("properties"), named("patternProperties")
            node.dependents = named("dependencies") | named("dependentSchemas")
            node.additional = one("additionalProperties")
            node.unevaluated = one("unevaluatedProperties")
        elif kind == "array":
            if node.get("items", list) is not None:
                node.parts = self._each(source, "items", pointer, resolver)
                node.additional = one("additionalItems")
            elif self._is_modern and (
                node.get("prefixItems", list) or source.get("items") is False
            ):
                node.parts = self._each(source, "prefixItems", pointer, resolver)
                node.additional = one("items")
            else:
                node.items, node.additional = one("items"), one("additionalItems")
            node.unevaluated = one("unevaluatedItems")
            if (
                self._reads_tuples
                and node.get("prefixItems", list)
                and node.get("items", list) is None
            ):
                parts = self._each(source, "prefixItems", pointer, resolver)
                node.as_tuple = replace(node, parts=parts, items=None, additional=one("items"))
        elif kind == "if":
            node.branches = {word: found for word in ("then", "else") if (found := one(word))}
        return node

    def _each(
        self, source: dict[str, Any], keyword: str, pointer: str, resolver: Resolver[Any]
    ) -> list[JsonSchemaNode]:
        return [
            self._node(inner, f"{pointer}/{keyword}/{index}", resolver)
            for index, inner in enumerate(source.get(keyword, ()))
        ]


def _link_conditions(parts: list[JsonSchemaNode]) -> None:
    """Tell each `if` among one schema's `parts`, or in its `allOf`, about the object among them."""
    outer = next((part for part in parts if part.kind == "object"), None)
    members = [one for part in parts if part.kind == "allOf" for one in part.parts]
    for one in (*parts, *members):
        if one.kind == "if":
            one.outer = outer
