"""JSON Schema: the stored text, references, the rules of change, and values."""

import json
import socket
from enum import Enum
from itertools import product
from pathlib import Path
from typing import Literal

import pytest
from jsonschema import Draft7Validator
from pydantic import confloat, conint, create_model

from partitions.clients.registry import formats
from partitions.clients.registry.formats.limits import Budget
from tests.kits.clients.schema_formats import parsed, reasons

STRING, INTEGER, NUMBER = ({"type": name} for name in ("string", "integer", "number"))
MODERN = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
DRAFT_4 = {"$schema": "http://json-schema.org/draft-04/schema#"}


def opened(**properties: object) -> dict[str, object]:
    return {"type": "object", "properties": properties}


def closed(**properties: object) -> dict[str, object]:
    return opened(**properties) | {"additionalProperties": False}


def partial(**properties: object) -> dict[str, object]:
    return opened(**properties) | {"additionalProperties": STRING}


def row(*items: object, more: object = True) -> dict[str, object]:
    return {"type": "array", "items": items, "additionalItems": more}


def patterned(pattern: str, schema: object = STRING) -> dict[str, object]:
    return closed() | {"patternProperties": {pattern: schema}}


def named(pattern: str) -> dict[str, object]:
    return {"propertyNames": {"pattern": pattern}}


NEEDS_A = {"required": ["a"]}
PATTERN = closed() | {"patternProperties": {"^s_": STRING}}
# The second schema of each pair accepts more: it can read the first, but not the other way round.
WIDENINGS = {
    "TYPE_NARROWED": (INTEGER, NUMBER),
    "TYPE_CHANGED": (STRING, {"type": ["null", "string"]}),
    "MAX_LENGTH_ADDED": ({"type": "string", "maxLength": 5}, STRING),
    "MAX_LENGTH_DECREASED": ({"maxLength": 5}, {"maxLength": 6}),
    "MIN_LENGTH_INCREASED": ({"minLength": 5}, {"minLength": 4}),
    "PATTERN_ADDED": (STRING | {"pattern": r"^\p{L}"}, STRING),
    "MAXIMUM_DECREASED": ({"maximum": 5}, {"maximum": 5.5}),
    "MINIMUM_ADDED": (NUMBER | {"minimum": 0}, NUMBER),
    "EXCLUSIVE_MINIMUM_INCREASED": ({"exclusiveMinimum": 1}, {"exclusiveMinimum": 0}),
    "EXCLUSIVE_MAXIMUM_ADDED": (
        DRAFT_4 | {"maximum": 5, "exclusiveMaximum": True},
        DRAFT_4 | {"maximum": 5},
    ),
    "MULTIPLE_OF_ADDED": (NUMBER | {"multipleOf": 2}, NUMBER),
    "MULTIPLE_OF_EXPANDED": ({"multipleOf": 0.3}, {"multipleOf": 0.1}),
    "ENUM_ARRAY_NARROWED": ({"enum": [1]}, {"enum": [True, 1.0]}),
    "MAX_PROPERTIES_DECREASED": ({"maxProperties": 1}, {"maxProperties": 2}),
    "MIN_PROPERTIES_INCREASED": ({"minProperties": 2}, {"minProperties": 1}),
    "REQUIRED_ATTRIBUTE_ADDED": (opened(a=STRING) | NEEDS_A, opened(a=STRING)),
    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL": (opened(a=STRING), opened()),
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL": (closed(), closed(a=STRING)),
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": (
        partial(a=STRING | {"maxLength": 1}),
        partial(),
    ),
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": (
        PATTERN,
        PATTERN | {"properties": {"s_a": {}}},
    ),
    "ADDITIONAL_PROPERTIES_REMOVED": (closed(), opened()),
    "ADDITIONAL_PROPERTIES_NARROWED": (partial(), opened()),
    "UNEVALUATED_PROPERTIES_REMOVED": (
        MODERN | opened() | {"unevaluatedProperties": False},
        MODERN | opened(),
    ),
    "DEPENDENCY_ARRAY_ADDED": (opened() | {"dependencies": {"a": ["b"]}}, opened()),
    "DEPENDENCY_ARRAY_EXTENDED": (
        MODERN | {"dependentRequired": {"a": ["b", "c"]}},
        MODERN | {"dependentRequired": {"a": ["b"]}},
    ),
    "DEPENDENCY_SCHEMA_ADDED": (opened() | {"dependencies": {"a": closed()}}, opened()),
    "SCHEMA_ADDED": ({"type": "array", "items": STRING}, {"type": "array"}),
    "MAX_ITEMS_DECREASED": ({"maxItems": 1}, {"maxItems": 2}),
    "MIN_ITEMS_INCREASED": ({"minItems": 2}, {"minItems": 1}),
    "UNIQUE_ITEMS_ADDED": ({"uniqueItems": True}, {"uniqueItems": False}),
    "ITEM_ADDED_TO_OPEN_CONTENT_MODEL": (row(STRING, STRING), row(STRING)),
    "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL": (
        MODERN | {"prefixItems": [STRING], "items": False},
        MODERN | {"prefixItems": [STRING, STRING], "items": False},
    ),
    "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": (
        row(STRING, INTEGER, more=NUMBER),
        row(STRING, more=NUMBER),
    ),
    "ADDITIONAL_ITEMS_REMOVED": (row(STRING, more=False), row(STRING)),
    "SUM_TYPE_NARROWED": ({"oneOf": [STRING]}, {"oneOf": [NUMBER, STRING]}),
    "PRODUCT_TYPE_EXTENDED": ({"allOf": [STRING, {"enum": ["a"]}]}, {"allOf": [STRING]}),
    "COMBINED_TYPE_CHANGED": ({"oneOf": [STRING, NUMBER]}, {"anyOf": [STRING, NUMBER]}),
    "COMBINED_TYPE_SUBSCHEMAS_CHANGED": (
        {"anyOf": [INTEGER, STRING]},
        {"anyOf": [STRING, NUMBER]},
    ),
    "NOT_TYPE_EXTENDED": ({"not": NUMBER}, {"not": INTEGER}),
}


