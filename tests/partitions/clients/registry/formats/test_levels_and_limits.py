"""What all formats share: the seven levels, the reasons, and the limits."""

import json
from collections.abc import Iterator

import pytest

from partitions.clients.registry import formats
from partitions.clients.registry.formats import limits, parsing
from tests.kits.clients.schema_formats import parsed, record

NARROW, SAME, WIDE = "int", "long", ["null", "long"]


@pytest.mark.parametrize(
    "newest_first, refusing",
    [
        ([], ""),
        ([SAME, SAME], ""),
        ([WIDE], "BACKWARD BACKWARD_TRANSITIVE FULL FULL_TRANSITIVE"),
        ([NARROW], "FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE"),
        ([SAME, WIDE], "BACKWARD_TRANSITIVE FULL_TRANSITIVE"),
        ([SAME, NARROW], "FORWARD_TRANSITIVE FULL_TRANSITIVE"),
    ],
)
def test_levels(newest_first: list[str], refusing: str) -> None:
    earlier = [(9 - age, parsed("AVRO", kind)) for age, kind in enumerate(newest_first)]
    new = parsed("AVRO", SAME)
    assert [one for one in formats.LEVELS if formats.check(one, new, earlier)] == refusing.split()


def test_reasons_name_the_field_and_whom_it_breaks() -> None:
    old, new = (parsed("AVRO", record("Order", **{name: "int"})) for name in ("a", "b"))
    start = "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'Readers with "
    assert formats.messages(formats.check("FULL", new, [(3, old)])) == [
        f"{start}the new schema cannot read data written with version 3: the field Order.b is "
        "missing in version 3, and has no default.'}",
        f"{start}version 3 cannot read data written with the new schema: the field Order.a is "
        "missing in the new schema, and has no default.'}",
        "{oldSchemaVersion: 3}",
    ]


def test_another_format_is_incompatible() -> None:
    [found] = formats.check("BACKWARD", parsed("JSON", {}), [(1, parsed("AVRO", "int"))])
    assert "the schema is AVRO in version 1 and JSON in the new schema" in found.description


def test_earlier_versions_are_read_only_as_far_as_needed() -> None:
    def earlier() -> Iterator[tuple[int, formats.ParsedSchema]]:
        yield 2, parsed("AVRO", WIDE)
        pytest.fail("The first version was read.")

    assert formats.check("FORWARD", parsed("AVRO", SAME), earlier()) == []
    assert formats.check("FULL_TRANSITIVE", parsed("AVRO", SAME), earlier()) != []


def doubling(schema_type: str, last: str, count: int) -> formats.ParsedSchema:
    """Each type names the one before it twice, so there are 2 ** count paths to the first."""
    if schema_type == "AVRO":
        types = [record(f"T{n + 1}", a=f"T{n}", b=f"T{n}") for n in range(count)]
        fields = {f"f{n}": one for n, one in enumerate([record("T0", v=last), *types])}
        return formats.parse("AVRO", json.dumps(record(**fields)), stored=True)
    if schema_type == "PROTOBUF":
        text = "".join(f"message T{n + 1} {{ T{n} a = 1; T{n} b = 2; }}" for n in range(count))
        return parsed("PROTOBUF", f'syntax = "proto3"; {text} message T0 {{ {last} v = 1; }}')
    refs = [{"$ref": f"#/definitions/{n}"} for n in range(count + 1)]
    definitions = {n + 1: {"properties": {"a": refs[n], "b": refs[n]}} for n in range(count)}
    document = refs[count] | {"definitions": definitions | {0: {"type": last}}}
    return formats.parse("JSON", json.dumps(document), stored=True)


@pytest.mark.parametrize("schema_type", formats.TYPES)
def test_exponential_schemas_and_long_chains_are_checked(schema_type: str) -> None:
    other = "bool" if schema_type == "PROTOBUF" else "boolean"
    old, new = (doubling(schema_type, last, 1100) for last in ("string", other))
    assert len(formats.check("BACKWARD", new, [(1, old)])) == 1


def test_a_value_of_exponentially_many_nulls_is_refused() -> None:
    with pytest.raises(formats.InvalidData, match="more values than the limit"):
        doubling("AVRO", "null", 60).decode(b"")


def test_the_number_of_reasons_is_bounded() -> None:
    new = parsed("AVRO", record(**{f"f{n}": "int" for n in range(200)}))
    found = formats.check("BACKWARD", new, [(1, parsed("AVRO", record()))])
    assert len(found) == limits.REASONS_MAX


@pytest.mark.parametrize(
    "text, references, cause",
    [
        (" " * limits.SCHEMA_BYTES_MAX + "{}", {}, "1,048,578 bytes"),
        ('{"items":' * 101 + "{}" + "}" * 101, {}, "deeper than the limit of 100"),
        ("[" * 100_000, {}, "deeper than the limit of 100"),
        ("{}", {str(n): "{}" for n in range(201)}, "201 references"),
        ("{}", {str(n): " " * 2**20 for n in range(9)}, "references have"),
    ],
    ids=["size", "depth", "recursion", "references", "their size"],
)
@pytest.mark.parametrize("schema_type", ["AVRO", "JSON"])
def test_limits(schema_type: str, text: str, references: dict[str, str], cause: str) -> None:
    with pytest.raises(formats.OverLimit, match=cause):
        formats.parse(schema_type, text, references)


@pytest.mark.parametrize("schema_type", ["AVRO", "JSON"])
def test_the_deepest_permitted_schema_is_parsed(schema_type: str) -> None:
    leaf = '"int"' if schema_type == "AVRO" else "true"
    text = '{"type":"array","items":' * limits.DEPTH_MAX + leaf + "}" * limits.DEPTH_MAX
    assert formats.parse(schema_type, text).canonical == text


def test_slow_work_ends_at_the_limit_of_time(monkeypatch: pytest.MonkeyPatch) -> None:
    old, new = (parsed("JSON", {"anyOf": [{"const": n + k} for n in range(30)]}) for k in (0, 1))
    seconds = iter(range(0, 10**6, 4))
    monkeypatch.setattr(limits, "_used_seconds", lambda: next(seconds))
    with pytest.raises(formats.OverLimit, match="check of compatibility takes more than"):
        formats.check("BACKWARD", new, [(1, old)])
    nested = {"properties": {str(n): {"title": ""} for n in range(1000)}}
    with pytest.raises(formats.OverLimit, match="Parsing the schema takes more than"):
        parsed("JSON", {"definitions": {"unused": nested | {"$id": "a"}}})


def test_a_pattern_that_would_fill_the_memory_is_refused() -> None:
    old = parsed("JSON", {"patternProperties": {"((a{999}){999}){999}": {}}})
    with pytest.raises(formats.OverLimit, match="too large"):
        formats.check("BACKWARD", parsed("JSON", {"properties": {"a": {}}}), [(1, old)])


def test_missing_packages_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parsing, "_is_installed", lambda module: module != "grpc_tools")
    formats.require("AVRO")
    with pytest.raises(formats.MissingLibrary, match="pip install grpcio-tools "):
        formats.require()
