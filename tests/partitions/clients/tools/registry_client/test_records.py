"""`consume --decode`, and `produce` with schemas."""

import json
from functools import partial
from uuid import UUID

import pytest

from cli.records.json_input import json_records
from cli.records.parsing import TextOptions, text_records
from cli.shared_options import Target
from metadata.input.files import InvalidFile
from partitions.clients.tools.client_settings.registries import RegistrySettings
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.registry_client import serdes
from partitions.clients.tools.registry_client.client import RegistryClient
from partitions.clients.tools.registry_client.connecting import registry_of
from partitions.clients.tools.registry_client.encoding import RegistryEncoder
from partitions.clients.tools.registry_client.serdes import (
    FramedField,
    RegistryDecoder,
    UnknownSchema,
    frame_of,
)
from tests.kits.clients.registry_client import TEA

VALUE = {"item": "tea", "to": {"zip": 5}}
encoder = partial(RegistryEncoder, warn=pytest.fail)


@pytest.fixture
def client(registry):
    registry.add_order("t-value")
    return RegistryClient(registry_of(Target((), 60, (), RegistrySettings((("", registry.url),)))))


def test_records_go_from_json_to_bytes_and_back(quorate, mock, registry):
    registry.add_order("orders-value")
    registry.add("names", 8, '"string"')
    mock.create("orders")
    at = ("orders", "-b", mock.bootstrap, "-p", "0")
    lines = b'"k"|%b\r\n\r\n"gone"|-\r\n' % json.dumps(VALUE).encode()
    schemas = ("--value-schema", "latest", "--key-schema", "names:1", "-K|", "--null", "-")
    assert quorate("produce", *at, *schemas, stdin=lines).code == 0
    mock.fill("orders", 0, [b"plain", TEA[:-1]])

    result = quorate("consume", *at, "-e", "--decode", "-o", "json")
    first, tombstone, plain, damaged = map(json.loads, result.out.splitlines())
    assert (first["key"], first["value"]) == ("k", VALUE)
    assert first["value_schema"] == {"id": 7, "type": "AVRO", "name": "Order"}
    assert (tombstone["key"], tombstone["value"], plain["value"]) == ("gone", None, "plain")
    assert damaged["value"].encode() == TEA[:-1] and "value_schema" not in damaged
    assert "the value at offset 3 of orders partition 0 is printed as it is" in result.err
    assert result.code == 1

    one = ("consume", *at, "-c", "1", "-f", "%k=%s")
    assert quorate(*one, "--decode").out == f'"k"={json.dumps(VALUE)}'
    registry.requests.clear()
    assert quorate(*one).out.encode() == b"\0\0\0\0\x08\x02k=" + TEA
    assert not registry.requests


def test_fields_that_decoding_leaves_out_give_one_warning(quorate, mock, registry):
    text = 'syntax = "proto2"; message M { required int32 n = 1; optional M inner = 2; }'
    registry.add("newer-value", 9, text, schemaType="PROTOBUF")
    mock.create("newer")
    payloads = [b"", b"\x08\1\x08\2", b"\x12\2\x18\1", b"\x18\1"]
    mock.fill("newer", 0, [b"\0\0\0\0\x09\0" + each for each in payloads])
    result = quorate("consume", "newer", "-b", mock.bootstrap, "-p", "0", "-e", "--decode")
    assert (result.code, len(result.out.splitlines()), result.err.count("warning")) == (0, 4, 1)
    assert "offset 2 of newer partition 0 has Protobuf fields" in result.err


def test_frames():
    guid = UUID(int=5)
    assert frame_of(TEA) == frame_of(TEA[5:], TEA[:5]) == FramedField(7, TEA[5:])
    assert frame_of(b"data", b"\1" + guid.bytes + b"\0") == FramedField(guid, b"\0data")
    for data in (b"", b"\0\0\0\1", bytes(8), b"\0\xff\0\0\0", b"\1" + guid.bytes, b"text!"):
        assert frame_of(data) is None


