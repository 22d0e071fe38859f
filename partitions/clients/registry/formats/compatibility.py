"""Checks a schema against earlier versions at one of the seven compatibility levels."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from partitions.clients.registry.formats.comparison import Break, Sides
from partitions.clients.registry.formats.errors import brief
from partitions.clients.registry.formats.limits import Budget
from partitions.clients.registry.formats.schema import ParsedSchema

LEVELS: Final = (
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
)
_NEW: Final = "the new schema"
_OTHER_TYPE: Final = frozenset(
    {
        *("TYPE_MISMATCH", "MISSING_UNION_BRANCH", "FIXED_SIZE_MISMATCH"),
        *("FIELD_KIND_CHANGED", "FIELD_SCALAR_KIND_CHANGED", "FIELD_NAMED_TYPE_CHANGED"),
        *("FIELD_NUMERIC_LABEL_CHANGED", "FIELD_LABEL_CHANGED", "TYPE_CHANGED", "TYPE_NARROWED"),
    }
)
"""The kinds of incompatibility in which a field's type cannot hold the values that were written."""


@dataclass(frozen=True)
class Incompatibility:
    kind: str
    field: str
    version: int
    is_backward: bool  # Whether it is the new schema that cannot read.
    description: str


def check(
    level: str,
    new: ParsedSchema,
    earlier: Iterable[tuple[int, ParsedSchema]],
    *,
    lenient: bool = False,
) -> list[Incompatibility]:
    """Check the schema `new` against earlier versions at a compatibility `level` such as BACKWARD.
    Return its incompatibilities with the newest version that it conflicts with, or an empty list.

    `earlier` yields version numbers and schemas, newest first, and is read no further than
    necessary. A strict rule that the latest version already breaks against an older one is not held
    against `new`, or such a subject could never change again.
    """
    if level not in LEVELS:
        raise ValueError(f"{level} is not a compatibility level.")
    if level == "NONE":
        return []
    budget = Budget("The check of compatibility")
    directions = {"BACKWARD": [True], "FORWARD": [False], "FULL": [True, False]}
    latest: ParsedSchema | None = None
    for version, old in islice(earlier, None if level.endswith("_TRANSITIVE") else 1):
        budget.look()
        found: list[Incompatibility] = []
        for is_backward in directions[level.removesuffix("_TRANSITIVE")]:
            names = (_NEW, f"version {version}") if is_backward else (f"version {version}", _NEW)
            against = _Comparison(old, version, is_backward, Sides(*names, budget, lenient))
            breaks = against.breaks(new)
            if breaks and latest and not against.breaks(new, strict=False):
                others = against.breaks(latest, strict=False)
                known = [one for one in against.breaks(latest) if one not in others]
                breaks = _beyond(breaks, known)
            found += map(against.described, breaks)
        if found:
            return found
        latest = latest or old
    return []


def check_types(
    new: ParsedSchema,
    latest: ParsedSchema,
    older: Iterable[tuple[int, ParsedSchema]],
    *,
    lenient: bool = False,
) -> list[Incompatibility]:
    """Return the fields whose type in `new` cannot read the values of an `older` version, as when
    one version has dropped a field, and `new` adds it again with another type.

    The search ends at a version that `latest` cannot read either: the subject has already given
    that one up, as with the level NONE. If only strict rules say so, it has given up those fields.
    """
    budget = Budget("The check of compatibility")
    aliases = latest.nested_aliases()
    for version, old in older:
        budget.look()
        sides = Sides(_NEW, f"version {version}", budget, lenient, aliases=aliases)
        against = _Comparison(old, version, True, sides)
        if not (found := against.other_types(new)):
            continue
        if against.other_types(latest, strict=False):
            return []
        if found := _beyond(found, against.other_types(latest)):
            return [against.described(one) for one in found]
    return []


@dataclass(frozen=True)
class _Comparison:
    """Compares schemas with one earlier version, in one direction."""

    old: ParsedSchema
    version: int
    is_backward: bool
    sides: Sides

    def breaks(self, new: ParsedSchema, *, strict: bool = True) -> list[Break]:
        reader, writer = (new, self.old) if self.is_backward else (self.old, new)
        return _breaks(reader, writer, replace(self.sides, strict=strict))

    def other_types(self, new: ParsedSchema, *, strict: bool = True) -> list[Break]:
        return [one for one in self.breaks(new, strict=strict) if one.kind in _OTHER_TYPE]

    def described(self, one: Break) -> Incompatibility:
        description = (
            f"Readers with {self.sides.reader} cannot read data written with {self.sides.writer}: "
            f"{brief(one.field or 'the schema', 300)} {brief(one.cause, 600)}."
        )
        description += f" {one.cure}." if one.cure else ""
        return Incompatibility(one.kind, one.field, self.version, self.is_backward, description)


def _beyond(found: list[Break], known: list[Break]) -> list[Break]:
    """Return what a new schema breaks beyond what the latest version is `known` to break.

    They are counted first, because the new schema may have renamed the fields.
    """
    if len(found) <= len(known):
        return []
    fields = {one.field for one in known}
    return [one for one in found if one.field not in fields] or found


def _breaks(reader: ParsedSchema, writer: ParsedSchema, sides: Sides) -> list[Break]:
    if reader.schema_type == writer.schema_type:
        return reader.breaks(writer, sides)
    cause = f"is {writer.schema_type} in {sides.writer} and {reader.schema_type} in {sides.reader}"
    return [Break("SCHEMA_TYPE_CHANGED", "", cause)]


def messages(found: Sequence[Incompatibility]) -> list[str]:
    """Format incompatibilities as the messages that Confluent's registry gives for them."""
    lines = [f"{{errorType:'{one.kind}', description:'{one.description}'}}" for one in found]
    return [*lines, f"{{oldSchemaVersion: {found[0].version}}}"] if found else []