@pytest.mark.parametrize("kind", WIDENINGS)
def test_a_schema_may_widen_but_not_narrow(kind: str) -> None:
    narrow, wide = WIDENINGS[kind]
    assert reasons("JSON", narrow, wide) == []
    assert reasons("JSON", wide, narrow)[-1:] == [kind]


NEWLY_REQUIRED = ["REQUIRED_ATTRIBUTE_ADDED"]
RULES = {
    "annotations change": (STRING | {"title": "a"}, STRING | {"description": "b"}, []),
    "anything is permitted": (closed(a=STRING), {}, []),
    "a pattern changes": ({"pattern": "a"}, {"pattern": "b"}, ["PATTERN_CHANGED"]),
    "a constant changes": ({"const": 1}, {"const": 2}, ["ENUM_ARRAY_CHANGED"]),
    "a multiple changes": ({"multipleOf": 2}, {"multipleOf": 3}, ["MULTIPLE_OF_CHANGED"]),
    "a typed enum grows": (STRING | {"enum": ["a"]}, STRING | {"enum": ["a", "b"]}, []),
    "an open object names a free property": (opened(), opened(a={}), []),
    "a required property has a default": (closed(), closed(a={"default": 1}) | NEEDS_A, []),
    "a required property is new": (
        closed(),
        closed(a=STRING) | NEEDS_A,
        ["REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"],
    ),
    "a name without a schema is required": (opened(), opened() | NEEDS_A, NEWLY_REQUIRED),
    "a free property is required": (
        opened(),
        opened(a={}) | NEEDS_A,
        ["REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"],
    ),
    "a required name is declared": (opened() | NEEDS_A, opened(a={}) | NEEDS_A, []),
    "a branch requires more": (
        opened() | {"if": NEEDS_A, "then": {"required": ["b"]}},
        opened() | {"if": NEEDS_A, "then": {"required": ["b", "c"]}},
        [*NEWLY_REQUIRED, "COMBINED_TYPE_SUBSCHEMAS_CHANGED"],
    ),
    "a branch is new": ({"if": NEEDS_A}, {"if": NEEDS_A, "else": STRING}, ["SCHEMA_ADDED"]),
    "a pattern's numbers are narrowed": (
        {"patternProperties": {"a": NUMBER}},
        {"patternProperties": {"a": INTEGER}},
        ["TYPE_NARROWED"],
    ),
    "a pattern matches more": (patterned("^[a-z]+$"), patterned("^[a-z0-9]+$"), []),
    "a pattern matches less": (
        patterned("^(s|t)_"),
        patterned("^s_"),
        ["PATTERN_PROPERTY_REMOVED"],
    ),
    "a pattern matches more, with another type": (
        patterned("^s_"),
        patterned("^[st]_", INTEGER),
        ["PATTERN_PROPERTY_REMOVED"],
    ),
    "a pattern is spelled anew": (
        {"patternProperties": {".*": STRING}},
        {"patternProperties": {"^.*$": STRING}},
        [],
    ),
    "a pattern matches more in an open object": (
        {"patternProperties": {"^s_": STRING}},
        {"patternProperties": {"^s": STRING}},
        ["PATTERN_PROPERTY_ADDED"],
    ),
    "more names are permitted": (named("^[a-z]+$"), named("^[a-z0-9_]+$"), []),
    "fewer names are permitted": (named(r"^\w+$"), named("^[a-z]+$"), ["PROPERTY_NAMES_NARROWED"]),
    "a closed object's names fit": (closed(a=STRING), closed(a=STRING) | named("^[a-z]+$"), []),
    "a closed object's names do not fit": (
        closed(A=STRING),
        closed(A=STRING) | named("^[a-z]+$"),
        ["PROPERTY_NAMES_NARROWED"],
    ),
    "more items count": ({"contains": {"pattern": "^a"}}, {"contains": {"pattern": "^[ab]"}}, []),
    "a condition requires what its object does": (
        opened() | NEEDS_A | {"if": opened(a=STRING), "else": {"required": ["b"]}},
        opened() | NEEDS_A | {"if": opened(a=STRING) | NEEDS_A, "else": {"required": ["b"]}},
        [],
    ),
    "a format grows": (INTEGER | {"format": "int32"}, NUMBER | {"format": "double"}, []),
    "a format shrinks": (
        INTEGER | {"format": "int64"},
        INTEGER | {"format": "int32"},
        ["TYPE_NARROWED"],
    ),
    "a narrow format is added": (INTEGER, INTEGER | {"format": "int32"}, ["TYPE_NARROWED"]),
    "a format holds all listed values": (
        INTEGER | {"enum": [1, 2]},
        INTEGER | {"enum": [1, 2], "format": "int32"},
        [],
    ),
    "a new property has a rule in one of several conditions": (
        closed(a=STRING) | {"allOf": [{"if": NEEDS_A, "then": opened(a=STRING)}]},
        closed(a=STRING, b={}) | {"allOf": [{"if": NEEDS_A, "then": opened(a=STRING, b=STRING)}]},
        [],
    ),
    "a branch may admit what unevaluatedProperties forbids": (
        MODERN | {"unevaluatedProperties": False, "if": opened(a={}), "then": opened()},
        MODERN | {"unevaluatedProperties": False, "if": opened(a={}), "then": opened(a=STRING)},
        ["PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "COMBINED_TYPE_SUBSCHEMAS_CHANGED"],
    ),
    "the widest format is added": (INTEGER, INTEGER | {"format": "int64"}, []),
    "a time of Connect gets another unit": (
        INTEGER | {"title": "io.debezium.time.Timestamp"},
        INTEGER | {"title": "io.debezium.time.MicroTimestamp"},
        ["TYPE_CHANGED"],
    ),
    "a type of Connect shrinks": (
        NUMBER | {"connect.type": "float64"},
        NUMBER | {"connect.type": "float32"},
        ["TYPE_NARROWED"],
    ),
    "a time becomes a date": ({"format": "date-time"}, {"format": "date"}, ["TYPE_CHANGED"]),
    "another format changes": ({"format": "email"}, {"format": "idn-email"}, []),
    "a forbidden property is removed": (closed(a=False), closed(), []),
    "alternatives are paired as well as can be": (
        {"anyOf": [INTEGER, NUMBER]},
        {"anyOf": [NUMBER, INTEGER]},
        [],
    ),
    "a property moves into a definition": (
        opened(a=STRING),
        opened(a={"$ref": "#/definitions/s"}) | {"definitions": {"s": STRING}},
        [],
    ),
    "a recursive schema breaks": (
        closed(next={"$ref": "#"}, a=NUMBER),
        closed(next={"$ref": "#"}, a=INTEGER),
        ["TYPE_NARROWED"],
    ),
}


@pytest.mark.parametrize("rule", RULES)
def test_rule(rule: str) -> None:
    old, new, kinds = RULES[rule]
    assert reasons("JSON", old, new) == kinds


def test_the_work_for_many_conditions_follows_their_number(monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[object] = []
    monkeypatch.setattr(Budget, "step", lambda _: steps.append(1))

    def work(count: int) -> int:
        rules = [{"if": opened(a={"const": n}), "then": opened(b=INTEGER)} for n in range(count)]
        looser = rules[1] | {"then": opened(b=NUMBER)}
        steps.clear()
        assert not reasons("JSON", {"allOf": rules}, {"allOf": [*rules[3:], looser, rules[0]]})
        return len(steps)

    assert work(40) < 5 * work(10)


def test_the_lenient_policy_lets_open_objects_gain_optional_properties() -> None:
    assert reasons("JSON", opened(), opened(a=STRING), lenient=True) == []
    assert reasons("JSON", opened(), opened(a=STRING) | NEEDS_A, lenient=True) != []


def test_what_fits_only_by_a_false_assumption_is_found() -> None:
    """`inner` is first judged inside `outer`, which breaks, but where that is forgiven."""

    def schema(kind: object, spare: list[object]) -> object:
        outer, inner = ({"$ref": f"#/definitions/{name}"} for name in ("outer", "inner"))
        definitions = {"outer": opened(i=inner, n=kind), "inner": opened(o=outer)}
        return opened(a={"anyOf": [outer, *spare]}, b=inner) | {"definitions": definitions}

    assert reasons("JSON", schema(NUMBER, []), schema(INTEGER, [{}])) == ["TYPE_NARROWED"]


def test_the_stored_text_keeps_the_order_unless_it_is_normalized() -> None:
    schema = formats.parse("JSON", '{ "type": "object",\n "properties": {"é": {}, "a": {}} }')
    assert schema.canonical == '{"type":"object","properties":{"é":{},"a":{}}}'
    assert schema.normalized == '{"properties":{"a":{},"é":{}},"type":"object"}'


@pytest.mark.parametrize("base", [{}, {"$id": "https://shop.example/a/order.json"}, MODERN])
@pytest.mark.parametrize(
    "name", ["place.json", "./b/place.json", "https://x.example/place", "urn:p"]
)
def test_references_are_found_by_their_name(base: dict[str, str], name: str) -> None:
    text = json.dumps(base | opened(to={"$ref": f"{name}#/definitions/place"}))
    place = json.dumps({"definitions": {"place": opened(zip={"$ref": "zip.json"})}})
    old, new = (
        formats.parse("JSON", text, {"zip.json": json.dumps(kind), name: place})
        for kind in (STRING, INTEGER)
    )
    assert [one.kind for one in formats.check("BACKWARD", new, [(1, old)])] == ["TYPE_CHANGED"]
    assert new.decode(new.encode(b' {"to": {"zip": 1}} ')).value == {"to": {"zip": 1}}
    with pytest.raises(formats.InvalidData, match=r"The field to\.zip does not fit"):
        old.encode(b'{"to": {"zip": 1}}')


def test_a_ref_reads_no_file_and_opens_no_connection(tmp_path: Path) -> None:
    (path := tmp_path / "there.json").write_text("{}")
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/s.json"
        for ref in (path.as_uri(), str(path), url):
            for schema in ({"$ref": ref}, {"if": {"$ref": ref}}):
                with pytest.raises(formats.InvalidSchema, match="never read"):
                    parsed("JSON", schema)
        assert parsed("JSON", {"$schema": url, "$id": url}).encode(b"1") == b"1"
        with pytest.raises(formats.InvalidData, match="cannot be applied"):
            parsed("JSON", MODERN | {"$dynamicRef": url}).encode(b"1")
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


@pytest.mark.parametrize(
    "text, cause",
    [
        ('{"type": "object",}', "not JSON: .* line 1, column"),
        ("[]", "is an object, true or false"),
        ('{"properties": {"a": {"type": "text"}}}', "invalid at #/properties/a/type"),
        ('{"minimum": NaN}', "not finite"),
        ('{"title": "\\ud800"}', "surrogate"),
        ('{"$ref": "#"}', "is a circular reference"),
        ('{"$ref": "#/title", "title": "a"}', "is not a schema"),
        ('{"$ref": "#/x", "x": {"items": {"$id": 1}}}', "malformed"),
    ],
)
def test_invalid_schemas_are_refused_with_the_cause(text: str, cause: str) -> None:
    with pytest.raises(formats.InvalidSchema, match=cause):
        formats.parse("JSON", text)


def test_a_malformed_stored_schema_refuses_values_with_a_sentence() -> None:
    with pytest.raises(formats.InvalidData, match="cannot be applied"):
        formats.parse("JSON", '{"multipleOf": 0}', stored=True).encode(b"1.5")


@pytest.mark.parametrize(
    "demand, good, bad",
    [
        ({"multipleOf": 0.01}, "19.99", "19.995"),
        ({"pattern": r"^(?<name>\p{L}+)$"}, '"Zoë"', '"Z0"'),
    ],
)
def test_values_have_decimal_multiples_and_unicode_patterns(
    demand: dict[str, object], good: str, bad: str
) -> None:
    schema = parsed("JSON", MODERN | {"items": {"$ref": "a"}}, a=MODERN | demand)
    assert schema.encode(f"[{good}, null]".encode())
    with pytest.raises(formats.InvalidData, match="does not fit"):
        schema.encode(f"[{bad}]".encode())


@pytest.mark.parametrize("draft", ["draft-04", "draft-07", "draft/2019-09", "draft/2020-12"])
@pytest.mark.parametrize(
    "flaw",
    [
        {"examples": "x", "description": None, "deprecated": "yes"},
        {"required": True, "minItems": "1"},
        {"$id": "#/properties/a"},
        {"$id": "#id1"},
        {"allOf": [], "definitions": {"unused": {"type": "text"}}},
    ],
)
def test_harmless_flaws_are_kept_and_change_nothing(draft: str, flaw: dict[str, object]) -> None:
    document = {
        "$schema": f"https://json-schema.org/{draft}/schema",
        "required": [],
        "properties": {"a": {"type": "string", "not": {"$ref": "#/definitions/x"}} | flaw},
        "definitions": {"x": {"enum": ["x"]}},
    }
    schema = parsed("JSON", document)
    assert json.loads(schema.canonical) == document
    assert schema.encode(b'{"a": "y"}')
    with pytest.raises(formats.InvalidData, match="does not fit"):
        schema.encode(b'{"a": "x"}')


def test_numbers_keep_all_their_digits() -> None:
    text = '{"maximum":99999999999999999999.99,"minimum":1e-400,"multipleOf":0.01}'
    assert formats.parse("JSON", text).canonical == formats.parse("JSON", text).normalized == text


def model(kind: object) -> dict[str, object]:
    return create_model("Order", field=(kind, ...)).model_json_schema()


COLOUR = Enum("Colour", {"RED": "red", "BLUE": "blue"})


@pytest.mark.parametrize(
    "narrow, wide",
    [
        (COLOUR, COLOUR | None),
        (list[COLOUR], list[COLOUR | None] | None),
        (Literal["red"], COLOUR),
        (Literal["a"], Literal["a", "b"] | None),
        (Literal["a"] | None, Literal["a", "b"] | None),
        (Literal["a"], Literal["a", 1]),
        (Literal["a", "b"], Literal["a", "b"] | int),
        (conint(gt=0), conint(ge=0) | None),
        (confloat(le=1), confloat(lt=2)),
        (tuple[int, int], tuple[int, float]),
        (tuple[int, COLOUR] | None, tuple[int, str] | None),
    ],
)
def test_a_pydantic_field_may_widen_but_not_narrow(narrow: object, wide: object) -> None:
    assert not reasons("JSON", model(narrow), model(wide))
    assert reasons("JSON", model(wide), model(narrow))


@pytest.mark.parametrize("kind, step", [(INTEGER, 1), (NUMBER, 0.25)])
def test_a_bound_may_change_if_it_loses_no_value(kind: dict[str, str], step: float) -> None:
    keywords = ("minimum", "exclusiveMinimum", "maximum", "exclusiveMaximum")
    schemas = [kind | {keyword: limit} for keyword in keywords for limit in (-1, 0, 0.5, 1)]
    valid = [
        {n for n in range(-6, 7) if Draft7Validator(one).is_valid(n * step)} for one in schemas
    ]
    for (old, written), (new, read) in product(zip(schemas, valid, strict=True), repeat=2):
        assert (not reasons("JSON", old, new)) == (written <= read), (old, new)


def test_without_a_draft_tuples_count_only_between_versions_that_have_them() -> None:
    numbers, texts = ({"type": "array", "prefixItems": [one]} for one in (INTEGER, STRING))
    assert reasons("JSON", numbers, texts) == reasons("JSON", MODERN | numbers, texts) != []
    assert not reasons("JSON", {"type": "array"}, texts)
    assert not reasons("JSON", DRAFT_4 | numbers, DRAFT_4 | texts)
    assert not reasons("JSON", numbers | {"maxItems": 1}, {"prefixItems": [INTEGER, STRING]})
    assert not reasons("JSON", numbers, {"prefixItems": [{"$ref": "#/nowhere"}, 5]})
    assert parsed("JSON", numbers).encode(b'["a"]')
