"""`quorate schema` with a registry of another make. The manual's page uses ours."""

import json

import pytest

from metadata.input.files import InvalidFile
from partitions.clients.tools.registry_client.files import read_schema
from tests.kits.clients.registry_client import ORDER, PLACE

CHECK = "POST /compatibility/subjects/place/versions"


@pytest.fixture
def avsc(tmp_path):
    (tmp_path / "place.avsc").write_text(json.dumps(PLACE))
    return str(tmp_path / "place.avsc")


def test_list_asks_for_each_subject_only_if_it_must(quorate, registry):
    registry.add("a%2Fb", 1, "{}", schemaType="JSON")
    registry.add("c", 2, '"int"')
    registry.responses["GET /subjects"] = ["c", "a/b"]
    rows = json.loads(quorate("schema", "list", "-o", "json").out)
    assert [(row["id"], row["type"]) for row in rows] == [(1, "JSON"), (2, "AVRO")]
    registry.responses["GET /schemas"] = [registry.responses["GET /subjects/c/versions/1"]]
    registry.requests.clear()
    assert json.loads(quorate("schema", "list", "-o", "json").out) == rows
    assert not any("/subjects/c" in line for line, _, _ in registry.requests)


def test_get_prints_a_file_that_can_be_registered(quorate, registry):
    registry.add_order("orders-value")
    for which in (["orders-value"], ["--id", "7"]):
        result = quorate("schema", "get", *which)
        assert json.loads(result.out) == ORDER
        assert result.err.endswith("id 7, AVRO\n--reference Place=place:1\n")
    assert quorate("schema", "get", "orders-value", "--id", "7").code == 2


def test_register_resolves_references_and_finds_the_version(quorate, registry):
    registry.add("place", 6, PLACE)
    registry.responses["POST /subjects/s/versions"] = {"id": 7}
    registry.responses["POST /subjects/s"] = {"schema": "", "version": 3}
    result = quorate("schema", "register", "s", "-", "-r", "p.proto=place", stdin=b"message M {}")
    assert " ".join(result.out.split()) == "subject: s version: 3 id: 7 type: PROTOBUF"
    assert registry.requests[1][2] == {
        "schema": "message M {}",
        "schemaType": "PROTOBUF",
        "references": [{"name": "p.proto", "subject": "place", "version": 1}],
    }


@pytest.mark.parametrize("command", ["check", "register"])
@pytest.mark.parametrize("path", [CHECK, f"{CHECK}/latest"])
def test_a_refusal_prints_the_reasons(quorate, registry, avsc, command, path):
    registry.add("place", 6, PLACE)
    messages = [
        "{errorType:'A', description:'The field 'zip' breaks', additionalInfo:'zip'}",
        '{errorType:"B", description:"It is open\'}',
        "in other words",
        "{oldSchemaVersion: 1}",
    ]
    registry.responses[path] = {"is_compatible": False, "messages": messages}
    registry.responses["POST /subjects/place/versions"] = 409
    registry.responses["GET /config"] = {"compatibilityLevel": "FULL"}
    result = quorate("schema", command, "place", avsc)
    assert (result.code, result.out) == (1, "The field 'zip' breaks\nIt is open\nin other words\n")
    assert "(FULL)" in result.err
    assert json.loads(quorate("schema", command, "place", avsc, "-o", "json").out)["reasons"]


def test_a_check_of_a_new_subject_says_that_nothing_was_compared(quorate, registry, avsc):
    registry.responses |= {CHECK: 40401, "GET /config": {"compatibilityLevel": "FULL"}}
    result = quorate("schema", "check", "place", avsc)
    assert result.code == 0 and "nothing was compared" in result.err
    assert quorate("schema", "check", "place", avsc, "--version", "2").code == 1


