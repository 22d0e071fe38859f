"""Decides which changes of a JSON Schema are compatible.

The reader's schema has to accept all that the writer's permits. An object is *open* if it permits
any additional property, *closed* if it permits none, and *partially open* if additional properties
have a schema. The same holds for the items after a tuple. These rules do not compare
formats other than those of numbers and times, nor ask whether alternatives or patterns overlap.
docs/reference/registry.md lists where the verdicts differ from Confluent's.
"""

import math
import re
from collections.abc import Collection, Hashable, Iterator
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import product
from typing import Any, Final

import regex

from partitions.clients.registry.formats.comparison import NEW_FIELD, Break, Sides, Steps
from partitions.clients.registry.formats.errors import InvalidSchema, OverLimit, brief
from partitions.clients.registry.formats.json_nodes import (
    ALTERNATIVES,
    APPLIED,
    COMBINATIONS,
    JsonSchemaNode,
)
from partitions.clients.registry.formats.json_text import compact
from partitions.clients.registry.formats.limits import Budget
from partitions.clients.registry.formats.number_types import CONNECT_TIMES, NUMBER_TYPES, holds
from partitions.clients.registry.formats.patterns import is_covered

_NUMBERS: Final = ("maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum")
_BOUNDS: Final = {
    "string": ("maxLength", "minLength"),
    "number": _NUMBERS,
    "integer": _NUMBERS,
    "array": ("maxItems", "minItems", "maxContains", "minContains"),
    "object": ("maxProperties", "minProperties"),
}
_COMPARABLE: Final = (("number", "integer"), ("enum", "const"), ("const", "enum"))
"""The pairs of different kinds, the reader's and the writer's, that can be compatible."""
_TIME_FORMATS: Final = ("date-time", "date", "time", "duration")
_WIDTHS: Final = ("format", "connect.type")
"""The keywords with which OpenAPI and Kafka Connect name a type of number, such as int32."""
_CLOSE_IT: Final = 'Only an object with "additionalProperties": false can gain properties'
_KEEP_RULE: Final = "Keep that rule as it was, and check the rest in the application"
_ANY: Final = JsonSchemaNode("any", "")
_PATTERN_SIZE_MAX: Final = 1_000_000
_PATTERN_SECONDS_MAX: Final = 2


