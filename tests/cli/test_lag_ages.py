"""The age of a lag is the known one, in the commands and the metrics, or else it is unknown."""

import json
import re
import shlex

import pytest

from cli.servers.console.views import lags
from partitions.broker.ops import lag_watch
from partitions.broker.ops.high_watermarks import HighWatermarks
from partitions.broker.ops.lag_watch import LagWatch
from partitions.broker.storage import record_times
from partitions.clients.kafka import CoordinatorDestination, TopicPartition, offsets
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.protocol import wire
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.object_store import Fate
from tests.kits.broker.tiering import GONE, ON
from tests.kits.cli.runner import send_commands_to
from tests.kits.clients.copies import COMPACTED
from tests.kits.mutants import caught
from tests.kits.sim.scraping import scraped

YEAR_MS = 365 * 86_400_000
INTERNAL = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
BY_TIMESTAMP = {"retention.basis": "timestamp", "retention.ms": "-1"}


class Scene:
    """A simulated cluster, with topics of one partition that are each read by a group of their
    name."""

    def __init__(self, quorate, monkeypatch, nodes):
        settings = {f"{name}.replication.factor": str(nodes) for name in INTERNAL}
        settings |= {f"{name}.num.partitions": "1" for name in INTERNAL}
        settings |= {"remote.log.storage.url": "s3://b", "log.retention.check.interval.ms": "10000"}
        self.cluster = SimCluster(1, nodes, settings=settings, whole_trace=False)
        self.cluster.start()
        self.quorate, self.run, self.client = quorate, self.cluster.run, self.cluster.client()
        self.run(self.cluster.all_alive())
        send_commands_to(self.cluster, monkeypatch)

    def now_s(self):
        return self.cluster.reactor.now_us() / 1e6

    def wait(self, seconds):
        self.cluster.reactor.run_until(self.cluster.reactor.now_us() + seconds * 1_000_000)

    def create(self, topic, settings=None, offset=0):
        self.run(self.client.create_topic(topic, 1, len(self.cluster.brokers), settings))
        if offset is not None:
            self.commit(topic, offset)

    def commit(self, topic, offset):
        self.run(offsets.commit(self.client, topic, {TopicPartition(topic, 0): offset}))

    def write(self, topic, key=b"k", shift_ms=0, client=None, **fields):
        timestamp_ms = self.cluster.reactor.wall_ms() + shift_ms
        records = [Record(key=key, value=bytes(1000))]
        batch = build_batch(records, base_timestamp=timestamp_ms, **fields)
        self.run((client or self.client).produce(topic, 0, bytes(batch)))

    def transact(self, topic, *, commits):
        """Write a record in a transaction, which stays open if `commits` is None."""
        producer = self.cluster.transactional_producer(f"{self.now_s()}", timeout_ms=900_000)
        self.run(producer.start())
        self.run(producer.add([(topic, 0)]))
        producer_id, epoch = producer.identity
        fields = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": 0}
        self.write(topic, client=producer, transactional=True, **fields)
        if commits is not None:
            self.run(producer.end(commits=commits))

    def join(self, group):
        """Add a member, which stays for a few minutes."""
        subscription = b"\0\0\0\0\0\1" + len(group).to_bytes(2) + group.encode() + b"\xff" * 4
        protocol = wire.join_group.JoinGroupRequestProtocol(name="range", metadata=subscription)
        request = wire.join_group.JoinGroupRequest(
            group_id=group, session_timeout=600_000, protocol_type="consumer", protocols=[protocol]
        )
        request.rebalance_timeout = 600_000
        to = CoordinatorDestination(group)
        request.member_id = self.run(self.client.send(to, request)).member_id
        self.run(self.client.request(to, request, wait_s=10))

    def metrics(self, name):
        """Return a metric's value by group."""
        family = scraped(self.cluster, self.cluster.leader(CONSUMER_OFFSETS, 0))[name]
        return {dict(labels)["group"]: value for (_, labels), value in family.samples.items()}

    def document(self, line):
        return json.loads(self.quorate(*line.split(), "-o", "json").out)

    def check(self, arrivals_s):
        """Compare the ages with the true times of arrival. None stands for an unknown age."""
        listed = self.run(descriptions.list_groups(self.client))[0]
        for ages in (
            {row["group"]: row["age_s"] for row in self.document("group list")},
            {row["group"]: row["age_s"] for row in self.document("group describe --all-groups")},
            {row["group"]: row["age_s"] for row in self.run(lags.rows(self.client, listed))},
        ):
            self._compare(ages, arrivals_s)
        self._compare(self.metrics("quorate_group_lag_age_seconds"), arrivals_s)
        self._compare(self.metrics("quorate_group_lag_age_max_seconds"), arrivals_s)

    def _compare(self, ages, arrivals_s):
        for group, arrived_s in arrivals_s.items():
            if arrived_s is None:
                assert ages.get(group) is None, group
            else:
                assert -5 <= ages[group] - (self.now_s() - arrived_s) <= 60, group

    def warnings(self):
        return self.document("cluster status")["warnings"]


