"""A rewritten pattern is accepted only if it matches all that the former one did."""

import re
from itertools import product
from random import Random

import pytest

from partitions.clients.registry.formats.json_rules import matches
from partitions.clients.registry.formats.limits import Budget
from partitions.clients.registry.formats.patterns import is_covered
from tests.kits.clients.schema_formats import reasons


def covered(pattern: str, *others: str) -> bool:
    return is_covered(pattern, others, matches, Budget("The comparison"))


@pytest.mark.parametrize(
    ("wide", "narrow"),
    [
        ("^[a-z]+$", "^[a-z]{1,255}$"),
        (r"^\d{4,6}$", r"^\d{4}$"),
        ("^[a-z]{2}(-[A-Z]{2})?$", "^[a-z]{2}$"),
        ("^[a-z][a-z0-9_]*$", "^[a-z][a-z0-9]*$"),
        (r"^[a-z]+(\.[a-z]+)*$", "^[a-z]+$"),
        ("^[a-z:/]+$", "^[a-z]+$"),
        (r"^\p{L}+$", "^[a-zA-Z]+$"),
        (r"^[\u0400-\u04ff]", r"^[\u0400-\u04fe]"),
    ],
)
def test_a_pattern_may_only_grow(wide: str, narrow: str) -> None:
    for rule in (
        lambda pattern: {"propertyNames": {"pattern": pattern}},
        lambda pattern: {"patternProperties": {pattern: {}}, "additionalProperties": False},
    ):
        more, fewer = ({"type": "object"} | rule(each) for each in (wide, narrow))
        assert reasons("JSON", more, fewer) and not reasons("JSON", fewer, more)


@pytest.mark.parametrize(
    "pattern", ["^(?!x)", r"\ba", r"(a)\1", "(?i)a", "a*+a", "(a", "a)", "*", "a[ab]{40}$"]
)
def test_what_is_not_understood_or_too_much_work_is_not_covered(pattern: str) -> None:
    assert not covered(pattern, f"{pattern}|z")


def test_the_verdict_agrees_with_trying_all_short_texts() -> None:
    random = Random(1)
    texts = ["".join(each) for size in range(7) for each in product("abc", repeat=size)]
    atoms, counts = ["a", "b", ".", "[^a]", "(a|b)", "(?:a|$)"], ["", "", "*", "+?", "?", "{1,2}"]

    def pattern() -> str:
        body = "".join(random.choice(atoms) + random.choice(counts) for _ in range(2))
        return random.choice(["", "^"]) + body + random.choice(["", "$"])

    for _ in range(60):
        own, *others = (pattern() for _ in range(3))
        ours, theirs = re.compile(own), re.compile("|".join(others))
        assert covered(own, *others) == all(map(theirs.search, filter(ours.search, texts)))
