"""Keyed records at a fixed rate, and a group that reads them, with librdkafka.

It is a process of its own, so that the other clients do not show in its latencies. Its arguments
are the brokers and a `Plan` as JSON, and it prints a `Result`.
"""

import os
import struct
import sys
import time
from collections import defaultdict
from contextlib import closing
from functools import partial
from typing import NamedTuple

import msgspec
from confluent_kafka import Consumer, KafkaError, Message, Producer

from bench.client import percentiles
from bench.endurance.growth import Points
from bench.endurance.ledger import Ledger, Record
from bench.endurance.plan import DELIVERY_S, RECORD_BYTES, Plan
from jepsen.checkers.verdict import Verdict

PRODUCERS = 2
KEYS_PER_PARTITION = 8
PATIENCE_S = 60
POLL_S = 0.01
_NUMBER = struct.Struct(">q")


class Result(NamedTuple):
    """Latencies are in ms, from the time at which a record was due until it is read."""

    verdict: Verdict
    latencies: dict[str, Points]


class Traffic:
    """Each key has one producer."""

    def __init__(self, bootstrap: str, plan: Plan) -> None:
        self._plan, self._ledger = plan, Ledger()
        common: dict[str, str | int] = {
            "bootstrap.servers": bootstrap,
            "reconnect.backoff.max.ms": 1000,
        }
        writing: dict[str, str | int] = {
            "partitioner": "murmur2",
            "enable.idempotence": True,
            "delivery.timeout.ms": 1000 * DELIVERY_S,
        }
        self._producers = [Producer({**common, **writing}) for _ in range(PRODUCERS)]
        reading = {"group.id": "traffic", "auto.offset.reset": "earliest", "check.crcs": "true"}
        self._consumer = Consumer({**common, **reading})
        self._topics = [topic for topic, count in plan.topics().items() for _ in range(count)]
        self._padding = os.urandom(RECORD_BYTES - _NUMBER.size)
        self._latencies_s = defaultdict[int, list[float]](list)
        self._began = time.monotonic()

    def close(self) -> None:
        self._consumer.close()

    def run(self) -> Result:
        """Send for the time of the plan, and read until nothing is missing or nothing comes."""
        plan = self._plan
        self._consumer.subscribe(list(plan.topics()))
        for number in range(round(plan.seconds * plan.rate)):
            while self._now_s() < number / plan.rate:
                self._poll()
            self._send(number)
        while any(map(len, self._producers)):
            self._poll()
        last_s = self._now_s()
        while self._ledger.unread and self._now_s() < last_s + PATIENCE_S:
            if self._poll():
                last_s = self._now_s()
        found = [(n * plan.sample_s, percentiles(all_)) for n, all_ in self._latencies_s.items()]
        latencies = {
            name: sorted((at, each[f"{name}_us"] / 1000) for at, each in found)
            for name in ("p50", "p99")
        }
        return Result(self._ledger.verdict(), latencies)

    def _now_s(self) -> float:
        return time.monotonic() - self._began

    def _send(self, number: int) -> None:
        key = number % (KEYS_PER_PARTITION * len(self._topics))
        topic, value = self._topics[key % len(self._topics)], _NUMBER.pack(number) + self._padding
        try:
            self._producers[key % PRODUCERS].produce(
                topic, value, str(key), on_delivery=partial(self._delivered, number)
            )
        except BufferError:
            self._ledger.refused(number, "the producer's queue is full")

    def _delivered(self, number: int, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self._ledger.acknowledged(_record(message, number))
        else:
            self._ledger.refused(number, error.str())

    def _poll(self) -> bool:
        """True if there was a new record."""
        for producer in self._producers:
            producer.poll(0)
        has_news = False
        for message in self._consumer.consume(1000, POLL_S):
            if message.error() is None:
                (number,) = _NUMBER.unpack_from(message.value() or b"")
                if self._ledger.read(_record(message, number)):
                    due_s, has_news = number / self._plan.rate, True
                    sample = int(due_s / self._plan.sample_s)
                    self._latencies_s[sample].append(self._now_s() - due_s)
        return has_news


def _record(message: Message, number: int) -> Record:
    topic, partition, offset = message.topic(), message.partition(), message.offset()
    assert topic is not None
    assert partition is not None
    return topic, partition, -1 if offset is None else offset, number


if __name__ == "__main__":
    with closing(Traffic(sys.argv[1], msgspec.json.decode(sys.argv[2], type=Plan))) as traffic:
        print(msgspec.json.encode(traffic.run()).decode(), flush=True)
