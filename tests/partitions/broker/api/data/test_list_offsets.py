"""ListOffsets, OffsetForLeaderEpoch, DeleteRecords."""

from typing import Any

import pytest

from metadata.cluster.settings import BrokerLayers, topic_config
from partitions.broker.replicas.interface import EpochEnd, TrimOutcome
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices

L, E, D = wire.list_offsets, wire.offset_for_leader_epoch, wire.delete_records


@pytest.fixture
def services() -> FakeServices:
    return FakeServices()


@pytest.fixture
def replica(services: FakeServices) -> FakeReplica:
    (replica,) = services.add_topic("t")
    replica.store(10)
    replica.log_start_offset = 3
    replica.end_offset = 15
    return replica


def listing(*parts: tuple[int, int], epoch: int = -1, **fields: Any) -> Any:
    partitions = [
        L.ListOffsetsPartition(partition_index=n, timestamp=ts, current_leader_epoch=epoch)
        for n, ts in parts
    ]
    return L.ListOffsetsRequest(
        **{"replica_id": -1, **fields},
        topics=[L.ListOffsetsTopic(name="t", partitions=partitions)],
    )


def found(services: FakeServices, version: int, request: Any) -> list[tuple[int, int, int]]:
    body = Client(services).ask(2, version, request)
    return [(p.error_code, p.timestamp, p.offset) for p in body.topics[0].partitions]


@pytest.mark.parametrize(
    "version, timestamp, expected",
    [
        (1, -1, (0, -1, 10)),
        (1, -2, (0, -1, 3)),
        (7, -3, (0, 4999, 9)),
        (6, -3, (ErrorCode.UNSUPPORTED_VERSION, -1, -1)),
        (8, -4, (0, -1, 3)),
        (7, -4, (ErrorCode.UNSUPPORTED_VERSION, -1, -1)),
        (9, -5, (0, -1, -1)),
        (11, -6, (0, -1, -1)),
        (10, -6, (ErrorCode.UNSUPPORTED_VERSION, -1, -1)),
        (9, -99, (ErrorCode.UNSUPPORTED_VERSION, -1, -1)),
        (1, 1000, (0, 1001, 7)),
        (1, 9000, (0, -1, -1)),
    ],
)
def test_list_offsets(
    services: FakeServices,
    replica: FakeReplica,
    version: int,
    timestamp: int,
    expected: tuple[int, int, int],
) -> None:
    assert found(services, version, listing((0, timestamp))) == [expected]


@pytest.mark.parametrize(
    "local_from, tiered_end, expected",
    [(0, 0, [3, 3, -1, 3]), (5, 8, [3, 5, 7, 8]), (2, 2, [3, 3, 1, 3])],
)
def test_the_ends_of_both_tiers(services, replica, local_from, tiered_end, expected):
    replica.config = topic_config({"remote.storage.enable": "true"}, BrokerLayers())
    replica.local_from, replica.tiered_end_offset = local_from, tiered_end
    answers = [found(services, 11, listing((0, time)))[0] for time in (-2, -4, -5, -6)]
    assert answers == [(0, -1, offset) for offset in expected]


def test_list_offsets_read_committed(services: FakeServices, replica: FakeReplica) -> None:
    assert found(services, 2, listing((0, -1), isolation_level=1)) == [(0, -1, 10)]
    body = Client(services).ask(2, 2, listing((0, -1), isolation_level=7))
    assert body.topics[0].partitions[0].error_code == ErrorCode.INVALID_REQUEST


def test_list_offsets_names_the_epoch_of_the_end(
    services: FakeServices, replica: FakeReplica
) -> None:
    body = Client(services).ask(2, 4, listing((0, -1)))
    assert body.topics[0].partitions[0].leader_epoch == 5


@pytest.mark.parametrize(
    ("timestamp", "offset", "epoch"), [(-2, 3, 2), (1000, 7, 3), (-3, 9, 4), (9000, -1, -1)]
)
def test_list_offsets_names_the_epoch_of_what_it_found(
    services: FakeServices, replica: FakeReplica, timestamp: int, offset: int, epoch: int
) -> None:
    replica.epochs = {3: 2, 7: 3, 9: 4, -1: 99}
    body = Client(services).ask(2, 7, listing((0, timestamp)))
    (part,) = body.topics[0].partitions
    assert (part.offset, part.leader_epoch) == (offset, epoch)


