from collections.abc import Iterator
from typing import Any

import pytest

from jepsen.clients.kafka import KafkaClient, create_topics
from partitions.testbroker import Kafka
from tests.kits.live.waiting import wait_for

pytestmark = pytest.mark.live

PATIENCE_S = 30.0


@pytest.fixture
def client(kafka: Kafka) -> Iterator[KafkaClient]:
    create_topics(kafka.bootstrap, [0], 1, PATIENCE_S)
    client = KafkaClient(kafka.bootstrap)
    yield client
    client.close()


def test_who_leaves_a_group_reads_what_it_is_assigned(client: KafkaClient) -> None:
    """librdkafka loses a new assignment if the group revokes the old one after it."""

    def polled(what: str) -> Any:
        parts = client.invoke("poll", [["poll"]])
        return next((found for name, found in parts if name == what and found), None)

    client.invoke("send", [["send", 0, 1]])
    client.invoke("subscribe", [0])
    assert wait_for(lambda: polled("rebalance"), PATIENCE_S, "a share") == [0, 1]
    client.invoke("assign", [0])
    assert wait_for(lambda: polled("poll"), PATIENCE_S, "the record") == {0: [[0, 1]]}
