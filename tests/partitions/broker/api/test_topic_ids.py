"""Versions in which topics are named by id alone: Produce 13, OffsetCommit and OffsetFetch 10."""

import gc
from typing import Any

import pytest

from partitions.broker.security import Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying, FakeServices
from tests.kits.broker.groups import ask, commit_request, coordinating, offset_record
from tests.kits.broker.requests import batch, produce

GONE = b"g" * 16
F = wire.offset_fetch


def produced(services: FakeServices, topic_id: bytes) -> tuple[bytes, ErrorCode]:
    """The topic id of the answer, and its error."""
    request = produce(("", 0, batch()), acks=1, topic_id=topic_id)
    (topic,) = Client(services).ask(0, 13, request).responses
    return topic.topic_id, ErrorCode(topic.partition_responses[0].error_code)


def test_produce() -> None:
    services = FakeServices()
    (replica,) = services.add_topic("t")
    assert produced(services, replica.topic_id) == (replica.topic_id, ErrorCode.NONE)
    assert len(replica.batches) == 1
    assert produced(services, GONE) == (GONE, ErrorCode.UNKNOWN_TOPIC_ID)
    services.authorizer = Denying((Operation.WRITE, "t"))
    denied = (replica.topic_id, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    assert produced(services, replica.topic_id) == denied


def test_internal_topics_are_known_by_their_ids_too() -> None:
    services, replica = coordinating()
    refused = (replica.topic_id, ErrorCode.INVALID_TOPIC_EXCEPTION)
    assert produced(services, replica.topic_id) == refused


def committed(services: FakeServices, topic_id: bytes) -> tuple[bytes, ErrorCode]:
    request = commit_request("g", (0, 5), topic_id=topic_id)
    request.topics[0].name = ""
    (topic,) = ask(services, 8, 10, request).topics
    return topic.topic_id, ErrorCode(topic.partitions[0].error_code)


def fetched(services: FakeServices, *topic_ids: bytes) -> list[tuple[bytes, int, int]]:
    """(topic id, error, offset) of partition 0 of these topics, or of all that there are."""
    topics: Any = [F.OffsetFetchRequestTopics(topic_id=i, partition_indexes=[0]) for i in topic_ids]
    group = F.OffsetFetchRequestGroup(group_id="g", topics=topics or None)
    (answer,) = ask(services, 9, 10, F.OffsetFetchRequest(groups=[group])).groups
    assert answer.error_code == 0
    return [
        (topic.topic_id, part.error_code, part.committed_offset)
        for topic in answer.topics
        for part in topic.partitions
    ]


def test_offsets() -> None:
    services, _ = coordinating()
    topic_id = services.topics["t"].topic_id
    assert committed(services, topic_id) == (topic_id, ErrorCode.NONE)
    assert committed(services, GONE) == (GONE, ErrorCode.UNKNOWN_TOPIC_ID)
    unknown = (GONE, ErrorCode.UNKNOWN_TOPIC_ID, -1)
    assert fetched(services, topic_id, GONE) == [(topic_id, 0, 5), unknown]
    assert fetched(services) == [(topic_id, 0, 5)]


def test_offsets_of_a_topic_without_an_id_are_left_out() -> None:
    """It was deleted; the coordinator has not dropped them yet."""
    services, _ = coordinating(offset_record("g", 0, 7), offset_record("g", 0, 8, topic="gone"))
    assert fetched(services) == [(services.topics["t"].topic_id, 0, 7)]


@pytest.mark.parametrize("allowed, topic_id", [(True, GONE), (False, b"t".ljust(16, b"\0"))])
def test_the_bytes_of_a_refused_batch_are_let_go_at_once(allowed: bool, topic_id: bytes) -> None:
    """Without waiting for the garbage collector: the connection reads into them again."""
    services = FakeServices()
    services.add_topic("t")
    services.authorizer = Denying(*([] if allowed else [(Operation.WRITE, "t")]))
    client = Client(services)
    data = bytearray(client.encode(0, 13, produce(("", 0, batch()), acks=1, topic_id=topic_id)))
    gc.disable()
    try:
        client.session.consume(memoryview(data))
        ((_, body),) = client.receive()
        assert body.responses[0].partition_responses[0].error_code != 0
        data.clear()  # BufferError while anybody looks at it
    finally:
        gc.enable()
