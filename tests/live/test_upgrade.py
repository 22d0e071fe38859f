"""A cluster of the last release is upgraded: broker by broker and back, or all at once."""

from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, OFFSET_INVALID, Producer, TopicPartition

from metadata.cluster.feature_levels import LEVEL_MAX, directory_version
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import read_properties
from tests.kits.isolation import python_path
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Cluster, running
from tests.kits.live.load import IMPATIENT, PATIENCE_S, Load, check_exactly_once, loading, read_all
from tests.kits.live.waiting import wait_for
from tests.releases import RELEASES, last_release

pytestmark = pytest.mark.live

BROKERS = (1, 2, 3)
PARTITIONS = 6
FORMER_LEVEL = RELEASES[-1].level


@pytest.fixture
def former(tmp_path: Path) -> Mapping[str, str]:
    """The environment in which Python finds the former release."""
    code = last_release(tmp_path / "former")
    return {"PYTHONPATH": python_path(code), "PYTHONSAFEPATH": "1", "QUORATE_COMPILED": "0"}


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


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def create_topics(quorate):
    quorate.succeeds("topic", "create", "orders", "-p", str(PARTITIONS), "-r", "3")
    quorate.succeeds("topic", "create", "payments", "-p", "1", "-r", "3")


@pytest.mark.guard
def test_a_cluster_is_upgraded_under_load_and_goes_back(cluster, former, quorate):
    create_topics(quorate)
    data = cluster.brokers[3].config.with_name("data")
    with loading(cluster, "orders") as load:
        operator = Operator(cluster, load)
        for broker in BROKERS:
            operator.replace(broker)
        version = read_properties(OsFileSystem(data)).format_version
        assert version == directory_version(FORMER_LEVEL)
        for broker in reversed(BROKERS):
            operator.replace(broker, former)
    operator.payments.check()
    check_exactly_once(load, read_all(cluster, "orders", PARTITIONS))


@pytest.mark.guard
def test_a_cluster_is_upgraded_at_once_and_raises_its_level(cluster, former, quorate):
    create_topics(quorate)
    payments = Payments(cluster.bootstrap)
    with loading(cluster, "orders") as load:
        payments.pay()
        load.wait_for_progress("before the upgrade", PARTITIONS)

    for broker in BROKERS:
        cluster.terminate(broker)
    for broker in BROKERS:
        cluster.start(broker)
    cluster.wait_ready()
    said = quorate.succeeds("cluster", "upgrade")
    assert f"feature level {LEVEL_MAX}" in said
    payments.pay()

    if LEVEL_MAX > FORMER_LEVEL:
        assert f"now, before {FORMER_LEVEL}" in said
        check_that_the_directory_is_refused(cluster, former)
    payments.check()
    check_exactly_once(load, read_all(cluster, "orders", PARTITIONS))


def check_that_the_directory_is_refused(cluster: Cluster, former: Mapping[str, str]) -> None:
    third = cluster.brokers[3]
    cluster.kill(3)
    data = third.config.with_name("data")
    before = contents(data)
    cluster.start(3, former)
    wait_for(lambda: cluster.own(3).poll() is not None, 60, "the former release to refuse")
    assert "format.version is" in third.log.read_text()[-1000:], "it says why"
    assert contents(data) == before
    cluster.keep_up(3)
    cluster.wait_ready()