@pytest.fixture
def one(quorate, quiet, monkeypatch):
    return Scene(quorate, monkeypatch, 1)


@pytest.fixture
def three(quorate, quiet, monkeypatch):
    return Scene(quorate, monkeypatch, 3)


@pytest.mark.guard
def test_ages_survive_failovers_and_a_restart_or_are_unknown(three):
    shifts_ms = {"plain": 0, "compacted": 0, "tiered": 0, "by-timestamp": 0}
    shifts_ms |= {"backfill": -YEAR_MS, "ahead": 3_000_000}
    for topic in shifts_ms:
        settings = {"compacted": COMPACTED, "tiered": ON, "by-timestamp": BY_TIMESTAMP}.get(topic)
        three.create(topic, settings, offset=0 if topic == "compacted" else 1)
    three.create("transactional")
    three.transact("transactional", commits=False)
    for step, key in enumerate((b"a", b"b", b"a", b"c", b"d")):
        for topic, shift_ms in shifts_ms.items():
            three.write(topic, key, shift_ms)
        if step == 1:
            arrivals_s = dict.fromkeys([*shifts_ms, "transactional"], three.now_s())
        if step:
            three.transact("transactional", commits=True)
        three.wait(70)
    assert three.cluster.replicas("tiered", 0)[1].local_start_offset > 1
    assert three.cluster.replicas("compacted", 0)[1].compacted_end_offset > 2
    three.check(arrivals_s)

    leaders = {topic: three.cluster.leader(topic, 0) for topic in arrivals_s}
    failed = leaders["compacted"]
    failed.kill()
    three.wait(45)
    if leaders["ahead"] is failed:  # Only a leader has seen when such a record was not there yet.
        arrivals_s["ahead"] = None
    three.check(arrivals_s)

    for broker in three.cluster.running():
        broker.kill()
    for broker in three.cluster.brokers.values():
        broker.disk.evict()
        broker.start()
    three.wait(45)
    three.check(arrivals_s | {"ahead": None, "by-timestamp": None})


def test_a_fresh_backfill_is_not_old(one):
    topics = {"plain": None, "compacted": COMPACTED, "tiered": ON, "by-timestamp": BY_TIMESTAMP}
    for topic, settings in topics.items():
        one.create(topic, settings)
    one.wait(100)
    arrivals_s = dict.fromkeys(topics, one.now_s())
    for topic in topics:
        for key in (b"a", b"b", b"c"):
            one.write(topic, key, -YEAR_MS)
    one.wait(70)
    one.check(arrivals_s)


