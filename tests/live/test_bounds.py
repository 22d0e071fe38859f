"""A real broker with all settings at one of their bounds: sockets, timers and the process of
compactions are not in the simulation that tries them one by one (tests/partitions/sim/bounds)."""

from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from metadata.cluster.settings.definition import Scope
from metadata.cluster.settings.table import CONFIGS
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.waiting import wait_for
from tests.kits.sim.bounds import NUMBERS, consistent, extremes
from tests.kits.sim.ruled_out import RULED_OUT

pytestmark = [pytest.mark.live, pytest.mark.soak]

PATIENCE_S = 60
LEFT_OUT = ("node.id", "broker.", "raft.election.", "raft.heartbeat.", "group.", "wal.", "log.roll")
"""They would keep a broker from starting soon, or contradict each other."""
TOO_LITTLE = ("max.connection", "connections.max.", "sasl.server.", "log.cleaner.io.", "socket.")
"""A client could not authenticate, or it would take hours."""
GIVEN = {
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "log.segment.bytes": "1024",
    "log.cleaner.backoff.ms": "100",
    "log.cleaner.min.cleanable.ratio": "0",
}
CREDENTIALS = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": "alice",
    "sasl.password": "right",
}


def settings_at(bound: int) -> dict[str, str]:
    """`bound`: 0 for the least values, 1 for the largest."""
    found = {"node.id": "1", "log.dirs": "/unused"}
    for each in CONFIGS:
        name = each.broker_name
        if each.scope is Scope.TOPIC or each.type not in NUMBERS or name.startswith(LEFT_OUT):
            continue
        value = extremes(each)[bound]
        is_unfit = name.endswith("partitions") if bound else name.startswith(TOO_LITTLE)
        if not is_unfit and f"{each.name}={value}" not in RULED_OUT:
            found = consistent(found, name, value)
    del found["log.dirs"]
    return found | GIVEN


@pytest.mark.parametrize("bound", [0, 1], ids=["least", "largest"])
@pytest.mark.guard
def test_all_settings_at_a_bound(bound: int, tmp_path: Path) -> None:
    flags = [f"{name}={value}" for name, value in settings_at(bound).items()]
    user = ("--add-scram", "SCRAM-SHA-256=[name=alice,password=right]")
    with sasl_broker(tmp_path, *flags, formatting=user) as broker:
        client = {"bootstrap.servers": broker.closed, **CREDENTIALS}
        admin = AdminClient(client)
        topic = NewTopic("t", 1, 1, config={"cleanup.policy": "compact"})
        admin.create_topics([topic])["t"].result(PATIENCE_S)
        producer = Producer(client)
        for number in range(8):
            producer.produce("t", key=b"%d" % (number % 2), value=b"%0400d" % number)
            producer.produce("t", key=b"deleted", value=None)
            assert producer.flush(PATIENCE_S) == 0
        wait_for(lambda: "partition compacted" in broker.log.read_text(), PATIENCE_S, "compaction")
        consumer = Consumer({**client, "group.id": "g", "enable.auto.commit": False})
        consumer.assign([TopicPartition("t", 0, 0)])
        latest: dict[bytes, bytes | None] = {}
        while latest.get(b"1") != b"%0400d" % 7:
            message = consumer.poll(PATIENCE_S)
            assert message is not None and message.error() is None
            latest[message.key()] = message.value()
        assert latest[b"0"] == b"%0400d" % 6
        consumer.commit(asynchronous=False)
        consumer.close()
        assert "[error" not in broker.log.read_text()
