"""A consumer that may be replaced knows where each partition goes on."""

from types import SimpleNamespace

import pytest
from confluent_kafka import KafkaError, Message

from partitions.clients.tools.librdkafka.renewing import _RenewingConsumer
from partitions.clients.tools.target import Target


@pytest.mark.parametrize(
    ("events", "positions"),
    [
        ([("a", 0, 5), ("a", 1, 7), ("a", 0, 6)], {("a", 0): 7, ("a", 1): 8}),
        ([("a", 0, 5), ("b", 0, 9)], {("a", 0): 6, ("b", 0): 10}),
        ([("a", 0, 5), ("a", 0, 8, KafkaError._PARTITION_EOF)], {("a", 0): 8}),
        ([("a", 0, 5), ("a", 0, 8, KafkaError._TRANSPORT)], {("a", 0): 6}),
    ],
)
def test_positions(events, positions):
    def message(topic, partition, offset, code=None):
        error = KafkaError(code) if code else None
        return Message(topic=topic, partition=partition, offset=offset, error=error)

    first = SimpleNamespace(
        subscribe=lambda *_, **__: None, consume=lambda *_: [message(*each) for each in events]
    )
    consumer = _RenewingConsumer(first, Target((), 1), {})
    consumer.subscribe([*{topic for topic, _ in positions}], print, print)
    consumer.consume(10, 0)
    assert consumer._positions == positions
