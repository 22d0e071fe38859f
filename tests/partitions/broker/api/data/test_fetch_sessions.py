from typing import Any

import pytest

from partitions.broker.api.data import fetch_sessions
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import fetch
from tests.partitions.broker.api.data.fetch_sessions import IDS, NAMES, Consumer


@pytest.fixture
def services() -> FakeServices:
    services = FakeServices()
    services.add_topic("t", 3)
    return services


@pytest.fixture
def consumer(services: FakeServices) -> Consumer:
    consumer = Consumer(services)
    assert told(consumer.poll(("t", 0, 0), ("t", 1, 0))) == {0: 0, 1: 0}
    return consumer


def told(body: Any) -> dict[int, int]:
    """The partitions of a response, with their bytes of records."""
    assert body.error_code == 0
    return {
        part.partition_index: len(part.records)
        for topic in body.responses
        for part in topic.partitions
    }


def test_only_what_has_changed_is_sent(services: FakeServices, consumer: Consumer) -> None:
    _, second, _ = services.replicas.values()
    assert told(consumer.poll()) == {}
    second.store(1)
    size = len(second.batches[0])
    assert told(consumer.poll()) == {1: size}
    assert told(consumer.poll()) == {1: size}, "it reads where the client says"
    assert told(consumer.poll(("t", 1, 1))) == {}
    second.log_start_offset = 1
    assert told(consumer.poll()) == {1: 0}
    assert told(consumer.poll()) == {}


def test_partitions_are_added_and_forgotten(services: FakeServices, consumer: Consumer) -> None:
    first, second, third = services.replicas.values()
    forgotten = wire.fetch.ForgottenTopic(topic="t", topic_id=bytes(16), partitions=[0])
    assert told(consumer.poll(("t", 2, 0), forgotten_topics_data=[forgotten])) == {2: 0}
    assert services.for_data.fetch_sessions.partitions == 2
    for replica in (first, second, third):
        replica.store(1)
    assert told(consumer.poll()).keys() == {1, 2}


def test_an_error_is_repeated_until_the_client_acts(consumer: Consumer) -> None:
    for body in (consumer.poll(("t", 7, 0)), consumer.poll()):
        ((part,),) = [topic.partitions for topic in body.responses]
        assert part.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_long_poll_waits_for_all_partitions_of_the_session(
    services: FakeServices, consumer: Consumer
) -> None:
    consumer.client.send(
        1, NAMES, fetch(session_id=consumer.session, session_epoch=1, max_wait=500)
    )
    assert consumer.client.receive() == []
    list(services.replicas.values())[1].store(1)
    services.reactor.settle()
    ((_, body),) = consumer.client.receive()
    assert told(body).keys() == {1}


@pytest.mark.parametrize(
    ("change", "version", "code"),
    [
        ({"session": 1}, NAMES, ErrorCode.FETCH_SESSION_ID_NOT_FOUND),
        ({"epoch": 2}, NAMES, ErrorCode.INVALID_FETCH_SESSION_EPOCH),
        ({}, IDS, ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR),
    ],
)
def test_an_error_of_the_session_has_no_partitions(
    consumer: Consumer, change: dict[str, int], version: int, code: ErrorCode
) -> None:
    vars(consumer).update(change)
    body = consumer.poll(("t", 0, 0), version=version)
    assert (body.error_code, body.responses) == (code, [])


def test_the_epoch_wraps(services: FakeServices, consumer: Consumer) -> None:
    services.for_data.fetch_sessions._sessions[consumer.session].epoch = 2**31 - 1
    for consumer.epoch in (2**31 - 1, 1):
        assert told(consumer.poll()) == {}


def test_a_session_belongs_to_its_connection(services: FakeServices, consumer: Consumer) -> None:
    other = Consumer(services, connection_id=2)
    other.session, other.epoch = consumer.session, 1
    assert other.poll().error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


@pytest.mark.parametrize("epoch", [fetch_sessions.FIRST_EPOCH, fetch_sessions.FINAL_EPOCH])
def test_a_full_request_ends_the_old_session(
    services: FakeServices, consumer: Consumer, epoch: int
) -> None:
    before, consumer.epoch = consumer.session, epoch
    assert told(consumer.poll(("t", 0, 0))) == {0: 0}
    assert consumer.session != before
    assert len(services.for_data.fetch_sessions) == (epoch == fetch_sessions.FIRST_EPOCH)


@pytest.mark.parametrize("limit", ["sessions", "partitions"])
def test_a_new_session_needs_space(
    services: FakeServices, consumer: Consumer, limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if limit == "sessions":
        services.settings.fetch_sessions_max = 1
    else:
        monkeypatch.setattr(fetch_sessions, "PARTITIONS_MAX", 2)
    other = Consumer(services)
    assert (told(other.poll(("t", 0, 0))), other.session) == ({0: 0}, 0)
    services.reactor.advance(fetch_sessions.EVICTED_AFTER_US)
    other.epoch = 0
    assert told(other.poll(("t", 0, 0))) == {0: 0}
    assert other.session != 0
    assert consumer.poll().error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


@pytest.mark.parametrize("limit", ["of a request", "of all sessions", "of a name"])
def test_a_session_cannot_grow_above_a_limit(
    services: FakeServices, consumer: Consumer, limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if limit == "of a request":
        services.settings.fetch_partitions_max = 2
    elif limit == "of all sessions":
        monkeypatch.setattr(fetch_sessions, "PARTITIONS_MAX", 2)
    name = "t" if limit != "of a name" else 250 * "t"
    assert consumer.poll((name, 2, 0)).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    sessions = services.for_data.fetch_sessions
    assert len(sessions) == sessions.partitions == 0


def test_an_offset_beyond_the_end_is_news(consumer: Consumer) -> None:
    (topic,) = consumer.poll(("t", 1, 99)).responses
    assert [each.error_code for each in topic.partitions] == [ErrorCode.OFFSET_OUT_OF_RANGE]


def test_a_session_ends_with_its_last_partition(services: FakeServices, consumer: Consumer) -> None:
    forgotten = wire.fetch.ForgottenTopic(topic="t", partitions=[0, 1])
    assert told(consumer.poll(forgotten_topics_data=[forgotten])) == {}
    assert (consumer.session, len(services.for_data.fetch_sessions)) == (0, 0)


def test_partitions_take_turns_when_there_is_space_for_one(services, consumer: Consumer) -> None:
    for replica in services.replicas.values():
        replica.store(1)
    polls = [told(consumer.poll(max_bytes=1)) for _ in range(2)]
    assert sorted(index for each in polls for index, size in each.items() if size) == [0, 1]
