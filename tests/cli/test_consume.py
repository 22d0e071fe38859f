"""`quorate consume`: a partition between two leaders, and a reader that has left."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Any
from unittest.mock import Mock

import pytest
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from cli.commands.consume import watched
from cli.records.ranges import RecordSelection, ranges_of, watermarks
from cli.shared_options import Address, Target
from cli.terminal.interrupts import Interrupts
from cli.terminal.progress import ReachabilityReporter
from partitions.tools.errors import Failed
from partitions.tools.librdkafka import clients

PLACE = ("t", 0)


class Asked:
    """In place of a consumer: fails so many times before it answers."""

    def __init__(self, code: int, failures: int) -> None:
        self._code = code
        self._failures = failures
        self.times = 0
        self.waited_s = 0.0
        self.refreshed = 0

    def get_watermark_offsets(self, place: TopicPartition, timeout: float) -> tuple[int, int]:
        self.times += 1
        if self.times <= self._failures or self.refreshed < self._failures:
            raise KafkaException(KafkaError(self._code))
        return 3, 9

    def list_topics(self, topic: str, timeout: float) -> None:
        """Brings what get_watermark_offsets answers from up to date; not every time it works."""
        self.refreshed += 1
        if self.refreshed == 1:
            raise KafkaException(KafkaError(KafkaError._TRANSPORT))

    def poll(self, timeout: float) -> None:
        self.waited_s += timeout


def ask(client: Any, timeout_s: float) -> tuple[int, int]:
    return watermarks(client, PLACE, Target((Address("127.0.0.1", 1),), timeout_s, ()))


@pytest.mark.parametrize(
    "code", [KafkaError._UNKNOWN_PARTITION, KafkaError.NOT_LEADER_FOR_PARTITION]
)
def test_a_partition_between_two_leaders_is_asked_again(code: int) -> None:
    client = Asked(code, 2)
    assert ask(client, 30.0) == (3, 9)
    assert client.times == 3
    assert client.waited_s > 0


@pytest.mark.parametrize(
    ("code", "timeout_s"), [(KafkaError._UNKNOWN_PARTITION, 0.0), (KafkaError._TRANSPORT, 30.0)]
)
def test_other_errors_and_the_end_of_the_time_are_failures(code: int, timeout_s: float) -> None:
    with pytest.raises(Failed, match="asking for the end of t partition 0") as failed:
        ask(Asked(code, 1 << 30), timeout_s)
    assert ("has no leader" in str(failed.value)) is (code == KafkaError._UNKNOWN_PARTITION)


def test_a_reader_that_has_left_ends_it_though_no_record_comes() -> None:
    reading, writing = os.pipe()
    asked = 0

    def silence() -> Iterator[list[Any]]:
        nonlocal asked
        while True:
            asked += 1
            if asked == 3:
                os.close(reading)
            assert asked < 10, "nobody looked at the pipe"
            yield []

    with open(writing, "wb") as sink, Interrupts() as interrupts, pytest.raises(BrokenPipeError):
        for batch in watched(silence(), interrupts, ReachabilityReporter(()), sink):
            assert batch == []
    assert asked == 3


@pytest.mark.parametrize("option", ["--until-end", "--last=5", "--offset=-5 --until-end"])
def test_a_read_that_ends_needs_only_one_consumer(quorate, mock, monkeypatch, option):
    topic = f"one-consumer-{len(option)}"
    mock.create(topic)
    mock.fill(topic, 1, [b"only"])
    new_consumer = Mock(wraps=clients.new_consumer)
    monkeypatch.setattr(clients, "new_consumer", new_consumer)
    patient = ("-X", "fetch.wait.max.ms=50000")  # The fetch at the end must not hold up the read.
    result = quorate("consume", topic, "-b", mock.bootstrap, *patient, *option.split())
    assert (result.code, result.out, new_consumer.call_count) == (0, "only\n", 1), result.err


@pytest.mark.parametrize("outcome", [lambda *_: [], KafkaException(KafkaError._TRANSPORT)])
def test_high_watermarks_that_cannot_be_fetched_are_asked_for(outcome, monkeypatch):
    client = Mock()
    client.get_watermark_offsets.side_effect = lambda _, cached=False, timeout=0: (
        (-1001, -1001) if cached else (0, 3)
    )
    client.consume.side_effect = outcome
    client.offsets_for_times.return_value = []
    monkeypatch.setattr("cli.records.ranges.run", lambda *_: Mock(required=lambda: {PLACE: 5}))
    wanted = RecordSelection(("t",), until_end=True)
    plan = ranges_of(client, [PLACE], wanted, Target((Address("127.0.0.1", 1),), 0.01))
    assert (plan.ranges, plan.unstable) == ({PLACE: range(3)}, {PLACE: range(3, 5)})