def test_a_long_backfill_has_the_age_of_each_part_after_a_restart(one, monkeypatch):
    monkeypatch.setattr("partitions.broker.storage.tables.segment_tables.FRESH_BYTES", 100)
    monkeypatch.setattr("partitions.broker.storage.tables.segment_tables.PAGE_BYTES", 200)
    one.create("t", {"index.interval.bytes": "1"})
    arrivals_s = []
    for _ in range(7):
        arrivals_s.append(one.now_s())
        for _ in range(3):
            one.write("t", shift_ms=-YEAR_MS)
        one.wait(70)
    (broker,) = one.cluster.running()
    one.run(broker.stop())
    broker.start()
    one.wait(5)
    for offset in range(21):
        one.commit("t", offset)
        (row,) = one.document("group list")
        assert row["age_s"] == pytest.approx(one.now_s() - arrivals_s[offset // 3], abs=5)


def test_an_object_store_that_fails_leaves_only_its_own_ages_unknown(one):
    one.create("tiered", ON, offset=None)
    one.create("plain")
    arrived_s = one.now_s()
    for topic in 3 * ("tiered", "plain"):
        one.write(topic)
    one.wait(70)
    one.cluster.world.bucket.fate = lambda *_: Fate(effect_us=None, error=GONE)
    one.commit("tiered", 0)
    one.wait(40)
    one.check({"tiered": None, "plain": arrived_s})


def test_a_group_that_goes_back_never_looks_younger_than_it_is(one):
    one.create("t", offset=1)
    arrived_s = one.now_s()
    one.write("t")
    one.wait(100)
    assert one.metrics("quorate_group_lag_age_seconds") == {"t": 0}
    one.commit("t", 0)
    assert one.metrics("quorate_group_lag_age_seconds") == {}
    one.wait(35)
    one.check({"t": arrived_s})


def test_a_lag_is_unknown_to_a_coordinator_whose_replica_only_follows(three):
    three.create("t")
    three.write("t")
    coordinator = three.cluster.leader(CONSUMER_OFFSETS, 0)
    others = [node for node in three.cluster.brokers if node != coordinator.node]
    three.run(three.client.reassign("t", 0, [others[0]]))
    three.wait(5)
    three.write("t")
    three.run(three.client.reassign("t", 0, [others[0], coordinator.node]))
    three.wait(5)
    three.cluster.brokers[others[0]].kill()
    three.wait(5)
    assert coordinator.node in three.cluster.replicas("t", 0)
    found = scraped(three.cluster, coordinator)
    assert not found["quorate_group_lag"].samples
    assert not found["quorate_group_lag_records"].samples
    assert found["quorate_group_lags_unknown"].value() == 1


def test_only_a_record_that_the_group_owes_makes_it_stall(one, monkeypatch):
    monkeypatch.setattr(lag_watch, "RECENT_MS", 300_000)
    for topic in ("dead", "repeats", "moves", "marker", "aborted"):
        one.create(topic, offset=int(topic == "marker"))
    for topic in ("dead", "repeats", *6 * ["moves"]):
        one.write(topic)
    one.transact("marker", commits=True)
    one.transact("aborted", commits=False)
    one.create("open")
    one.transact("open", commits=None)
    for topic in ("begins-late", "stuck-at-once"):
        one.create(topic, offset=None)
        one.write(topic)
        one.join(topic)
    one.create("empty-at-first", offset=None)
    one.join("empty-at-first")
    one.run(offsets.committed(one.client, "empty-at-first", [TopicPartition("empty-at-first", 0)]))
    one.write("empty-at-first")
    one.wait(35)
    one.write("stuck-at-once")
    for step in range(5):
        one.commit("repeats", 0)
        one.commit("moves", step)
        one.wait(30)
    stalled = one.metrics("quorate_group_stalled_seconds")
    assert stalled.keys() == {"dead", "repeats", "stuck-at-once", "empty-at-first"}
    assert min(stalled.values()) >= 150
    ages = one.metrics("quorate_group_lag_age_seconds")
    assert ages["marker"] == ages["aborted"] == 0 < min(ages["begins-late"], ages["open"])
    one.wait(150)
    assert "dead" not in one.metrics("quorate_group_stalled_seconds"), "it is no longer active"


def test_health_warns_before_and_after_retention_overtakes_a_group(one):
    one.create("t", {"retention.ms": "400000", "segment.bytes": "1024"})
    one.create("markers", {"retention.ms": "100000"}, offset=1)
    one.transact("markers", commits=True)
    for _ in range(2):
        one.write("t")
    one.wait(280)
    one.write("t")
    assert one.warnings() == []
    one.wait(60)
    (warning,) = one.warnings()
    assert warning.startswith("retention will soon delete records of t-0 that group t")
    one.wait(110)
    (warning,) = one.warnings()
    assert warning.startswith("records of t-0 were deleted before group t had read them")
    (cure,) = re.findall("`quorate (.*)`", warning)
    assert one.quorate(*shlex.split(cure)).code == 0
    one.wait(35)
    assert one.warnings() == []
    assert one.document("group describe t")[0]["lag"] == 1


def test_health_does_not_warn_of_consumers_that_never_commit(one):
    one.create("t", {"retention.ms": "200000"}, offset=None)
    one.join("t")
    one.run(offsets.committed(one.client, "t", [TopicPartition("t", 0)]))
    for _ in range(5):
        one.write("t")
        one.wait(60)
        assert one.warnings() == []


def test_health_warns_before_the_limit_on_size_overtakes_a_group(one):
    one.create("t", {"retention.bytes": "10000", "segment.bytes": "1024"})
    for _ in range(7):
        one.write("t")
    one.wait(100)
    assert one.warnings() == []
    for _ in range(2):
        one.write("t")
    one.wait(35)
    (warning,) = one.warnings()
    assert warning.startswith("retention will soon delete")


def test_a_queue_has_an_age_and_no_warning_of_retention_that_spares_it(one):
    assert one.quorate("config", "set", "--cluster", "log.retention.ms=100000").code == 0
    assert one.quorate("queue", "create", "jobs", "--partitions", "1").code == 0
    assert one.document("queue list")[0]["age_s"] == 0
    one.run(
        resets.set_offsets(one.client, "jobs", GroupProtocol.SHARE, {TopicPartition("jobs", 0): 0})
    )
    one.write("jobs")
    one.wait(150)
    assert one.document("queue list")[0]["age_s"] == pytest.approx(150, abs=3)
    assert one.quorate("queue", "list").out.split()[-2:] == ["2.5", "min"]
    assert one.document("group describe jobs")[0]["age_s"] == pytest.approx(150, abs=3)
    assert one.metrics("quorate_share_group_lag_age_seconds")["jobs"] == pytest.approx(150, abs=5)
    assert "jobs" in one.metrics("quorate_group_stalled_seconds")
    assert one.warnings() == []


MUTANTS = {
    "a backfill is as old as its timestamps": (
        (record_times.age_ms, "return found if", "return now_ms - stored.timestamp_ms if"),
        test_a_fresh_backfill_is_not_old,
    ),
    "a group that goes back keeps its age": (
        (LagWatch.age_s, " or offset < position.question.offset", ""),
        test_a_group_that_goes_back_never_looks_younger_than_it_is,
    ),
    "a marker that retention deletes is a loss": (
        (LagWatch._judge, "(0 if is_waiting else 1)", "0"),
        test_health_warns_before_and_after_retention_overtakes_a_group,
    ),
}


@pytest.mark.guard
@pytest.mark.parametrize(("mistake", "test"), MUTANTS.values(), ids=MUTANTS)
def test_a_wrong_age_is_caught(one, mistake, test):
    with caught(*mistake):
        test(one)


@pytest.mark.guard
def test_a_lag_by_a_follower_is_caught(three):
    with caught(HighWatermarks.of, " or (told is None and not replica.is_leader)", ""):
        test_a_lag_is_unknown_to_a_coordinator_whose_replica_only_follows(three)
