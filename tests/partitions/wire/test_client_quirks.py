"""Frames that real clients send although the schemas do not allow them."""

from __future__ import annotations

import pytest

from partitions import wire

BROKERS_ONLY = bytes.fromhex("0003000c00000003000b71756f726174652d636c690000000000000000")
"""librdkafka 2.16 asking for brokers: a null topic list of four bytes (its issue 5049)."""


def test_librdkafkas_long_null_topic_list_is_taken_as_it_means_it() -> None:
    header, body = wire.decode_request(BROKERS_ONLY)
    assert (header.api_key, header.api_version, header.client_id) == (3, 12, "quorate-cli")
    assert body.topics is None


@pytest.mark.parametrize("tail", [b"\0", b"\0\0", b"\0\0\0\0"])
def test_anything_else_that_follows_a_metadata_request_is_refused(tail: bytes) -> None:
    with pytest.raises(wire.MalformedFrame):
        wire.decode_request(BROKERS_ONLY[:-3] + tail)


def test_other_requests_get_no_such_allowance() -> None:
    frame = b"".join(wire.encode_request(18, 3, 1, "c", wire.api_versions.ApiVersionsRequest()))
    wire.decode_request(frame[4:])
    with pytest.raises(wire.MalformedFrame):
        wire.decode_request(frame[4:] + bytes(3))


def test_librdkafkas_last_byte_of_new_credentials_is_ignored() -> None:
    messages = wire.alter_user_scram_credentials
    request = messages.AlterUserScramCredentialsRequest(
        deletions=[messages.ScramCredentialDeletion(name="alice", mechanism=1)]
    )
    frame = b"".join(wire.encode_request(51, 0, 1, "rdkafka", request))[4:]
    assert wire.decode_request(frame + b"\0")[1].deletions[0].name == "alice"
    with pytest.raises(wire.MalformedFrame):
        wire.decode_request(frame + b"\0\0")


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
