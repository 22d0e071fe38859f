"""Checks a schema against earlier versions at one of the seven compatibility levels."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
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
        *("FIELD_NUMERIC_LABEL_CHANGED", "TYPE_CHANGED", "TYPE_NARROWED"),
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
    necessary.
    """
    if level not in LEVELS:
        raise ValueError(f"{level} is not a compatibility level.")
    if level == "NONE":
        return []
    budget = Budget("The check of compatibility")
    directions = {"BACKWARD": [True], "FORWARD": [False], "FULL": [True, False]}
    for version, old in islice(earlier, None if level.endswith("_TRANSITIVE") else 1):
        budget.look()
        found = []
        for is_backward in directions[level.removesuffix("_TRANSITIVE")]:
            found += _compare(new, old, version, budget, is_backward=is_backward, lenient=lenient)
        if found:
            return found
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
    that one up, as with the level NONE.
    """
    budget = Budget("The check of compatibility")
    for version, old in older:
        budget.look()
        compare = partial(_compare, old=old, version=version, budget=budget, lenient=lenient)
        if found := [one for one in compare(new) if one.kind in _OTHER_TYPE]:
            return [] if any(one.kind in _OTHER_TYPE for one in compare(latest)) else found
    return []


def _compare(
    new: ParsedSchema,
    old: ParsedSchema,
    version: int,
    budget: Budget,
    *,
    is_backward: bool = True,
    lenient: bool,
) -> list[Incompatibility]:
    reader, writer = (new, old) if is_backward else (old, new)
    names = (_NEW, f"version {version}") if is_backward else (f"version {version}", _NEW)
    sides, found = Sides(*names, budget, lenient), []
    for one in _breaks(reader, writer, sides):
        description = (
            f"Readers with {sides.reader} cannot read data written with {sides.writer}: "
            f"{brief(one.field or 'the schema', 300)} {brief(one.cause, 600)}."
        )
        found.append(Incompatibility(one.kind, one.field, version, is_backward, description))
    return found


def _breaks(reader: ParsedSchema, writer: ParsedSchema, sides: Sides) -> list[Break]:
    if reader.schema_type == writer.schema_type:
        return reader.breaks(writer, sides)
    cause = f"is {writer.schema_type} in {sides.writer} and {reader.schema_type} in {sides.reader}"
    return [Break("SCHEMA_TYPE_CHANGED", "", cause)]


def messages(found: Sequence[Incompatibility]) -> list[str]:
    """Format incompatibilities as the messages that Confluent's registry gives for them."""
    lines = [f"{{errorType:'{one.kind}', description:'{one.description}'}}" for one in found]
    return [*lines, f"{{oldSchemaVersion: {found[0].version}}}"] if found else []
