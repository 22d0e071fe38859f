"""Requests and their results are those of etcd 3.5.1, except where a test says so."""

import json
import random
from typing import Any

import pytest
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.json_format import MessageToDict

from metadata.store.etcd import messages
from metadata.store.etcd.gateway.json_messages import DEPTH_MAX, VALUES_MAX, Malformed, read, write
from metadata.store.etcd.messages import (
    Compare,
    Event,
    HashResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    ResponseHeader,
    TxnRequest,
    WatchResponse,
)


@pytest.mark.parametrize(
    "text, fields",
    [
        ('{"key":"Zm9v"}', {"key": b"foo"}),
        ('{"key":"Zm9v\\n"}', {"key": b"foo"}),
        ('{"key":"Zg=="}', {"key": b"f"}),
        ('{"key":null,"limit":null,"sort_order":null}', {}),
        ('{"limit":"-1"}', {"limit": -1}),
        ('{"limit":9007199254740993}', {"limit": 9007199254740993}),
        ('{"limit":"9007199254740993"}', {"limit": 9007199254740993}),
        ('{"sort_order":"DESCEND"}', {"sort_order": 2}),
        ('{"sort_order":2}', {"sort_order": 2}),
        ('{"sort_order":77}', {"sort_order": 77}),
        ('{"sortOrder":"DESCEND","keysOnly":true}', {"sort_order": 2, "keys_only": True}),
        ('{"KEY":"Zm9v","a":[1e999,{"b":[]}],"@type":"x"}', {}),
        ('{"limit":1,"limit":2}', {"limit": 2}),
    ],
)
def test_reads(text: str, fields: dict[str, Any]) -> None:
    assert read(RangeRequest, text.encode()) == [RangeRequest(**fields)]


@pytest.mark.parametrize(
    "text",
    [
        '{"key":',
        '{"key":"Zm9v",}',
        "{'key':'Zm9v'}",
        "[]",
        "1",
        '{"key":"Zm9vY"}',
        '{"key":"Zg="}',
        '{"key":"Zm9v Zm9v"}',
        '{"key":"\\ud800"}',
        '{"key":1}',
        '{"key":{}}',
        '{"limit":1.5}',
        '{"limit":true}',
        '{"limit":"x"}',
        '{"limit":""}',
        '{"limit":NaN}',
        '{"a":NaN}',
        '{"a":Infinity}',
        '{"limit":9223372036854775808}',
        '{"limit":"9223372036854775808"}',
        '{"limit":"%s"}' % ("0" * 21),
        '{"sort_order":"UP"}',
        '{"sort_order":99999999999}',
        '{"keys_only":"true"}',
        '{"keys_only":2}',
        '{"keys_only":18446744073709551616}',
        '{"limit":1e400}',
        '{"sort_order":1e300}',
        '{"a":"\n"}',
        '{"a":%s}' % ("[" * 15_000 + "]" * 15_000),
        '{"a":%s}' % ("[" * 15_000),
    ],
)
def test_refuses(text: str) -> None:
    with pytest.raises(Malformed):
        read(RangeRequest, text.encode())


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ('{"compare":5}', "TxnRequest.compare: a repeated field must be an array"),
        ('{"success":[{"request_put":{"lease":"x"}}]}', "PutRequest.lease: 'x' is not an integer"),
    ],
)
def test_an_error_names_the_field(text: str, error: str) -> None:
    with pytest.raises(Malformed, match=f"^{error}$"):
        read(TxnRequest, text.encode())


def test_refuses_what_is_not_utf8() -> None:
    """etcd does not where the text has no meaning, such as in unknown fields."""
    with pytest.raises(Malformed):
        read(RangeRequest, b'{"a":"\xff"}')


def test_refuses_long_integers() -> None:
    """etcd does not in unknown fields."""
    assert read(RangeRequest, b'{"a":-9223372036854775808}')
    with pytest.raises(Malformed, match="long"):
        read(RangeRequest, b'{"a":%b}' % (b"1" * 21))


def test_refuses_null_for_a_message() -> None:
    """etcd takes it for an empty one. A body could have very many."""
    with pytest.raises(Malformed):
        read(RangeRequest, b"null null")


@pytest.mark.parametrize("text", ['{"compare":{}}', '{"success":"ab"}', '{"success":[1]}'])
def test_refuses_other_types_for_lists_of_messages(text: str) -> None:
    with pytest.raises(Malformed):
        read(TxnRequest, text.encode())


def test_reads_what_is_set_to_its_default() -> None:
    """Members of a oneof are set even then."""
    text = b'{"compare":[{"create_revision":"0"}],"success":[{"request_txn":{}}]}'
    compare, success = Compare(create_revision=0), RequestOp(request_txn=TxnRequest())
    assert compare.WhichOneof("target_union") == "create_revision"
    assert read(TxnRequest, text) == [TxnRequest(compare=[compare], success=[success])]


