"""Protobuf: text and descriptors, imports, the rules of change, and values as JSON."""

import base64
import json
from pathlib import Path

import pytest
from google.protobuf import api_pb2, descriptor_pb2, struct_pb2
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from partitions.clients.registry import admission, formats
from partitions.clients.registry.formats import protobuf_text, protoc

P2, P3 = 'syntax = "proto2"; ', 'syntax = "proto3"; '


def proto(text: str, references: dict[str, str] | None = None) -> formats.ParsedSchema:
    return formats.parse("PROTOBUF", text, references)


def serialized(file: FileDescriptorProto) -> str:
    return base64.b64encode(file.SerializeToString()).decode()


def descriptor(schema: formats.ParsedSchema) -> FileDescriptorProto:
    return FileDescriptorProto.FromString(base64.b64decode(schema.formatted("serialized")))


SCALAR, NAMED = "FIELD_SCALAR_KIND_CHANGED", "FIELD_NAMED_TYPE_CHANGED"
LABEL, SINGLE = "FIELD_NUMERIC_LABEL_CHANGED", "FIELD_LABEL_CHANGED"
TWO, ONEOF = "int32 a = 1; int32 b = 2;", "oneof o { int32 a = 1; int32 b = 2; }"
AB = "message A {} message B {} "
RULES_3 = {
    "a field is added": ("", "int32 a = 1;", None),
    "a field is removed": ("int32 a = 1;", "", None),
    "a field is renamed": ("int32 a = 1;", "int32 b = 1;", None),
    "varints grow": ("uint32 a = 1; bool b = 2;", "int64 a = 1; uint32 b = 2;", None),
    "a varint shrinks": ("int64 a = 1;", "int32 a = 1;", SCALAR),
    "a varint loses its sign": ("int32 a = 1;", "uint64 a = 1;", SCALAR),
    "a varint becomes a flag": ("int32 a = 1;", "bool a = 1;", SCALAR),
    "an enum is too small": ("int64 a = 1;", "enum E { Z = 0; } E a = 1;", SCALAR),
    "a zigzag shrinks": ("sint64 a = 1;", "sint32 a = 1;", SCALAR),
    "a map's keys shrink": ("map<int64, bool> a = 1;", "map<int32, bool> a = 1;", SCALAR),
    "an enum is a varint": ("int32 a = 1;", "enum E { Z = 0; } E a = 1;", None),
    "an enum changes": ("enum E { Z = 0; Y = 1; } E a = 1;", "enum F { X = 0; } F a = 1;", None),
    "a zigzag grows": ("sint32 a = 1;", "sint64 a = 1;", None),
    "a varint becomes a zigzag": ("int32 a = 1;", "sint32 a = 1;", SCALAR),
    "a string becomes bytes": ("string a = 1;", "bytes a = 1;", None),
    "a number becomes a string": ("int32 a = 1;", "string a = 1;", SCALAR),
    "a fixed gets a sign": ("fixed32 a = 1;", "sfixed32 a = 1;", SCALAR),
    "a fixed grows": ("fixed32 a = 1;", "fixed64 a = 1;", SCALAR),
    "a float becomes a double": ("float a = 1;", "double a = 1;", SCALAR),
    "bytes become a message": (AB + "bytes a = 1;", AB + "A a = 1;", "FIELD_KIND_CHANGED"),
    "a field gets another message": (AB + "A a = 1;", AB + "B a = 1;", NAMED),
    "a string is repeated no more": ("repeated string a = 1;", "optional string a = 1;", SINGLE),
    "a message is repeated no more": (AB + "repeated A a = 1;", AB + "A a = 1;", SINGLE),
    "bytes become a string": ("bytes a = 1;", "string a = 1;", SCALAR),
    "a name gets another number": ("int32 a = 1;", "int32 a = 2;", "FIELD_NUMBER_CHANGED"),
    "a name leaves a reserved number": ("int32 a = 1;", "reserved 1; string a = 2;", None),
    "a name returns to a reserved number": ("reserved 1; string a = 2;", "int32 a = 1;", None),
    "a name leaves a deprecated field": (
        "int32 a = 1;",
        "int32 old_a = 1 [deprecated = true]; string a = 2;",
        None,
    ),
    "a name leaves a reserved number for a used one": (
        TWO,
        "reserved 1; int32 a = 2;",
        "FIELD_NUMBER_CHANGED",
    ),
    "the next number is reserved": (
        "int32 a = 2;",
        "reserved 1; int32 a = 3;",
        "FIELD_NUMBER_CHANGED",
    ),
    "a value leaves a reserved number": (
        "enum E { Z = 0; Y = 1; }",
        "enum E { Z = 0; reserved 1; Y = 2; }",
        None,
    ),
    "a message is repeated": (AB + "A a = 1;", AB + "repeated A a = 1;", None),
    "a number is repeated no more": ("repeated int32 a = 1;", "int32 a = 1;", LABEL),
    "an optional number is repeated": ("optional int32 a = 1;", "repeated int32 a = 1;", LABEL),
    "fields become optional": (TWO, "optional int32 a = 1; optional int32 b = 2;", None),
    "a map is renamed": ("map<int32, bool> a = 1;", "map<int64, bool> b = 1;", None),
    "a map's values change": ("map<int32, bool> a = 1;", "map<int32, string> a = 1;", SCALAR),
    "a map is removed": ("map<int32, bool> a = 1;", "", None),
    "a message is added": ("", AB, None),
    "a message is removed": (AB, "message A {}", "MESSAGE_REMOVED"),
    "messages change places": (AB, "message B {} message A {}", None),
    "a oneof gains a field": ("oneof o { int32 a = 1; }", ONEOF, None),
    "a oneof loses a field": (ONEOF, "oneof o { int32 a = 1; }", "ONEOF_FIELD_REMOVED"),
    "a oneof goes as a whole": (ONEOF, "", None),
    "a oneof is renamed": (ONEOF, ONEOF.replace("oneof o", "oneof p"), None),
    "a oneof is dissolved": (ONEOF, TWO, None),
    "one field moves into a new oneof": ("int32 a = 1;", ONEOF, None),
    "two fields move into a oneof": (TWO, ONEOF, "MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
    "a field joins a oneof": (
        "oneof o { int32 a = 1; } int32 b = 2;",
        ONEOF,
        "FIELD_MOVED_TO_EXISTING_ONEOF",
    ),
    "a field changes as it moves": ("string a = 1;", ONEOF, SCALAR),
}
RULES_2 = {
    "a required field is added": ("", "required int32 a = 1;", "REQUIRED_FIELD_ADDED"),
    "a required field is removed": ("required int32 a = 1;", "", "REQUIRED_FIELD_REMOVED"),
    "a number becomes required": ("optional int32 a = 1;", "required int32 a = 1;", LABEL),
    "a string becomes required": (
        "optional string a = 1;",
        "required string a = 1;",
        "REQUIRED_FIELD_ADDED",
    ),
    "a message becomes required": (
        AB + "optional A a = 1;",
        AB + "required A a = 1;",
        "REQUIRED_FIELD_ADDED",
    ),
    "a required enum loses a value": (
        "enum E { Z = 0; Y = 1; } required E a = 1;",
        "enum E { Z = 0; } required E a = 1;",
        "REQUIRED_ENUM_NARROWED",
    ),
    "a group's field changes": (
        "optional group G = 1 { optional int32 a = 2; }",
        "optional group G = 1 { optional string a = 2; }",
        SCALAR,
    ),
}


@pytest.mark.parametrize("syntax, rules", [(P3, RULES_3), (P2, RULES_2)], ids=["3", "2"])
def test_rules(syntax: str, rules: dict[str, tuple[str, str, str | None]]) -> None:
    """Each rule has a message of its own in one pair of files, so that protoc runs only twice."""
    names = {rule: "".join(filter(str.isalpha, rule.title())) for rule in rules}
    old, new = (
        proto(
            syntax + "".join(f"message {names[rule]} {{ {rules[rule][side]} }}" for rule in rules)
        )
        for side in (0, 1)
    )
    found = formats.check("BACKWARD", new, [(1, old)])
    verdicts = {
        rule: [one.kind for one in found if f" {name}." in one.field]
        for rule, name in names.items()
    }
    assert verdicts == {rule: [kind] if kind else [] for rule, (_, _, kind) in rules.items()}
    assert len(found) == sum(map(len, verdicts.values()))


def test_another_package_is_incompatible() -> None:
    old, new = (proto(f"{P3} package {name}; message M {{ M m = 1; }}") for name in "ab")
    assert [one.kind for one in formats.check("BACKWARD", new, [(1, old)])] == ["PACKAGE_CHANGED"]


def test_a_change_in_a_reference_is_found() -> None:
    text = P3 + 'import "a/p.proto"; message M { P p = 1; }'
    old, new = (
        proto(text, {"a/p.proto": f"{P3} message P {{ {kind} zip = 1; }}"})
        for kind in ("int32", "string")
    )
    [found] = formats.check("FORWARD", new, [(4, old)])
    assert found.description == (
        "Readers with version 4 cannot read data written with the new schema: the field P.zip "
        "(number 1) is string in the new schema, but int32 in version 4."
    )


ORDER = """// An order.
syntax = 'proto3'; package shop;
import "google/type/money.proto"; import /* "not.proto" */ "google/protobuf/timestamp.proto";
import "confluent/type/decimal.proto";
option java_package = "import \\"x\\"";
message Order {
  google.protobuf.Timestamp at = 3 [json_name = "when"];
  oneof pay { google.type.Money cash = 5; confluent.type.Decimal credit = 4; }
  map<string, Line> lines = 2;
  optional string note = 1 [(confluent.field_meta).tags = "PII"];
  message Line { int64 count = 1; }
  reserved 9 to max, 7;
}"""


def test_the_stored_text() -> None:
    assert proto(ORDER).canonical == (
        """syntax = "proto3";
package shop;

import "google/type/money.proto";
import "google/protobuf/timestamp.proto";
import "confluent/type/decimal.proto";
import "confluent/meta.proto";

option java_package = "import \\"x\\"";

message Order {
  reserved 9 to max, 7;

  .google.protobuf.Timestamp at = 3 [json_name = "when"];
  map<string, .shop.Order.Line> lines = 2;
  optional string note = 1 [(confluent.field_meta) = { tags: "PII" }];

  oneof pay {
    .google.type.Money cash = 5;
    .confluent.type.Decimal credit = 4;
  }

  message Line {
    int64 count = 1;
  }
}
"""
    )


def test_text_and_descriptor_are_the_same_schema() -> None:
    schema = proto(ORDER)
    assert proto(schema.formatted("serialized")).canonical == schema.canonical


def test_normalization_orders_imports_fields_and_reservations() -> None:
    text = proto(ORDER).normalized
    parts = [
        "confluent/meta",
        "google/type",
        "reserved 7;",
        "note",
        "lines",
        " at",
        "credit",
        "cash",
    ]
    assert sorted(parts, key=text.index) == parts


@pytest.mark.parametrize("module", [api_pb2, struct_pb2, descriptor_pb2])
def test_a_generated_descriptor_survives_the_text(module: object) -> None:
    file = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
    if module is descriptor_pb2:  # A copy under another name does not clash with the real one.
        file = FileDescriptorProto.FromString(
            file.SerializeToString().replace(b"google.protobuf", b"gaggle.protobuf")
        )
    ours = descriptor(proto(serialized(file)))

    def plain(messages: list[descriptor_pb2.DescriptorProto]) -> list[object]:
        for message in messages:
            plain(message.nested_type)
            for field in message.field:
                field.ClearField("json_name")
        return list(messages)

    assert plain(ours.message_type) == plain(file.message_type)
    assert (ours.enum_type, ours.options) == (file.enum_type, file.options)


@pytest.mark.parametrize(
    "text",
    [
        P2 + 'message M { optional bytes b = 1 [default = "\\377\\""]; extensions 5 to 9; '
        'optional string s = 2 [default = "é\\n"]; repeated group G = 3 { required bool a = 4; } } '
        "extend M { optional double x = 5 [default = -inf]; } "
        "service S { rpc Do (stream M) returns (M) { option deprecated = true; } }",
        'edition = "2023"; message M { reserved old; int32 a = 1 '
        "[features.field_presence = IMPLICIT]; M m = 2 [features.message_encoding = DELIMITED]; }",
        'edition = "2024"; message M { int32 a = 1; }',
    ],
    ids=["proto2", "editions", "edition 2024"],
)
def test_other_syntaxes_survive_the_stored_text(text: str) -> None:
    schema = proto(text)
    assert descriptor(proto(schema.canonical + " ")) == descriptor(schema)


@pytest.mark.parametrize(
    ("head", "tags"),
    [
        ("", "map<string, string> tags = 1;"),
        ("option features.message_encoding = DELIMITED;", "map<string, M> tags = 1;"),
        ("", "map<int32, string> tags = 1 [features.utf8_validation = NONE];"),
        (
            'import "google/protobuf/descriptor.proto"; '
            'import "google/protobuf/java_features.proto"; '
            "option features.(pb.java).legacy_closed_enum = true;",
            "map<string, string> tags = 1;",
        ),
    ],
    ids=["plain", "delimited", "features of the map", "features of a language"],
)
def test_an_edition_may_have_a_message_after_a_map(head: str, tags: str) -> None:
    text = f'edition = "2023"; {head} message M {{ {tags} message In {{ int32 n = 1; }} }}'
    sent = descriptor(proto(text))
    sent.message_type[0].nested_type.sort(key=lambda one: one.name != "TagsEntry")  # as protoc does
    schema = proto(serialized(sent))
    for one in (schema, proto(schema.canonical + " ")):
        assert descriptor(one) == sent
        assert one.decode(b"\x04\x00\x02\x08\x07") == ({"n": 7}, "M.In")
    assert schema.normalized == proto(text).normalized


def test_a_map_that_java_spells_out_keeps_the_indexes_of_messages() -> None:
    schema = proto(
        P3 + "message M { repeated .M.TagsEntry tags = 1; message TagsEntry { "
        "option map_entry = true; string key = 1; string value = 2; } message In { int32 n = 1; } }"
    )
    for one in (schema, proto(schema.canonical + " ")):
        assert one.decode(b"\x04\x00\x02\x08\x07") == ({"n": 7}, "M.In")
        assert one.decode(one.encode(b'{"tags": {"a": "b"}}')).value == {"tags": {"a": "b"}}
    assert "map<string, string> tags" in schema.normalized


@pytest.mark.parametrize(
    "statement",
    [
        'import "{}";',
        "import/**/public\n'{}';",
        'import "" "{}";',
        'import "\\x2f{}";',
        'import weak"{}";',
        'import "schema.proto";',
        'import "../in";',
    ],
)
def test_an_import_is_never_a_file(tmp_path: Path, statement: str) -> None:
    (path := tmp_path / "there.proto").write_text(P3 + "message There {}")
    with pytest.raises(formats.InvalidSchema, match=r"not among the references|one plain string"):
        proto(P3 + statement.format(path))


def test_a_reference_may_have_any_name(tmp_path: Path) -> None:
    name = str(tmp_path / ".." / "x.proto")
    schema = proto(f'{P3} import "{name}"; message M {{ X x = 1; }}', {name: P3 + "message X {}"})
    assert list(descriptor(schema).dependency) == [name]


@pytest.mark.parametrize(
    "text, cause",
    [
        (P3 + "/* two\nlines */ message M {\n  Gone a = 1; }", 'Line 3, column 3: "Gone" is not'),
        (P3 + "message M { int32 a = 1; int32 b = 1; }", "already been used"),
        ("garbage", "neither the text of a .proto file nor a descriptor"),
        (serialized(FileDescriptorProto(dependency=["x.proto"])), "not among the references"),
        (serialized(FileDescriptorProto(package="a; message X {}")), "not valid Protobuf"),
        (P3 + "message M {" * 101 + "}" * 101, "deeper than the limit"),
        (P3 + 'import "loop";', "imports itself"),
    ],
    ids=["type", "number", "garbage", "import", "name", "deep", "loop"],
)
def test_invalid_schemas_are_refused_with_the_cause(text: str, cause: str) -> None:
    with pytest.raises(formats.InvalidSchema, match=cause):
        proto(text, {"loop": P3 + 'import "loop";'})


def test_values_are_protobufs_json_after_the_indexes() -> None:
    schema = proto(ORDER)
    value = {"at": "2026-01-31T09:30:00Z", "lines": {"tea": {"count": "2"}}}
    data = schema.encode(json.dumps(value).encode())
    assert data[0] == 0
    assert schema.decode(data) == (value, "shop.Order")
    assert schema.encode(b'{"count": 1}', "shop.Order.Line") == b"\x04\x00\x00\x08\x01"
    with pytest.raises(formats.InvalidData, match='no field named "typo"'):
        schema.encode(b'{"typo": 1}')
    with pytest.raises(formats.InvalidData, match=r"no message with the indexes \[3\]"):
        schema.decode(b"\x02\x06")
    with pytest.raises(formats.InvalidData, match=r"cannot be read as shop\.Order"):
        schema.decode(b"\x00\x0a\x7f")


def test_descriptor_proto_is_a_schema_like_any_other() -> None:
    text = base64.b64encode(descriptor_pb2.DESCRIPTOR.serialized_pb).decode()
    canonical = proto(text).canonical
    assert "message FileOptions" in canonical
    assert proto(canonical + " ").canonical == canonical


def test_defaults_that_kafka_connect_writes_in_proto3_stay_in_the_text() -> None:
    any_twice = 'import "google/protobuf/any.proto"; ' * 2
    fields = (
        'int32 n = 1 [default = -5, (confluent.field_meta) = { params: [{ key: "k" }] }]; '
        'string s = 2 [default = "a\\"[default = 1]"]; bool b = 3 [default = true]; '
        'bytes y = 4 [default = "[B@1"];'
    )
    schema = proto(P3 + any_twice + f"message M {{ {fields} }}")
    for kept in ("default = -5", 'default = "a\\"[default = 1]"', "default = true", '"[B@1"'):
        assert kept in schema.canonical
    assert proto(schema.canonical + " ").canonical == schema.canonical
    assert not any(each.default_value for each in descriptor(schema).message_type[0].field)
    assert schema.decode(b"\0").value["n"] == 0


def test_a_record_without_indexes_is_the_only_message() -> None:
    only = P3 + "message M { string s = 1; double d = 2; message Inner {} }"
    for payload, text in [(b"\x0a\x03tea", "tea"), (b"\x11" + bytes(8), ""), (b"", "")]:
        assert proto(only).decode(payload) == ({"s": text, "d": 0.0}, "M")
    for text, payload in [(only + "message N {}", b"\x0a\x03tea"), (only, b"\x02\x02")]:
        with pytest.raises(formats.InvalidData):
            proto(text).decode(payload)


def test_confluents_names_are_found_from_a_package_below_io_confluent():
    schema = proto(
        P3 + 'package io.confluent.examples; import "confluent/type/decimal.proto"; message Row {'
        'confluent.type.Decimal a = 1 [(confluent.field_meta) = {doc: "confluent.field_meta"}]; }'
    )
    assert descriptor(schema).message_type[0].field[0].type_name == ".confluent.type.Decimal"
    assert '"confluent.field_meta"' in schema.canonical
    assert proto(schema.canonical + " ").canonical == schema.canonical


@pytest.mark.parametrize(
    ("kind", "value"), [("int32", 1), ("optional int32", 1), ("map<string, int32>", {"a": 1})]
)
def test_columns_with_one_name_in_json_stay_apart(kind, value):
    text = P3 + f"message Row {{ {kind} user_id = 1; int32 userId = 2; }}"
    schema, row = proto(text), {"user_id": value, "userId": 2}
    assert "user_id = 1;" in schema.canonical and "userId = 2;" in schema.canonical
    for each in (schema, proto(schema.formatted("serialized"))):
        assert each.decode(schema.encode(json.dumps(row).encode(), None)).value == row
    outer = proto(P3 + 'import "row"; message Change { Row after = 1; }', {"row": text})
    change = {"after": row}
    assert outer.decode(outer.encode(json.dumps(change).encode(), None)).value == change
    with pytest.raises(formats.InvalidSchema, match='"userId" is already defined'):
        proto(text.replace("= 2;", "= 2; int32 userId = 3;"))


OPTION = """import "google/protobuf/descriptor.proto";
extend google.protobuf.FieldOptions { bool personal = 50001; }"""
USE = "string city = 1 [(.api.personal) = true];"
IMPORTS = {"api": f"{P3} package api; {OPTION}", "sibling": f"{P3} package acme.api;"}


@pytest.mark.parametrize(
    "text",
    [
        f'package acme.api.ads; import "api"; message M {{ {USE} }}',
        f'package acme.ads; import "api"; import "sibling"; message M {{ {USE} }}',
        f'import "api"; message M {{ message api {{}} {USE} }}',
        OPTION + "message M { bool personal = 1 [(.personal) = true]; }",
    ],
    ids=["own package", "imported package", "message", "field"],
)
def test_a_hidden_option_compiles_as_it_is_and_as_it_was_stored(text, monkeypatch):
    schema = proto(P3 + text, IMPORTS)
    [former] = schema.former_texts(normalized=False)
    assert former == schema.canonical.replace("(.", "(")
    assert proto(former, IMPORTS).canonical == schema.canonical
    monkeypatch.setattr(protoc, "with_absolute_options", str)
    assert descriptor(proto(schema.canonical, IMPORTS)) == descriptor(schema)


def test_an_option_that_is_not_hidden_keeps_its_text():
    schema = proto(
        f'{P3} package api.ads; import "api"; message M {{ {USE} bool api = 2; }}', IMPORTS
    )
    assert "[(api.personal) = true]" in schema.canonical


def test_a_schema_is_refused_if_its_stored_text_does_not_compile(monkeypatch):
    monkeypatch.setattr(protobuf_text, "type_name", lambda field: "Misprinted")
    new = admission.NewSchema("PROTOBUF", P3 + "message Unprintable { bool a = 1; }", {}, False, {})
    with pytest.raises(formats.InvalidSchema, match=r"would store.*Misprinted"):
        admission.verdict({"compatibilityLevel": "NONE"}, new, [])


def test_a_normalized_descriptor_keeps_the_indexes_of_its_messages():
    plain = proto(P3 + "message M { map<string, string> tags = 1; message A {} message B {} }")
    sent = descriptor(plain)
    sent.message_type[0].nested_type.sort(key=lambda one: one.name != "TagsEntry")  # as protoc does
    schema = proto(serialized(sent))
    assert proto(schema.text_to_store(normalized=True)).decode(b"\x04\x00\x02").name == "M.A"
    assert schema.former_texts(normalized=True) == [plain.normalized]
