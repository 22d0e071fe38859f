"""Frames that real clients send although the schemas do not allow them."""

import pytest

from partitions.protocol import wire
from tests.partitions.broker.api.ordinary import EVERY_VERSION, request

BROKERS_ONLY = bytes.fromhex("0003000c00000003000b71756f726174652d636c690000000000000000")
"""librdkafka 2.16 asking for brokers: a null topic list of four bytes (its issue 5049)."""


def test_librdkafkas_long_null_topic_list_is_taken_as_it_means_it() -> None:
    header, body = wire.decode_request(BROKERS_ONLY)
    assert (header.api_key, header.api_version, header.client_id) == (3, 12, "quorate-cli")
    assert body.topics is None


@pytest.mark.parametrize("tail", [b"\0", b"\0\0\0", b"anything"])
def test_bytes_after_any_request_are_ignored(tail: bytes) -> None:
    """librdkafka has some after AlterUserScramCredentials, and kafka-go after DescribeAcls."""
    for api, version in EVERY_VERSION:
        body = request(api.key, version, bytes(16))
        frame = b"".join(wire.encode_request(api.key, version, 1, "c", body))[4:]
        assert wire.decode_request(frame + tail) == wire.decode_request(frame)


def test_bytes_that_are_not_utf_8_are_replaced() -> None:
    header, body = wire.decode_request(
        b"\0\x03\0\x01" + bytes(4) + b"\0\x04caf\xe9" + b"\0\0\0\x01\0\x02\xc3("
    )
    assert (header.client_id, body.topics[0].name) == ("caf\ufffd", "\ufffd(")


def test_every_negative_length_is_null() -> None:
    header, body = wire.decode_request(b"\0\x03\0\x01" + bytes(4) + b"\xff\xfe" + b"\x80\0\0\0")
    assert (header.client_id, body.topics) == (None, None)
    compact = b"\0\x03\0\x0c" + bytes(4) + b"\xff\xff\0" + b"\xff\xff\xff\xff\x0f" + bytes(3)
    assert wire.decode_request(compact)[1].topics is None


@pytest.mark.parametrize("size", [0, 2, 3, 100])
def test_the_size_of_a_known_tagged_field_is_ignored(size: int) -> None:
    """In version 12 of Fetch, tag 0 is the cluster id."""
    fixed = b"\0\x01\0\x0c" + bytes(4) + b"\xff\xff\0" + bytes(25) + b"\x01\x01\x01"
    tags = b"\x02" + bytes([0, size]) + b"\x03ab" + b"\x07\x01x"
    assert wire.decode_request(fixed + tags)[1].cluster_id == "ab"


def test_a_later_version_of_a_subscription_has_more_fields() -> None:
    kind = wire.consumer_protocol_subscription.ConsumerProtocolSubscription
    data = wire.encode_data(kind(topics=["t"]), 0)
    assert wire.decode_data(kind, 0, data + b"more").topics == ["t"]


def test_saramas_commit_in_version_1() -> None:
    head = b"\0\x08\0\x01" + b"\0\0\0\x07" + b"\0\x01c"
    member = b"\0\x01g" + b"\0\0\0\x03" + b"\0\x01m"
    topic = b"\0\0\0\x01" + b"\0\x01t" + b"\0\0\0\x01" + b"\0\0\0\x02"
    _, body = wire.decode_request(
        head + member + topic + (9).to_bytes(8) + b"\xff" * 8 + b"\0\x01x"
    )
    assert (body.group_id, body.generation_id_or_member_epoch, body.member_id) == ("g", 3, "m")
    (part,) = body.topics[0].partitions
    assert (part.partition_index, part.committed_offset, part.committed_metadata) == (2, 9, "x")
    assert body.retention_time == part.commit_timestamp == -1