def test_each_schema_is_asked_for_once(client, registry):
    decoder = RegistryDecoder(client)
    assert [decoder.decode("t", "value", frame_of(TEA)).value for _ in "ab"] == [VALUE, VALUE]
    assert len(registry.requests) == 2


def test_keys_that_are_numbers_do_not_cause_a_request_each(client, registry):
    decoder = RegistryDecoder(client)
    for number in range(100, 200):
        with pytest.raises(UnknownSchema):
            decoder.decode("t", "key", FramedField(number, b""))
    assert len(registry.requests) == 2 * serdes.UNKNOWN_IDS_MAX
    assert decoder.decode("t", "value", frame_of(TEA)).value == VALUE


@pytest.mark.parametrize("code", [40301, 404, 50001])
def test_a_registrys_refusal_is_not_taken_for_an_unknown_schema(client, registry, code):
    registry.responses["GET /schemas/ids/7"] = code
    with pytest.raises(Failed, match=str(code)):
        RegistryDecoder(client).decode("t", "value", frame_of(TEA))


def test_a_message_is_chosen_by_its_name(client, registry):
    text = 'syntax = "proto3"; package p; message A {} message B { int32 n = 1; }'
    registry.add("p", 9, text, schemaType="PROTOBUF")
    assert (
        encoder(client, "t", "value", "id:9", "B").encode(b'{"n": 1}').prefixed
        == b"\0\0\0\0\x09\2\2\x08\1"
    )
    with pytest.raises(Failed, match=r"--value-message C: give one of p\.A, p\.B"):
        encoder(client, "t", "value", "p", "C")


def test_lines_that_do_not_fit_are_named(client, tmp_path):
    schemas = {"value": encoder(client, "t", "value", "latest", None)}
    (path := tmp_path / "lines").write_text(f'{json.dumps(VALUE)}\n\n{{"item": 1}}\n')
    records = text_records(path, TextOptions(), schemas)
    assert next(records)[1] == TEA
    with pytest.raises(
        InvalidFile, match=r"line 3: the value does not fit schema 7\. .* item is 1"
    ):
        next(records)


def test_decoded_lines_are_not_sent_as_text_by_mistake(client, tmp_path):
    line = {"key": "k", "value": VALUE, "value_schema": {"id": 7}}
    (path := tmp_path / "lines").write_text(json.dumps(line))
    schemas = {"value": encoder(client, "t", "value", "latest", None)}
    assert [record[:2] for record in json_records(path, schemas)] == [(b"k", TEA)]
    with pytest.raises(InvalidFile, match="give --value-schema"):
        list(json_records(path))


@pytest.mark.parametrize(
    "arguments",
    [
        "produce t --key-schema latest",
        "produce t --value-message M",
        "produce t --value-schema latest --value-encoding hex",
        "produce t --schema-registry a",
        "consume t --schema-registry a",
    ],
)
def test_options_without_effect_are_refused(quorate, mock, registry, arguments):
    assert quorate(*arguments.split(), "-b", mock.bootstrap).code == 2


def test_consume_filters_by_text_and_by_decoded_fields(quorate, mock, registry):
    registry.add_order("mixed-value")
    mock.create("mixed")
    mock.fill("mixed", 0, [b"hay", TEA, rb'{"to": {"zip": 7}, "name": "M\u00fcller"}', TEA])
    read = ("consume", "mixed", "-b", mock.bootstrap, "-p", "0", "-e", "-f", "%o ")
    decoded = ("--decode", "--schema-registry", registry.url)
    assert quorate(*read, "--contains", "müller").out == "2 "
    assert quorate(*read, "--contains", "^h.y$", "--regex").out == "0 "
    assert quorate(*read, *decoded, "--field", "to.zip>1", "--count", "2").out == "1 2 "
    undecoded = quorate(*read, "--field", "to.zip=5")
    assert undecoded.out == "" and "--decode searches" in undecoded.err
    assert quorate(*read, "--field", "zip").code == 2
