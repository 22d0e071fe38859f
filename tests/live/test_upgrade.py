"""A cluster of the former release is upgraded under load, broker by broker, and goes back.

The archive has the code of the release of 2026-12-24, the last one of feature level 1. Its
dependencies are the same. It was made by

    git archive --format=tar b76802da cli metadata partitions raftlog | xz -9e
"""

from __future__ import annotations

import tarfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, OFFSET_INVALID, Producer, TopicPartition

from metadata.cluster.feature_levels import LEVEL_MAX
from tests.archives import extract
from tests.live.clients.confluent_client import ConfluentClient
from tests.live.cluster import Cluster, running
from tests.live.conftest import Command
from tests.live.load import IMPATIENT, PATIENCE_S, Load, check_exactly_once, loading, read_all
from tests.live.waiting import wait_for

pytestmark = pytest.mark.soak

BROKERS = (1, 2, 3)
PARTITIONS = 6


@pytest.fixture
def former(tmp_path: Path) -> Mapping[str, str]:
    """The environment in which Python finds the former release."""
    code = tmp_path / "former"
    with tarfile.open(Path(__file__).with_name("former_release.tar.xz")) as archive:
        extract(archive, code)
    return {"PYTHONPATH": str(code), "PYTHONSAFEPATH": "1"}


@pytest.fixture
def cluster(
    former: Mapping[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Cluster]:
    """Three brokers of the former release."""
    with monkeypatch.context() as environment:
        for name, value in former.items():
            environment.setenv(name, value)
        started = running(tmp_path / "cluster", nodes=len(BROKERS))
        fresh = started.__enter__()
    try:
        fresh.wait_ready()
        yield fresh
    finally:
        started.__exit__(None, None, None)


class Payments:
    """A transactional producer, whose transactions also commit the offsets of a group."""

    def __init__(self, bootstrap: str) -> None:
        self._bootstrap = bootstrap
        self.count = 0

    def pay(self) -> None:
        """One transaction, by a new producer."""
        producer = Producer(
            {"bootstrap.servers": self._bootstrap, "transactional.id": "payer", **IMPATIENT}
        )
        producer.init_transactions(PATIENCE_S)
        with ConfluentClient(self._bootstrap).consumer(**{"group.id": "billing"}) as consumer:
            place = TopicPartition("payments", 0)
            (known,) = consumer.committed([place], PATIENCE_S)
            assert known.offset == (self.count or OFFSET_INVALID)
            producer.begin_transaction()
            producer.produce("payments", b"%d" % self.count)
            self.count += 1
            place.offset = self.count
            group = consumer.consumer_group_metadata()
            producer.send_offsets_to_transaction([place], group, PATIENCE_S)
            producer.commit_transaction(PATIENCE_S)

    def check(self) -> None:
        """Every transaction is there once."""
        found = []
        with ConfluentClient(self._bootstrap).consumer(**{"enable.partition.eof": True}) as reader:
            reader.assign([TopicPartition("payments", 0, OFFSET_BEGINNING)])
            while (message := reader.poll(PATIENCE_S)) and message.error() is None:
                found.append(message.value())
        assert found == [b"%d" % n for n in range(self.count)]


class Operator:
    """Replaces brokers while clients write."""

    def __init__(self, cluster: Cluster, load: Load) -> None:
        self._cluster = cluster
        self._load = load
        self.payments = Payments(cluster.bootstrap)

    def replace(self, broker: int, environment: Mapping[str, str] | None = None) -> None:
        """Stop a broker, and start it with another release: this one, or that of `environment`."""
        self._cluster.terminate(broker)
        self._cluster.start(broker, environment)
        self._cluster.wait_ready()
        self._load.wait_for_progress(f"after broker {broker} was replaced", PARTITIONS)
        self.payments.pay()


def test_a_cluster_is_upgraded_under_load_and_goes_back_before_that_is_final(
    cluster: Cluster, former: Mapping[str, str], quorate: Command
) -> None:
    quorate.succeeds("topic", "create", "orders", "-p", str(PARTITIONS), "-r", "3")
    quorate.succeeds("topic", "create", "payments", "-p", "1", "-r", "3")
    with loading(cluster, "orders") as load:
        operator = Operator(cluster, load)
        for broker in BROKERS:
            operator.replace(broker)
        for refused in (
            ("topic", "reassign", "orders", "--brokers", "1,2"),
            ("topic", "create", "table", "--config", "cleanup.policy=compact"),
        ):
            assert "quorate cluster upgrade" in quorate(*refused).err

        for broker in BROKERS:
            operator.replace(broker, former)

        for broker in BROKERS:
            early = quorate("cluster", "upgrade")
            assert early.code != 0, "a broker of the former release is there"
            operator.replace(broker)
        quorate.succeeds("cluster", "upgrade", "--dry-run")
        assert f"feature level {LEVEL_MAX} now" in quorate.succeeds("cluster", "upgrade")

        quorate.succeeds("topic", "reassign", "orders", "--brokers", "1,2")
        quorate.succeeds("topic", "create", "table", "--config", "cleanup.policy=compact")
        cluster.terminate(3)
        cluster.start(3, former)
        wait_for(lambda: cluster.own(3).poll() is not None, 60, "the former release to be refused")
        load.wait_for_progress("after the upgrade", PARTITIONS)
    assert "run a release" in cluster.brokers[3].log.read_text()[-1000:], "it says why"
    operator.payments.check()
    check_exactly_once(load, read_all(cluster, "orders", PARTITIONS))