def test_reads_messages_that_follow_each_other() -> None:
    text = b' {"limit":1}{"limit":2}\r\n\t{"limit":3}\n'
    assert [each.limit for each in read(RangeRequest, text)] == [1, 2, 3]
    assert read(RangeRequest, b"") == read(RangeRequest, b"\n ") == []


def nested(levels: int) -> bytes:
    """A transaction in a transaction, and so on; each is two messages deep."""
    return b'{"success":[{"request_txn":' * levels + b"{}" + b"}]}" * levels


def test_nesting_is_limited() -> None:
    assert read(TxnRequest, nested(DEPTH_MAX // 2))
    with pytest.raises(Malformed, match="deep"):
        read(TxnRequest, nested(DEPTH_MAX // 2 + 1))


@pytest.mark.parametrize("value", [b"{}", b"[]", b"1"])
def test_the_number_of_values_is_limited(value: bytes) -> None:
    def body(count: int) -> bytes:
        return b'{"a":[%b]}' % b",".join([value] * count)

    assert read(RangeRequest, body(VALUES_MAX // 2 - 1))
    with pytest.raises(Malformed, match="many"):
        read(RangeRequest, body(VALUES_MAX))


@pytest.mark.parametrize(
    "message, text",
    [
        (RangeResponse(), "{}"),
        (
            RangeResponse(header={}, more=False, count=2**53 + 1),
            '{"header":{},"count":"9007199254740993"}',
        ),
        (
            RangeResponse(kvs=[{"key": b"\xfb\xff", "lease": -1}]),
            '{"kvs":[{"key":"+/8=","lease":"-1"}]}',
        ),
        (ResponseHeader(member_id=2**64 - 1), '{"member_id":"18446744073709551615"}'),
        (HashResponse(hash=7), '{"hash":7}'),
        (Event(type="DELETE"), '{"type":"DELETE"}'),
        (Event(type=7), '{"type":7}'),
        (Event(type="PUT"), "{}"),
        (WatchResponse(cancel_reason='"é"'), '{"cancel_reason":"\\"é\\""}'),
        (Compare(version=0), '{"version":"0"}'),
    ],
)
def test_writes(message: Any, text: str) -> None:
    assert write(message).decode() == text


KINDS = [
    kind
    for kind in vars(messages).values()
    if hasattr(kind, "DESCRIPTOR") and kind.DESCRIPTOR.file.package == messages.proto_files.PACKAGE
]
EXAMPLES = {FieldDescriptor.TYPE_BYTES: b"\xfb\xff\n", FieldDescriptor.TYPE_STRING: '<é">'}


def filled(kind: Any, chance: random.Random, depth: int = 0) -> Any:
    """A message with some of its fields set."""
    fields = {}
    for field in kind.DESCRIPTOR.fields:
        if chance.random() < 0.3 or depth > 3:
            continue
        value = EXAMPLES.get(field.type, 1)
        if field.message_type is not None:
            value = filled(getattr(messages, field.message_type.name), chance, depth + 1)
        fields[field.name] = [value, value] if field.is_repeated else value
    return kind(**fields)


def test_agrees_with_the_json_of_protobuf() -> None:
    chance = random.Random(1)
    for kind in KINDS * 5:
        message = filled(kind, chance)
        text = write(message)
        assert json.loads(text) == MessageToDict(message, preserving_proto_field_name=True)
        assert read(kind, text) == [message]


@pytest.mark.parametrize("number", ["1.7987693674911e+15", "1e14", "179876936749112E1"])
@pytest.mark.parametrize(
    ("kind", "body"),
    [
        (messages.WatchRequest, '{"create_request":{"startRevision":%s}}'),
        (TxnRequest, '{"compare":[{"mod_revision":%s}]}'),
        (RangeRequest, '{"revision":%s}'),
        (messages.CompactionRequest, '{"revision":%s}'),
    ],
)
def test_a_rounded_revision_is_refused(kind, body, number):
    with pytest.raises(Malformed, match="--bump-revision"):
        read(kind, (body % number).encode())


@pytest.mark.parametrize(
    ("field", "number", "value"),
    [
        ("revision", "1.798769367491123e+15", 1798769367491123),
        ("revision", "1798769367491100.0", 1798769367491100),
        ("revision", "9.9e13", 99 * 10**12),
        ("limit", "1e15", 10**15),
    ],
)
def test_other_numbers_with_a_point_or_an_exponent_are_accepted(field, number, value):
    assert read(RangeRequest, f'{{"{field}":{number}}}'.encode()) == [
        RangeRequest(**{field: value})
    ]
