"""JSON Schema's verdicts agree with what the library jsonschema finds valid."""

from itertools import product
from random import Random

import pytest
from jsonschema import Draft7Validator, FormatChecker

from partitions.clients.registry.formats import json_rules
from tests.kits.clients.schema_formats import reasons
from tests.partitions.clients.registry.formats.oracle import (
    SEEDS,
    Disagreement,
    Trial,
    require_agreement,
)

FORMATS = FormatChecker([])
FORMATS.checks("int32")(lambda value: type(value) is not int or -(2**31) <= value < 2**31)
STRING, INTEGER, NUMBER = ({"type": name} for name in ("string", "integer", "number"))
SHORT = STRING | {"maxLength": 1}
UNTYPED, OVERLAPPING = {"minimum": 0}, {"oneOf": [INTEGER, NUMBER]}
OPTIONAL = {"type": "object", "properties": {"p": STRING | {"default": "a"}}}
DEFAULTED = OPTIONAL | {"required": ["p"]}
SCALARS = [None, True, -(2**40), -1, 0, 1, 2, 101, 2**40, 0.5, "", "a", "b", "ab", "bb"]
LEAVES = [
    {},
    STRING,
    SHORT,
    STRING | {"minLength": 1},
    STRING | {"pattern": "^a"},
    STRING | {"enum": ["a"]},
    STRING | {"enum": ["a", "bb"]},
    {"type": ["string", "null"]},
    {"anyOf": [INTEGER, STRING]},
    {"oneOf": [INTEGER, STRING]},
    OVERLAPPING,
    NUMBER,
    NUMBER | {"exclusiveMinimum": 0},
    INTEGER,
    INTEGER | {"multipleOf": 2},
    INTEGER | {"format": "int32"},
    INTEGER | {"minimum": 0},
    INTEGER | {"minimum": 0, "format": "int32"},
    INTEGER | {"minimum": 0, "maximum": 100},
    INTEGER | {"minimum": 0, "maximum": 100, "format": "int32"},
    UNTYPED,
]
FEW = [None, 1, 0.5, "a", "bb"]
PARTS = [STRING, SHORT, INTEGER, NUMBER]
OBJECT = {
    "properties": [
        {"k": {"enum": kinds}} | more
        for kinds in (["a", 1], ["a", "bb", 1])
        for more in ({}, *({"p": part} for part in PARTS))
    ],
    "additionalProperties": [False, False, False, STRING],
    "required": [["k"], ["p"]],
    "patternProperties": [{"^x": INTEGER}, {"^x": STRING}, {"^x": SHORT}],
    "propertyNames": [STRING, STRING | {"maxLength": 2}],
    "dependencies": [{"p": ["k"]}, {"p": {"properties": {"k": {"const": "a"}}}}],
}
CONDITION = {
    "properties": [one for one in OBJECT["properties"] if one.get("p", STRING) in (STRING, SHORT)],
    "additionalProperties": [False],
    "if": [
        {"properties": {"k": one}} for one in ({"const": "a"}, {"enum": ["a", "bb"]}, {"const": 1})
    ],
    "then": [{"properties": {"p": part}} for part in (STRING, SHORT)],
    "else": [{"properties": {"p": part}} for part in (STRING, SHORT)],
}
ARRAY = {
    "items": [STRING, {}, [STRING], [STRING, INTEGER]],
    "contains": [STRING, SHORT],
    "minItems": [1, 2],
    "maxItems": [2],
    "uniqueItems": [True],
}
ABSENT = object()
OBJECTS = [
    {name: value for name, value in {"k": k, "p": p}.items() if value is not ABSENT} | more
    for k, p in product([ABSENT, "a", "bb", 1], [ABSENT, *FEW])
    for more in [{}, *({name: value} for name in ("x", "y", "yyy") for value in (1, "a", "bb"))]
]
ARRAYS = [list(row) for size in range(4) for row in product([1, "a", "bb"], repeat=size)]
ARRAYS += [[1, 2], [1, 2, 3], ["bb", "cc"], ["a", "b", "c"], ["bb", "cc", "dd"], ["bb", 1, 2]]


