"""The versions that kio does not have yet, byte by byte."""

from __future__ import annotations

from partitions.protocol import wire


def test_api_versions_5() -> None:
    request = wire.api_versions.ApiVersionsRequest(
        client_software_name="j", client_software_version="4", cluster_id="c", node_id=2
    )
    (frame,) = wire.encode_request(18, 5, 7, "a", request)
    body = b"\x02j" + b"\x024" + b"\x02c" + b"\x00\x00\x00\x02" + b"\x00"
    assert bytes(frame).endswith(b"\x00\x01a\x00" + body)
    assert wire.decode_request(frame[4:])[1] == request


def test_delete_groups_3() -> None:
    m = wire.delete_groups
    results = [
        m.DeletableGroupResult(group_id="g", error_code=68, error_message="no"),
        m.DeletableGroupResult(group_id="h"),
    ]
    frame = b"".join(wire.encode_response(42, 3, 7, m.DeleteGroupsResponse(results=results)))
    first = b"\x02g" + b"\x00\x44" + b"\x03no" + b"\x00"
    second = b"\x02h" + b"\x00\x00" + b"\x00" + b"\x00"
    assert frame.endswith(b"\x00\x00\x00\x00" + b"\x03" + first + second + b"\x00")
    assert (
        list(wire.decode_response(wire.delete_groups.DeleteGroupsResponse, 3, frame[4:])[1].results)
        == results
    )


def test_txn_offset_commit_6_has_ids_instead_of_names() -> None:
    m = wire.txn_offset_commit
    topic = m.TxnOffsetCommitResponseTopic(name="t", topic_id=b"i" * 16)
    frame = b"".join(wire.encode_response(28, 6, 7, m.TxnOffsetCommitResponse(topics=[topic])))
    assert frame.endswith(bytes(4) + b"\x02" + b"i" * 16 + b"\x01\x00" + b"\x00")


def test_streams_group_heartbeat_1() -> None:
    response = wire.streams_group_heartbeat.StreamsGroupHeartbeatResponse(
        heartbeat_interval=1,
        task_offset_interval=2,
        acceptable_recovery_lag_v1=3,
        topology_description_required=True,
        endpoint_information_epoch=4,
    )
    intervals = (1).to_bytes(4) + (2).to_bytes(4) + (3).to_bytes(8)
    rest = b"\x01" * 4 + b"\x01" + (4).to_bytes(4) + b"\x01\x00"
    assert b"".join(wire.encode_response(88, 1, 7, response)).endswith(intervals + rest)