def test_a_dry_run_only_reads_the_versions(quorate, registry):
    registry.responses |= {"GET /subjects/s/versions": [1, 2], "GET /subjects/t/versions": 40401}
    result = quorate("schema", "delete", "s", "--dry-run", "-o", "json")
    assert '"versions": [1, 2], "outcome": "would be deleted"' in result.out
    assert '"not_found"' in quorate("schema", "delete", "t", "--dry-run", "-o", "json").err
    assert len(registry.requests) == 2


def test_a_permanent_deletion_follows_a_soft_one(quorate, registry):
    registry.responses |= {"DELETE /subjects/s": 40404, "DELETE /subjects/s?permanent=true": [1]}
    assert "already deleted" in quorate("schema", "delete", "s").err
    assert quorate("schema", "delete", "").code == 2
    assert len(registry.requests) == 1
    assert "deleted permanently" in quorate("schema", "delete", "s", "--permanent").out


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(
    "text, kind",
    [
        ('// é\nsyntax = "proto3";\n', "PROTOBUF"),
        ('{"type": "record",\n"doc": "é"}\n', "AVRO"),
        ('["null", "a.B"]\n', "AVRO"),
        ('{"type": "object"}\n', "JSON"),
    ],
)
def test_files_are_read_as_windows_saves_them(tmp_path, encoding, text, kind):
    (tmp_path / "s.txt").write_text(text, encoding, newline="\r\n")
    assert read_schema(tmp_path / "s.txt", None) == (kind, text)


@pytest.mark.parametrize(
    "text, cause",
    [
        ('{"type": "string"}', "give --type"),
        ('{"schema": "{}"}', "inside a request"),
        ('/* a\ncomment */ {"type":\n}', "line 3: this is not JSON"),
        ("protocol P {}", "Avro IDL"),
        ("\n", "empty"),
    ],
)
def test_unclear_files_are_refused(tmp_path, text, cause):
    (tmp_path / "s.json").write_text(text)
    with pytest.raises(InvalidFile, match=cause):
        read_schema(tmp_path / "s.json", None)


def test_a_check_tells_that_an_incompatible_schema_is_an_earlier_version(quorate, registry, avsc):
    registry.add("place", 6, PLACE)
    registry.responses[CHECK] = {"is_compatible": False, "messages": ["It breaks."]}
    registry.responses["POST /subjects/place"] = {"schema": "", "version": 1}
    registry.responses["GET /config"] = {"compatibilityLevel": "FULL"}
    result = quorate("schema", "check", "place", avsc)
    assert (result.code, result.out) == (1, "It breaks.\n")
    assert "is version 1 of place already" in result.err


def test_a_tree_is_registered_in_the_order_of_its_imports(quorate, registry, tmp_path):
    for name, text in {
        "own/a/order.proto": 'import "z.proto"; import "google/type/date.proto"; '
        "message O { Z z = 1; }",
        "own/z.proto": 'import "far.proto"; message Z { Far f = 1; }',
        "vendor/far.proto": "message Far {}",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f'syntax = "proto3"; {text}')
    command = [
        "schema",
        "register-tree",
        str(tmp_path / "own"),
        "--subject",
        "a/order.proto=o-value",
    ]
    assert 'the import "far.proto" is not in' in quorate(*command).err
    command += ["-I", str(tmp_path / "vendor")]
    assert (quorate(*command, "--dry-run").code, registry.requests) == (0, [])
    for number, subject in enumerate(["far.proto", "z.proto", "a%2Forder.proto", "o-value"], 1):
        registry.responses[f"POST /subjects/{subject}/versions"] = {"id": number, "version": number}
    assert [row["id"] for row in json.loads(quorate(*command, "-o", "json").out)] == [1, 2, 3, 4]
    reference = {"name": "z.proto", "subject": "z.proto", "version": 2}
    assert registry.requests[-1][2]["references"] == [reference]
    (tmp_path / "own/broken.proto").write_text("message {")
    registry.requests.clear()
    assert ("broken.proto" in quorate(*command).err, registry.requests) == (True, [])