@dataclass(frozen=True)
class JsonRules:
    sides: Sides

    def __call__(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Steps[JsonSchemaNode]:
        if "ref" in (reader.kind, writer.kind):
            return list((yield reader.target, writer.target))
        if writer.kind == "nothing" or reader.kind == "any":
            return []
        if reader.kind in COMBINATIONS and writer.kind in COMBINATIONS:
            found = yield from self._combinations(reader, writer)
            if found and reader.kind in ALTERNATIVES:
                # One alternative may accept the whole, as when an enum with a type became optional.
                for part in reader.parts:
                    if not (yield part, writer):
                        return []
            return found
        if reader.kind in COMBINATIONS or writer.kind in COMBINATIONS:
            return (yield from self._one_combination(reader, writer))
        if reader.kind != writer.kind and (reader.kind, writer.kind) not in _COMPARABLE:
            return self._type_changed(reader, writer)
        found = [*self._bounds(reader, writer), *self._values(reader, writer)]
        found += (one._replace(cure=NEW_FIELD) for one in self._formats(reader, writer))
        if reader.kind in ("object", "array"):
            found += yield from self._applied(reader, writer)
        if reader.kind == "object":
            found += yield from self._object(reader, writer)
        elif reader.kind == "array":
            found += yield from self._array(reader, writer)
        elif reader.kind == "if":
            found += yield from self._branches(reader, writer)
        # Under `not`, the sides are swapped: the writer must exclude all that the reader excludes.
        elif reader.kind == "not" and (yield writer.parts[0], reader.parts[0]):
            found.append(self._only("NOT_TYPE_EXTENDED", reader, "excludes some values"))
        return found

    def _branches(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Steps[JsonSchemaNode]:
        found: list[Break] = []
        for word, ours in reader.branches.items():
            if ours.kind == "any":
                continue
            theirs = self._within(writer.branches.get(word, _ANY), writer.outer, ours)
            if not (yield ours, self._within(_ANY, writer.outer, ours)):
                continue  # It fits whatever the condition is.
            if word not in writer.branches:
                found.append(self._only("SCHEMA_ADDED", reader, f"has a schema for {word}"))
                continue
            found += yield ours, theirs
            new, old = (_condition(one, writer.outer) for one in (reader, writer))
            if (yield (old, new) if word == "then" else (new, old)):
                cause = f"applies {word} to more values in {self.sides.reader}"
                found.append(Break("CONDITION_CHANGED", reader.pointer, cause, _KEEP_RULE))
        return found

    def _within(
        self, branch: JsonSchemaNode, outer: JsonSchemaNode | None, ours: JsonSchemaNode
    ) -> JsonSchemaNode:
        """Complete the writer's `branch` with what its `outer` object permits for the properties
        that only the reader's branch `ours` names."""
        target = branch.target
        if not outer or self.sides.lenient or not _is_open(target):
            return branch
        if ours.target.kind != "object" or target.kind not in ("any", "object"):
            return branch
        names = ours.target.properties
        permitted = {name: one for name in names if (one := self._declared(outer, name))}
        return replace(target, kind="object", properties=permitted | target.properties)

    def _declared(self, node: JsonSchemaNode, name: str) -> JsonSchemaNode | None:
        """Return a schema that an object's property has to fit, whatever other schemas apply."""
        self.sides.budget.step()
        return (
            node.properties.get(name) or _matching(node, name, self.sides.budget) or node.additional
        )

    def _may_have(self, node: JsonSchemaNode, name: str) -> bool:
        return (self._declared(node, name) or _ANY).kind != "nothing"

    def _applied(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Steps[JsonSchemaNode]:
        """Compare `contains`, which some item has to fit, or `propertyNames`."""
        ours, theirs = reader.applied, writer.applied
        if not theirs and reader.kind == "object":
            theirs = JsonSchemaNode("string", writer.pointer)
        if not ours:
            return []
        if theirs and self._is_only_rewritten(ours.target, theirs.target, (yield ours, theirs)):
            return []
        if reader.kind == "object" and self._permits_all_names(ours.target, writer):
            return []
        cause = f"demands more with {APPLIED[reader.kind]} in {self.sides.reader}"
        kind = "PROPERTY_NAMES_NARROWED" if reader.kind == "object" else "CONTAINS_NARROWED"
        return [Break(kind, reader.pointer, cause, _KEEP_RULE)]

    def _is_only_rewritten(
        self, reader: JsonSchemaNode, writer: JsonSchemaNode, found: Collection[Break]
    ) -> bool:
        """Return whether nothing is `found`, except a pattern that matches no less."""
        ours, theirs = reader.get("pattern", str), writer.get("pattern", str)
        if ours is None or theirs is None or [one.kind for one in found] != ["PATTERN_CHANGED"]:
            return not found
        return is_covered(theirs, [ours], matches, self.sides.budget)

    def _permits_all_names(self, names: JsonSchemaNode, writer: JsonSchemaNode) -> bool:
        """Return whether the object `writer` is closed, and `names` accepts all its properties."""
        if writer.patterns or (writer.additional or _ANY).kind != "nothing":
            return False
        if names.kind != "string":
            return names.kind == "enum" and all(
                name in _permitted(names).values() for name in writer.properties
            )
        low, high = _bound(names, "minLength") or 0, _bound(names, "maxLength")
        for name in writer.properties:
            self.sides.budget.look()
            is_within = low <= len(name) and (high is None or len(name) <= high)
            if not (is_within and matches(names.get("pattern", str) or "", name)):
                return False
        return True

    def _type_changed(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> list[Break]:
        if reader.source.get("connect.type") == writer.source.get("connect.type") == "bytes":
            return []  # Kafka Connect has described its decimals in two ways.
        is_narrowed = (reader.kind, writer.kind) == ("integer", "number")
        kind = "TYPE_NARROWED" if is_narrowed else "TYPE_CHANGED"
        return [self._changed(kind, reader, "is", _described(reader), _described(writer))]

    def _one_combination(
        self, reader: JsonSchemaNode, writer: JsonSchemaNode
    ) -> Steps[JsonSchemaNode]:
        if reader.kind in COMBINATIONS:
            is_enough = reader.kind != "allOf" or len(reader.parts) == 1
            pairs = [(part, writer) for part in reader.parts if is_enough]
        else:
            is_enough = writer.kind == "allOf" or len(writer.parts) == 1
            pairs = [(reader, part) for part in writer.parts if is_enough]
        nearest: list[Break] = []
        for pair in pairs:
            found = yield pair
            if not found:
                return []
            if pair[0].target.kind == pair[1].target.kind:
                nearest = list(found)
        return nearest or self._type_changed(reader, writer)

    def _combinations(
        self, reader: JsonSchemaNode, writer: JsonSchemaNode
    ) -> Steps[JsonSchemaNode]:
        own, written_parts = self._distinct(reader), self._distinct(writer)
        ours, theirs = list(own.values()), list(written_parts.values())
        if not (
            reader.kind in (writer.kind, "anyOf")
            or (len(theirs) == 1 and (len(ours) == 1 or reader.kind == "oneOf"))
            or (len(ours) == 1 and writer.kind == "allOf")
        ):
            return [self._changed("COMBINED_TYPE_CHANGED", reader, "is", reader.kind, writer.kind)]
        described = _described(reader), _described(writer)
        if len(ours) > len(theirs) and reader.kind == "allOf":
            return [self._changed("PRODUCT_TYPE_EXTENDED", reader, "is", *described)]
        if len(ours) < len(theirs) and writer.kind != "allOf":
            return [self._changed("SUM_TYPE_NARROWED", reader, "is", *described)]
        for pair in _counterparts(own, written_parts):
            if (yield pair):
                break
        else:
            return []  # This spares most comparisons the search among all pairs.
        fitting: list[list[int]] = []
        nearest: list[Break] = []
        for written in theirs:
            verdicts = []
            for part in ours:
                verdicts.append((yield part, written))
            fitting.append([index for index, found in enumerate(verdicts) if not found])
            alike = [i for i, one in enumerate(ours) if one.target.kind == written.target.kind]
            if alike and not fitting[-1]:
                nearest += verdicts[min((len(verdicts[index]), index) for index in alike)[1]]
        if self._matched(fitting) >= min(len(ours), len(theirs)):
            return []
        cause = f"has parts in {self.sides.writer} that no part of its {reader.kind} accepts"
        return [*nearest, Break("COMBINED_TYPE_SUBSCHEMAS_CHANGED", reader.pointer, cause)]

    def _distinct(self, node: JsonSchemaNode) -> dict[Hashable, JsonSchemaNode]:
        """Return the subschemas of an allOf, anyOf or oneOf without duplicates, by their texts."""
        parts: dict[Hashable, JsonSchemaNode] = {}
        for part in node.parts:
            self.sides.budget.step()
            is_own = part.source is node.source  # It stands for keywords of the node itself.
            parts[id(part) if is_own else (part.kind, compact(part.source))] = part
        return parts

    def _matched(self, fitting: list[list[int]]) -> int:
        """Return the size of the largest one-to-one pairing of the writer's subschemas with
        reader's subschemas that accept them.

        `fitting[i]` lists the reader's subschemas that accept the writer's subschema `i`. This is a
        maximum bipartite matching, found with augmenting paths.
        """
        owners: dict[int, int] = {}
        taken: dict[int, int] = {}
        for start in range(len(fitting)):
            reached_from: dict[int, int] = {}
            waiting, free = [start], None
            while waiting and free is None:
                left = waiting.pop()
                for right in fitting[left]:
                    self.sides.budget.step()
                    if right not in reached_from:
                        reached_from[right] = left
                        if right not in owners:
                            free = right
                            break
                        waiting.append(owners[right])
            while free is not None:
                left = owners[free] = reached_from[free]
                taken[left], free = free, taken.get(left)
        return len(owners)

    def _bounds(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Iterator[Break]:
        for keyword in _BOUNDS.get(reader.kind, ()):
            ours, theirs = _bound(reader, keyword), _bound(writer, keyword)
            name, is_upper = re.sub("(?=[A-Z])", "_", keyword).upper(), "max" in keyword.lower()
            if ours is None or (keyword in _NUMBERS and _stays_within(writer, keyword, ours)):
                continue
            if theirs is None:
                yield self._only(f"{name}_ADDED", reader, f"has {keyword} {ours}")
            elif ours < theirs if is_upper else ours > theirs:
                kind = f"{name}_{'DECREASED' if is_upper else 'INCREASED'}"
                yield self._changed(kind, reader, f"has {keyword}", ours, theirs)

    def _values(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Iterator[Break]:
        if reader.kind in ("enum", "const"):
            ours, theirs = _permitted(reader), _permitted(writer)
            if lost := [value for key, value in theirs.items() if key not in ours]:
                kind = "NARROWED" if ours.keys() <= theirs.keys() else "CHANGED"
                values = ", ".join(map(compact, lost[:20]))
                cause = f"can be {values} in {self.sides.writer}, but not in {self.sides.reader}"
                yield Break(f"ENUM_ARRAY_{kind}", reader.pointer, cause)
        elif reader.kind == "string" and (pattern := reader.get("pattern", str)) is not None:
            if (written := writer.get("pattern", str)) is None:
                yield self._only("PATTERN_ADDED", reader, f"has the pattern {pattern}")
            elif written != pattern:
                yield self._changed("PATTERN_CHANGED", reader, "has the pattern", pattern, written)
        elif reader.kind in ("number", "integer"):
            yield from self._multiples(reader, writer)

    def _formats(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Iterator[Break]:
        for keyword in _WIDTHS if reader.kind in ("number", "integer") else ():
            ours, theirs = reader.get(keyword, str), writer.get(keyword, str)
            widest = "int64" if writer.kind == "integer" else "double"
            written = theirs if theirs in NUMBER_TYPES else widest
            if ours in NUMBER_TYPES and not (holds(ours, written) or _fits(writer, written, ours)):
                verb = f"has the {keyword}"
                yield self._changed("TYPE_NARROWED", reader, verb, ours, theirs or "none")
        ours, theirs = (CONNECT_TIMES.get(one.get("title", str)) for one in (reader, writer))
        if ours and theirs and ours != theirs:
            yield self._changed("TYPE_CHANGED", reader, "is", ours, theirs)
        if reader.kind == "string":
            ours, theirs = reader.get("format", str), writer.get("format", str)
            if ours in _TIME_FORMATS and theirs in _TIME_FORMATS and ours != theirs:
                yield self._changed("TYPE_CHANGED", reader, "has the format", ours, theirs)

    def _multiples(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Iterator[Break]:
        ours, theirs = (one.get("multipleOf", (int, float)) for one in (reader, writer))
        if ours and not theirs:
            yield self._only("MULTIPLE_OF_ADDED", reader, f"is a multiple of {ours}")
        elif ours and (ratio := Fraction(str(+theirs)) / Fraction(str(+ours))).denominator != 1:
            kind = "MULTIPLE_OF_EXPANDED" if ratio.numerator == 1 else "MULTIPLE_OF_CHANGED"
            yield self._changed(kind, reader, "is a multiple of", ours, theirs)

    def _object(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Steps[JsonSchemaNode]:
        found = [*self._required(reader, writer), *self._dependencies(reader, writer)]
        for name, ours in reader.properties.items():
            self.sides.budget.step()
            if name in writer.properties:
                found += yield ours, writer.properties[name]
            else:
                found += yield from self._added(ours, writer, name, "PROPERTY")
        for name, theirs in writer.properties.items():
            self.sides.budget.step()
            if name not in reader.properties:
                found += yield from self._removed(reader, theirs, name, "PROPERTY")
        found += yield from self._patterns(reader, writer)
        for name, ours in reader.dependents.items():
            if name in writer.dependents:
                found += yield ours, writer.dependents[name]
            elif self._may_have(writer, name):
                found.append(self._only("DEPENDENCY_SCHEMA_ADDED", reader, f"depends on {name}"))
        return found + (yield from self._further(reader, writer, "PROPERTIES"))

    def _patterns(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Steps[JsonSchemaNode]:
        found: list[Break] = []
        budget, is_strict = self.sides.budget, not self.sides.lenient
        gained = [pattern for pattern in reader.patterns if pattern not in writer.patterns]
        lost = [pattern for pattern in writer.patterns if pattern not in reader.patterns]
        rewritten = []
        for new, old in product(gained, lost):
            if not (yield reader.patterns[new], writer.patterns[old]):
                rewritten.append((new, old))
        for pattern, ours in reader.patterns.items():
            if pattern in writer.patterns:
                found += yield ours, writer.patterns[pattern]
                continue
            places, further = [], _further_schema(writer) or _ANY
            if is_strict and (yield ours, further):
                formers = [old for new, old in rewritten if new == pattern]
                places += [] if is_covered(pattern, formers, matches, budget) else [further]
            for name, theirs in writer.properties.items():
                budget.look()
                if matches(pattern, name):
                    places.append(theirs)
            for theirs in places:
                if (yield ours, theirs):
                    cause = f"does not accept all that {self.sides.writer} permits in its place"
                    found.append(Break("PATTERN_PROPERTY_ADDED", ours.pointer, cause, _KEEP_RULE))
        further = _further_schema(reader) or _ANY
        for pattern in lost if is_strict else ():
            theirs = writer.patterns[pattern]
            heirs = [new for new, old in rewritten if old == pattern]
            if (yield further, theirs) and not is_covered(pattern, heirs, matches, budget):
                cause = f"does not fit what {self.sides.reader} permits in its place"
                found.append(Break("PATTERN_PROPERTY_REMOVED", theirs.pointer, cause, _KEEP_RULE))
        return found

    def _required(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Iterator[Break]:
        written = _names(writer.source.get("required"))
        for name in _names(reader.source.get("required")):
            ours = reader.properties.get(name)
            if name in written or (ours and "default" in ours.source):
                continue
            if ours is None:
                yield self._only("REQUIRED_ATTRIBUTE_ADDED", reader, f"requires {name}")
            elif name in writer.properties:
                yield self._only("REQUIRED_ATTRIBUTE_ADDED", ours, "is required")
            else:
                model = "OPEN" if _is_open(writer) else "UNOPEN"
                cause = f"is required without a default, and missing in {self.sides.writer}"
                yield Break(
                    f"REQUIRED_PROPERTY_ADDED_TO_{model}_CONTENT_MODEL", ours.pointer, cause
                )

    def _dependencies(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Iterator[Break]:
        ours, theirs = (
            (one.get("dependencies", dict) or {}) | (one.get("dependentRequired", dict) or {})
            for one in (reader, writer)
        )
        for name, needed in ours.items():
            new, old = _names(needed).keys(), _names(theirs.get(name)).keys()
            if (more := new - old) and self._may_have(writer, name):
                kind = "ADDED" if not old else "EXTENDED" if old <= new else "CHANGED"
                demand = f"requires {', '.join(sorted(more))} along with {name}"
                yield self._only(f"DEPENDENCY_ARRAY_{kind}", reader, demand)

    def _array(self, reader: JsonSchemaNode, writer: JsonSchemaNode) -> Steps[JsonSchemaNode]:
        found: list[Break] = []
        if reader.as_tuple and writer.as_tuple:
            reader = reader.as_tuple
            writer = writer.as_tuple
        if reader.items and writer.items:
            found += yield reader.items, writer.items
        elif reader.items and reader.items.kind != "any":
            found.append(self._only("SCHEMA_ADDED", reader, "has a schema for its items"))
        for pair in zip(reader.parts, writer.parts, strict=False):
            found += yield pair
        for ours in reader.parts[len(writer.parts) : writer.get("maxItems", int)]:
            found += yield from self._added(ours, writer, "", "ITEM")
        for theirs in writer.parts[len(reader.parts) :]:
            found += yield from self._removed(reader, theirs, "", "ITEM")
        if reader.source.get("uniqueItems") is True and not writer.source.get("uniqueItems"):
            found.append(self._only("UNIQUE_ITEMS_ADDED", reader, "has unique items"))
        return found + (yield from self._further(reader, writer, "ITEMS"))

    def _added(
        self, ours: JsonSchemaNode, writer: JsonSchemaNode, name: str, what: str
    ) -> Steps[JsonSchemaNode]:
        """Check a property or tuple item that the reader's schema declares, but the writer's does
        not."""
        is_forgiven = self.sides.lenient and what == "PROPERTY"
        if _is_open_for(writer, name, self.sides.budget):
            if ours.kind == "any" or is_forgiven:
                return []
            cause = f"is not in {self.sides.writer}, which is open, so it can have any value there"
            kind = f"{what}_ADDED_TO_OPEN_CONTENT_MODEL"
            if writer.patterns:  # Other registries take such an object for closed.
                return [Break(kind, ours.pointer, cause, _CLOSE_IT)]
            cause += f". {_CLOSE_IT}" if what == "PROPERTY" else ""
            return [Break(kind, ours.pointer, cause)]
        theirs = _covering(writer, name, self.sides.budget)
        found = list((yield ours, theirs)) if theirs else []
        if found and not is_forgiven:
            cause = f"does not accept all that {self.sides.writer} permits in its place"
            kind = f"{what}_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
            found.append(Break(kind, ours.pointer, cause))
        return found

    def _removed(
        self, reader: JsonSchemaNode, theirs: JsonSchemaNode, name: str, what: str
    ) -> Steps[JsonSchemaNode]:
        """Check a property or tuple item that the writer's schema declares, but the reader's does
        not."""
        if _is_open_for(reader, name, self.sides.budget) or theirs.kind == "nothing":
            return []
        ours = _covering(reader, name, self.sides.budget)
        found = list((yield ours, theirs)) if ours else []
        if self.sides.lenient and what == "PROPERTY":
            return found
        if not ours:
            cause = f"is not in {self.sides.reader}, which is closed"
            found.append(Break(f"{what}_REMOVED_FROM_CLOSED_CONTENT_MODEL", theirs.pointer, cause))
        elif found:
            cause = f"does not fit what {self.sides.reader} permits in its place"
            kind = f"{what}_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
            found.append(Break(kind, theirs.pointer, cause))
        return found

    def _further(
        self, reader: JsonSchemaNode, writer: JsonSchemaNode, what: str
    ) -> Steps[JsonSchemaNode]:
        found: list[Break] = []
        for name, ours, theirs in (
            ("ADDITIONAL", reader.additional, writer.additional),
            ("UNEVALUATED", reader.unevaluated, writer.unevaluated),
        ):
            if not ours or ours.kind == "any" or (theirs and theirs.kind == "nothing"):
                continue
            if ours.kind != "nothing" and theirs and theirs.kind != "any":
                found += yield ours, theirs
            elif not (self.sides.lenient and what == "PROPERTIES"):
                is_closed = ours.kind == "nothing"
                kind = f"{name}_{what}_{'REMOVED' if is_closed else 'NARROWED'}"
                demand = f"{'forbids' if is_closed else 'restricts'} {name.lower()} {what.lower()}"
                found.append(self._only(kind, reader, demand))
        return found

    def _only(self, kind: str, node: JsonSchemaNode, demand: str) -> Break:
        cause = f"{brief(demand)} in {self.sides.reader}, but not in {self.sides.writer}"
        return Break(kind, node.pointer, cause)

    def _changed(
        self, kind: str, node: JsonSchemaNode, verb: str, ours: object, theirs: object
    ) -> Break:
        cause = f"{verb} {brief(theirs)} in {self.sides.writer}, but {brief(ours)} in "
        return Break(kind, node.pointer, cause + self.sides.reader)


def _described(node: JsonSchemaNode) -> str:
    if node.kind in COMBINATIONS:
        return f"{node.kind}({', '.join(part.target.kind for part in node.parts[:20])})"
    return "anything" if node.kind == "any" else node.kind


def _bound(node: JsonSchemaNode, keyword: str) -> Any:
    value = node.get(keyword, (int, float))
    if isinstance(value, bool):  # In draft 4 it says whether the plain bound is exclusive.
        return (
            _bound(node, keyword.removeprefix("exclusive").lower())
            if (value and keyword.startswith("exclusive"))
            else None
        )
    return value


def _stays_within(writer: JsonSchemaNode, keyword: str, limit: float) -> bool:
    """Return whether the writer's inclusive or exclusive bound implies the reader's `keyword`."""
    is_upper = keyword in ("maximum", "exclusiveMaximum")
    sign = 1 if is_upper else -1  # A lower bound is an upper bound of the negated numbers.
    for own in ("maximum", "exclusiveMaximum") if is_upper else ("minimum", "exclusiveMinimum"):
        if (bound := _bound(writer, own)) is None:
            continue
        highest = sign * bound
        is_reached = not own.startswith("exclusive")
        if writer.kind == "integer":
            highest = math.floor(highest) if is_reached else math.ceil(highest) - 1
            is_reached = True
        may_equal = not (is_reached and keyword.startswith("exclusive"))
        if highest < sign * limit or (may_equal and highest == sign * limit):
            return True
    return False


def _fits(writer: JsonSchemaNode, written: str, number_type: str) -> bool:
    """Return whether an integer of the type `written` is kept within `number_type` by its bounds or
    its list of values."""
    if writer.kind != "integer":
        return False
    (low, high), (lowest, highest) = NUMBER_TYPES[number_type], NUMBER_TYPES[written]
    if listed := [one for one in _permitted(writer).values() if isinstance(one, int | float)]:
        return all(low <= one <= high for one in listed)
    is_above = low <= lowest or _stays_within(writer, "minimum", low)
    return is_above and (highest <= high or _stays_within(writer, "maximum", high))


def _counterparts(
    ours: dict[Hashable, JsonSchemaNode], theirs: dict[Hashable, JsonSchemaNode]
) -> list[tuple[JsonSchemaNode, JsonSchemaNode]]:
    """Pair the parts of two combinations that have the same text, and the others in their order."""
    changed = (
        [part for text, part in own.items() if text not in other]
        for own, other in ((ours, theirs), (theirs, ours))
    )
    same = [(part, theirs[text]) for text, part in ours.items() if text in theirs]
    return [*zip(*changed, strict=False), *same]


def _condition(node: JsonSchemaNode, outer: JsonSchemaNode | None) -> JsonSchemaNode:
    """Return the condition of an `if`, without the listed values that the object `outer` cannot
    have, and without the names that it requires itself. So a condition may gain a value together
    with its property."""
    condition = (node.applied or _ANY).target
    if not outer or condition.kind != "object":
        return condition
    properties = dict(condition.properties)
    for name in properties.keys() & outer.properties.keys():
        own, possible = properties[name].target, _permitted(outer.properties[name].target)
        if possible and _permitted(own) and own.source.keys() <= {"enum", "const", "type"}:
            values = [value for key, value in _permitted(own).items() if key in possible]
            properties[name] = JsonSchemaNode("enum", own.pointer, {"enum": values})
    present = _names(outer.source.get("required"))
    required = [name for name in _names(condition.source.get("required")) if name not in present]
    source = condition.source | {"required": required}
    return replace(condition, source=source, properties=properties)


def _names(value: object) -> dict[str, None]:
    names = value if isinstance(value, list) else []
    return dict.fromkeys(name for name in names if isinstance(name, str))


def _permitted(node: JsonSchemaNode) -> dict[Hashable, object]:
    is_const = "const" in node.source and node.kind != "enum"
    values = [node.source["const"]] if is_const else node.get("enum", list) or []
    return {
        value if type(value) in (int, float) else compact(value, sort_keys=True): value
        for value in values
    }


def _further_schema(node: JsonSchemaNode) -> JsonSchemaNode | None:
    further = [one for one in (node.additional, node.unevaluated) if one and one.kind != "any"]
    return further[0] if further else None


def _is_open(node: JsonSchemaNode) -> bool:
    return not node.patterns and not _further_schema(node)


def _is_open_for(node: JsonSchemaNode, name: str, budget: Budget) -> bool:
    return not _further_schema(node) and not _matching(node, name, budget)


def _matching(node: JsonSchemaNode, name: str, budget: Budget) -> JsonSchemaNode | None:
    """Return the schema of the first entry of `patternProperties` that matches `name`."""
    for pattern, schema in node.patterns.items():
        budget.look()
        if matches(pattern, name):
            return schema
    return None


def _covering(node: JsonSchemaNode, name: str, budget: Budget) -> JsonSchemaNode | None:
    """Return the subschema that the JSON Schema `node` applies to a property or array item `name`
    that it does not declare.

    That is the schema of a matching `patternProperties` entry, or else the schema for additional
    properties or items. Returns None if there is neither.
    """
    if found := _matching(node, name, budget):
        return found
    further = _further_schema(node)
    return further if further and further.kind != "nothing" else None


def matches(pattern: str, name: str) -> bool:
    """Return whether a schema's regular expression matches anywhere in `name`.

    Raises InvalidSchema if the pattern is invalid, too large or too slow.
    """
    # The library unrolls counted repetitions when it compiles.
    counts = [max(1, int(count[:9])) for count in re.findall(r"\{0*(\d+)", pattern[:2000])]
    if len(pattern) > 2000 or len(pattern) * math.prod(counts) > _PATTERN_SIZE_MAX:
        raise OverLimit(f"The pattern {brief(pattern)} is too large to be checked.")
    try:
        found = regex.search(pattern, name, timeout=_PATTERN_SECONDS_MAX, concurrent=True)
    except TimeoutError:
        raise OverLimit(f"The pattern {brief(pattern)} is too slow to be checked.") from None
    except regex.error, RecursionError:
        raise InvalidSchema(f"The pattern {brief(pattern)} is not a regular expression.") from None
    return found is not None