IMPLIED = {
    "PATTERN_ADDED": {"enum"},
    "MIN_LENGTH_ADDED": {"enum", "pattern"},
    "MAX_LENGTH_ADDED": {"enum"},
    "MIN_ITEMS_ADDED": {"contains"},
    "CONTAINS_NARROWED": {"items"},
    "PROPERTY_NAMES_NARROWED": {"additionalProperties"},
    "DEPENDENCY_ARRAY_ADDED": {"required"},
    "REQUIRED_ATTRIBUTE_ADDED": {"dependencies"},
    "UNIQUE_ITEMS_ADDED": {"maxItems"},
    "ITEM_ADDED_TO_OPEN_CONTENT_MODEL": {"items"},
}
REFUSED = {
    "a new rule follows from another keyword of the writer": lambda trial: all(
        IMPLIED.get(kind, set()) & trial.old.keys() for kind in trial.kinds
    ),
    "the writer's then and else both have a rule, so that it always holds": lambda trial: (
        trial.old.keys() >= {"then", "else"}
        and trial.kinds
        & {"CONDITION_CHANGED", "MAX_LENGTH_ADDED", "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"}
    ),
    "the reader has a rule for one type, and does not name the type": lambda trial: (
        trial.new == UNTYPED and trial.kinds == {"TYPE_CHANGED"}
    ),
    "alternatives are combined in another way": lambda trial: (
        trial.old.keys() & {"anyOf", "oneOf"} and trial.old.keys() != trial.new.keys()
    ),
}
ACCEPTED = {
    "the writer has a rule for one type, and does not name the type": lambda trial: (
        trial.old == UNTYPED
    ),
    "a value fits several alternatives of oneOf": lambda trial: trial.new == OVERLAPPING,
    "a newly required property has a default": lambda trial: trial.new == DEFAULTED,
}


def random_pair(random, kind, keywords):
    def changed(schema, keyword):
        rest = {key: value for key, value in schema.items() if key != keyword}
        if keyword not in ("if", "then", "properties") and random.random() < 0.4:
            return rest
        return rest | {keyword: random.choice(keywords[keyword])}

    old = {"type": kind}
    for keyword in keywords:
        if keyword in ("if", "then", "properties", "additionalProperties") or random.random() < 0.3:
            old = changed(old, keyword)
    new = old
    for keyword in random.sample(list(keywords), random.randint(1, 2)):
        new = changed(new, keyword)
    return old, new


def trial(old, new, values):
    writer, reader = (Draft7Validator(one, format_checker=FORMATS) for one in (old, new))
    changed = [value for value in values if writer.is_valid(value) and not reader.is_valid(value)]
    return Trial(old, new, set(reasons("JSON", old, new)), changed)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_pair_is_refused_if_and_only_if_a_value_becomes_invalid(seed):
    random = Random(seed)
    trials = [trial(*pair, SCALARS) for pair in product(LEAVES, repeat=2)]
    trials.append(trial(OPTIONAL, DEFAULTED, OBJECTS))
    always = {"if": CONDITION["if"][0], "then": CONDITION["then"][1], "else": CONDITION["else"][1]}
    trials.append(trial(always, always | {"if": CONDITION["if"][1]}, OBJECTS))
    for kind, keywords, values in (
        ("object", OBJECT, OBJECTS),
        ("object", CONDITION, OBJECTS),
        ("array", ARRAY, ARRAYS),
    ):
        trials += [trial(*random_pair(random, kind, keywords), values) for _ in range(120)]
    require_agreement(trials, refused=REFUSED, accepted=ACCEPTED)


def test_a_mutant_that_ignores_conditions_is_caught(monkeypatch):
    monkeypatch.setattr(json_rules, "_condition", lambda *_: json_rules._ANY)
    with pytest.raises(Disagreement, match="kinds=set"):
        test_a_pair_is_refused_if_and_only_if_a_value_becomes_invalid(0)
