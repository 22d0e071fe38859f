"""KIP-392: consumers are sent to the replica in their rack, and followers serve them."""

from dataclasses import replace
from typing import Any

import pytest

from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices, broker
from tests.kits.broker.requests import fetch


@pytest.fixture
def services() -> FakeServices:
    """Node 1 leads and has ten records, as has node 2."""
    services = FakeServices()
    services.settings.rack_aware = True
    (replica,) = services.add_topic("t")
    replica.store(10)
    replica.followers = {2: 10}
    return services


@pytest.fixture
def replica(services: FakeServices) -> FakeReplica:
    return services.replicas[services.topics["t"].topic_id, 0]


def asked(services: FakeServices, rack: str, offset: int = 0, **fields: Any) -> Any:
    """The answer to a Fetch that must not wait."""
    request = fetch(("t", 0, offset), rack_id=rack, **fields)
    return Client(services).ask(1, 12, request).responses[0].partitions[0]


# --- the leader


@pytest.mark.parametrize("offset", [0, 10])
def test_a_consumer_is_sent_to_its_rack_at_once(services: FakeServices, offset: int) -> None:
    """Also when it has read everything: it must not wait here."""
    part = asked(services, "rack2", offset)
    assert (part.error_code, part.preferred_read_replica, len(part.records)) == (0, 2, 0)


@pytest.mark.parametrize("rack", ["rack1", "nowhere", "", "x" * 256])
def test_others_read_from_the_leader(services: FakeServices, rack: str) -> None:
    part = asked(services, rack)
    assert part.preferred_read_replica == -1
    assert len(part.records) > 0


def test_nobody_is_sent_away_unless_the_operator_says_so(services: FakeServices) -> None:
    services.settings.rack_aware = False
    assert asked(services, "rack2").preferred_read_replica == -1


def test_nobody_is_sent_to_a_replica_that_lacks_what_comes_next(
    services: FakeServices, replica: FakeReplica
) -> None:
    replica.followers = {2: 4}
    assert asked(services, "rack2", 5).preferred_read_replica == -1
    assert asked(services, "rack2", 4).preferred_read_replica == 2


def test_nobody_is_sent_to_a_broker_that_metadata_does_not_name(
    services: FakeServices, replica: FakeReplica
) -> None:
    replica.followers = {3: 10}
    assert asked(services, "rack3").preferred_read_replica == -1, "it is fenced"
    services.brokers[3] = broker(3)
    services.refresh()
    assert asked(services, "rack3").preferred_read_replica == 3


def test_of_several_replicas_in_the_rack_the_one_that_has_most(
    services: FakeServices, replica: FakeReplica
) -> None:
    services.brokers[3] = broker(3)
    same = replace(services.brokers[3].registration, rack="rack2")
    services.brokers[3] = replace(services.brokers[3], registration=same)
    services.refresh()
    replica.followers = {2: 8, 3: 9}
    assert asked(services, "rack2").preferred_read_replica == 3


def test_the_leader_itself_says_that_an_offset_is_out_of_range(services: FakeServices) -> None:
    part = asked(services, "rack2", 11)
    assert (part.error_code, part.preferred_read_replica) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)


# --- a follower


def test_a_follower_serves_what_it_knows_to_be_committed(
    services: FakeServices, replica: FakeReplica
) -> None:
    replica.follow(5)
    services.alone = {replica.group}  # means nothing where nobody leads
    part = asked(services, "rack1", epoch=5)
    assert (part.error_code, part.high_watermark, len(part.records) > 0) == (0, 10, True)


def test_a_poll_at_a_follower_waits_for_the_commit_that_the_leader_tells(
    services: FakeServices, replica: FakeReplica
) -> None:
    replica.follow(5)
    replica.high_watermark = 8
    client = Client(services)
    client.send(1, 12, fetch(("t", 0, 9), rack_id="rack1", last_epoch=5))
    assert client.receive() == [], "not told that its log diverges, nor that it is out of range"
    replica.commit()
    services.reactor.settle()
    ((_, body),) = client.receive()
    (part,) = body.responses[0].partitions
    assert (part.error_code, part.diverging_epoch, len(part.records) > 0) == (0, None, True)


@pytest.mark.parametrize(
    "rack, followed, known, offset, error",
    [
        ("", 5, 5, 0, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        ("rack1", None, 5, 0, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        ("rack1", 6, 5, 0, ErrorCode.FENCED_LEADER_EPOCH),
        ("rack1", 5, 6, 0, ErrorCode.UNKNOWN_LEADER_EPOCH),
        ("rack1", 5, 5, 11, ErrorCode.OFFSET_NOT_AVAILABLE),
    ],
)
def test_what_sends_a_consumer_back_to_the_leader(
    services: FakeServices,
    replica: FakeReplica,
    rack: str,
    followed: int | None,
    known: int,
    offset: int,
    error: ErrorCode,
) -> None:
    replica.follow(followed)
    assert asked(services, rack, offset, epoch=known).error_code == error


def test_a_follower_whose_leader_is_lost_ends_the_poll(
    services: FakeServices, replica: FakeReplica
) -> None:
    replica.follow(5)
    client = Client(services)
    client.send(1, 12, fetch(("t", 0, 10), rack_id="rack1"))
    assert client.receive() == []
    replica.follow(None)
    services.reactor.settle()
    ((_, body),) = client.receive()
    (part,) = body.responses[0].partitions
    assert part.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