def test_list_offsets_is_the_leaders(services: FakeServices, replica: FakeReplica) -> None:
    fenced, unknown = ErrorCode.FENCED_LEADER_EPOCH, ErrorCode.UNKNOWN_LEADER_EPOCH
    assert found(services, 4, listing((0, -1), epoch=4))[0][0] == fenced
    assert found(services, 4, listing((0, -1), epoch=6))[0][0] == unknown
    assert found(services, 4, listing((0, -1), epoch=0))[0][0] == 0
    assert found(services, 4, listing((9, -1)))[0][0] == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    replica.is_leader = False
    assert found(services, 4, listing((0, -1)))[0][0] == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_who_claims_to_be_a_broker_is_answered_as_a_consumer(
    services: FakeServices, replica: FakeReplica
) -> None:
    """kafka-python 3.0 says that it is broker 0."""
    assert replica.end_offset > replica.high_watermark == 10
    assert found(services, 4, listing((0, -1), replica_id=0)) == [(0, -1, 10)]


@pytest.mark.parametrize(
    "epoch, current, expected",
    [
        (4, -1, (0, 3, 8)),
        (2, -1, (0, -1, -1)),
        (9, -1, (0, -1, -1)),
        (-1, -1, (0, -1, -1)),
        (0, -1, (0, 0, 10)),
        (0, 0, (0, 0, 10)),
        (4, 4, (ErrorCode.FENCED_LEADER_EPOCH, -1, -1)),
    ],
)
def test_offset_for_leader_epoch(
    services: FakeServices,
    replica: FakeReplica,
    epoch: int,
    current: int,
    expected: tuple[int, int, int],
) -> None:
    replica.epoch_ends = {4: EpochEnd(3, 8), 9: EpochEnd(5, 10)}
    part = E.OffsetForLeaderPartition(partition=0, current_leader_epoch=current, leader_epoch=epoch)
    request = E.OffsetForLeaderEpochRequest(
        topics=[E.OffsetForLeaderTopic(topic="t", partitions=[part])]
    )
    body = Client(services).ask(23, 2, request)
    (answer,) = body.topics[0].partitions
    assert (answer.error_code, answer.leader_epoch, answer.end_offset) == expected
    assert answer.partition == 0


def trimming(*parts: tuple[int, int], timeout: int = 1000) -> Any:
    partitions = [D.DeleteRecordsPartition(partition_index=n, offset=at) for n, at in parts]
    return D.DeleteRecordsRequest(
        topics=[D.DeleteRecordsTopic(name="t", partitions=partitions)], timeout=timeout
    )


def trimmed(body: Any) -> list[tuple[int, int]]:
    return [(p.error_code, p.low_watermark) for p in body.topics[0].partitions]


def test_delete_records_answers_at_commit(services: FakeServices, replica: FakeReplica) -> None:
    client = Client(services)
    client.send(21, 2, trimming((0, 5)))
    assert client.receive() == []
    ((offset, on_done),) = replica.trims
    assert offset == 5
    on_done(TrimOutcome(ErrorCode.NONE, 5))
    assert trimmed(client.receive()[0][1]) == [(0, 5)]


def test_delete_records_up_to_the_high_watermark(
    services: FakeServices, replica: FakeReplica
) -> None:
    Client(services).send(21, 2, trimming((0, -1)))
    assert replica.trims[0][0] == 10, "the high watermark, not the end"


@pytest.mark.parametrize("offset", [11, -2])
def test_delete_records_out_of_range(
    services: FakeServices, replica: FakeReplica, offset: int
) -> None:
    body = Client(services).ask(21, 2, trimming((0, offset), (7, 1)))
    assert trimmed(body) == [
        (ErrorCode.OFFSET_OUT_OF_RANGE, -1),
        (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1),
    ]
    assert replica.trims == []


def test_a_compacted_topics_records_are_not_deleted(
    services: FakeServices, replica: FakeReplica
) -> None:
    replica.config = topic_config({"cleanup.policy": "compact"}, BrokerLayers())
    assert trimmed(Client(services).ask(21, 2, trimming((0, 5)))) == [
        (ErrorCode.POLICY_VIOLATION, -1)
    ]


def test_delete_records_without_time_succeeds_when_it_is_done_at_once(
    services: FakeServices, replica: FakeReplica
) -> None:
    client = Client(services)
    client.send(21, 2, trimming((0, 5), timeout=0))
    services.reactor.advance(100_000)
    replica.trims[0][1](TrimOutcome(ErrorCode.NONE, 5))
    assert trimmed(client.receive()[0][1]) == [(0, 5)]


def test_delete_records_times_out(services: FakeServices, replica: FakeReplica) -> None:
    client = Client(services)
    client.send(21, 2, trimming((0, 5), timeout=100))
    services.reactor.advance(200_000)
    assert trimmed(client.receive()[0][1]) == [(ErrorCode.REQUEST_TIMED_OUT, -1)]
    replica.trims[0][1](TrimOutcome(ErrorCode.NONE, 5))
    assert client.receive() == []


def test_the_largest_timestamp_of_an_open_transaction_is_hidden_from_read_committed(
    services: FakeServices, replica: FakeReplica
) -> None:
    replica.stable = 9
    request = listing((0, -3))
    request.isolation_level = 1
    assert Client(services).ask(2, 7, request).topics[0].partitions[0].offset == -1
