"""Retention counts from a record's arrival, if that is later than its timestamp."""

import pytest

from metadata.cluster.feature_levels import ARRIVALS, LEVEL_FEATURE
from metadata.cluster.quorum import controller
from partitions.broker.replicas.arrival_clock import ArrivalClock
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage import arrivals, retention
from partitions.broker.storage.compaction import periods
from partitions.broker.storage.compaction.writing import CompactionWriter
from partitions.broker.storage.log.partition_log import PartitionLog
from partitions.broker.storage.segment import Segment
from partitions.broker.storage.states import controls
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from tests.kits.clients.copies import mutate
from tests.partitions.sim.settings_kit import TOPIC, succeed

SETTINGS = {"log.retention.check.interval.ms": "500", "log.cleaner.backoff.ms": "500"}
RETENTION_S = 20
DAY_MS = 86_400_000


class Topic:
    """One partition, whose records are from 1970 unless a test gives their age."""

    def __init__(self, settings=None, nodes=3, **configs):
        self.cluster = SimCluster(1, nodes, settings=SETTINGS | (settings or {}))
        self.cluster.start()
        self.client = self.cluster.client()
        configs = {"retention_ms": RETENTION_S * 1000} | configs
        named = {name.replace("_", "."): str(value) for name, value in configs.items()}
        self.cluster.run(self.client.create_topic("t", 1, min(3, nodes), named))
        self.began_us = self.cluster.reactor.now_us()

    def produce(self, age_ms=None, size=1, timestamp=1000, key=None):
        if age_ms is not None:
            timestamp = self.cluster.reactor.wall_ms() - age_ms
        key = key or str(self.cluster.reactor.now_us()).encode()
        batch = build_batch([Record(key=key, value=bytes(size))], base_timestamp=timestamp)
        self.cluster.run(self.client.produce("t", 0, bytes(batch)))

    def starts_at(self, second):
        """Return the log start offsets of the replicas, so long after the topic's creation."""

        async def sleep():
            left_us = self.began_us + int(second * 1e6) - self.cluster.reactor.now_us()
            assert left_us > 0
            await self.cluster.sleep(left_us)

        self.cluster.run(sleep())
        return {replica.log_start_offset for replica in self.replicas()}

    def replicas(self):
        return list(self.cluster.replicas("t", 0).values())

    def fail_over(self):
        self.cluster.leader("t", 0).crash()
        self.starts_at(13)
        self.cluster.start()

    def restart(self):
        for broker in self.cluster.brokers.values():
            broker.crash()
        self.cluster.start()

    def reassign(self):
        others = self.cluster.brokers.keys() - self.cluster.replicas("t", 0).keys()
        self.cluster.run(self.client.reassign("t", 0, sorted(others)))
        self.starts_at(17)
        assert self.cluster.replicas("t", 0).keys() == others


@pytest.mark.parametrize("timestamp", [1000, -1], ids=["old", "none"])
@pytest.mark.parametrize("event", ["fail_over", "restart", "reassign"])
@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
def test_a_backfill_stays_for_the_retention_and_no_longer(policy, event, timestamp):
    topic = Topic(nodes=4 if event == "reassign" else 3, cleanup_policy=policy, segment_ms=5000)
    topic.produce(timestamp=timestamp)
    assert topic.starts_at(10) == {0}
    assert {bool(each.log.compacted.files) for each in topic.replicas()} == {policy != "delete"}
    getattr(topic, event)()
    assert topic.starts_at(RETENTION_S - 0.1) == {0}
    assert topic.starts_at(RETENTION_S + 2) == {1}


def test_a_stream_of_old_timestamps_rolls_and_expires():
    topic = Topic(segment_ms=5000)
    for second in range(1, 41):
        topic.produce()
        (start,) = topic.starts_at(second)
        assert second - RETENTION_S - 7 <= start <= max(0, second - RETENTION_S)
        if second % 12 == 0:
            topic.restart()
    assert len(topic.replicas()[0].log.controls()) < 20


def test_a_segment_keeps_its_arrival_when_the_one_with_the_entry_is_deleted():
    topic = Topic(segment_bytes=1024)
    topic.produce(size=800)
    topic.produce(size=800)
    assert [len(each.controls()) for each in topic.replicas()[0].log.segments] == [1, 0]
    topic.cluster.run(topic.client.delete_records("t", 0, 1))
    topic.starts_at(3)
    topic.restart()
    assert topic.starts_at(RETENTION_S - 0.1) == {1}
    assert topic.starts_at(RETENTION_S + 2) == {2}


def test_a_later_timestamp_counts_and_needs_no_entry():
    topic = Topic()
    topic.produce(age_ms=0)
    topic.produce(age_ms=-5000)
    assert topic.starts_at(RETENTION_S + 4) == {0}
    assert not any(each.log.controls() for each in topic.replicas())
    assert topic.starts_at(RETENTION_S + 7) == {2}


@pytest.mark.parametrize(
    "settings, configs, start",
    [
        ({}, {"retention_basis": "timestamp"}, 1),
        ({"unsafe.kafka.defaults": "true"}, {}, 1),
        ({"unsafe.kafka.defaults": "true"}, {"retention_basis": "arrival"}, 0),
    ],
)
def test_timestamps_can_be_chosen(settings, configs, start):
    topic = Topic(settings, **configs)
    topic.produce()
    assert topic.starts_at(2) == {start}


def test_a_change_to_timestamps_applies_to_stored_records():
    topic = Topic()
    topic.produce()
    succeed(topic.cluster, TOPIC, "t", ("set", "retention.basis", "timestamp"))
    assert topic.starts_at(3) == {1}


def test_records_from_before_the_upgrade_expire_as_they_would_have(monkeypatch):
    monkeypatch.setattr(controller, "LEVEL_MAX", ARRIVALS - 1)
    topic = Topic(segment_ms=5000)
    topic.produce(age_ms=10_000)
    topic.starts_at(1)
    assert not any(each.log.controls() for each in topic.replicas()), "0.12.0 can read the log"
    topic.cluster.run(topic.client.update_features(LEVEL_FEATURE, ARRIVALS))
    topic.starts_at(2)
    topic.produce()
    topic.restart()
    assert topic.starts_at(9.9) == {0}
    assert topic.starts_at(12) == topic.starts_at(RETENTION_S + 1.9) == {1}
    assert topic.starts_at(RETENTION_S + 4) == {2}


@pytest.mark.parametrize("age_ms", [0, 60_000], ids=["current", "old"])
def test_a_clock_that_was_fast_does_not_stop_retention(age_ms):
    topic = Topic(nodes=1, segment_bytes=1024)
    process = topic.cluster.leader("t", 0).process
    process.wall_skew_ms = 365 * 86_400_000
    topic.produce(age_ms=0, size=800)
    process.wall_skew_ms = 0
    topic.starts_at(10)
    topic.produce(age_ms=age_ms, size=800)
    assert topic.starts_at(RETENTION_S - 0.1) == {0}
    assert topic.starts_at(RETENTION_S + 9.9) <= {0, 1}
    assert topic.starts_at(RETENTION_S + 12) == {2}


def test_compactions_do_not_renew_the_time_of_a_clock_that_was_fast():
    topic = Topic(
        nodes=1, cleanup_policy="compact,delete", segment_bytes=1024, min_cleanable_dirty_ratio=0.05
    )
    process = topic.cluster.leader("t", 0).process
    process.wall_skew_ms = 365 * 86_400_000
    topic.produce(age_ms=0, size=800)
    process.wall_skew_ms = 0
    for second in range(1, RETENTION_S + 10):
        topic.produce(age_ms=0, size=800)
        (start,) = topic.starts_at(second)
        assert second - RETENTION_S - 3 <= start <= max(0, second - RETENTION_S + 2)


def test_a_compaction_keeps_the_arrival_on_a_follower_whose_clock_is_slow():
    topic = Topic(cleanup_policy="compact,delete", segment_ms=5000)
    leader = topic.cluster.leader("t", 0)
    followers = [each for each in topic.cluster.brokers.values() if each is not leader]
    for each in followers:
        each.process.wall_skew_ms = -86_400_000
        each.disk.wall_ms = lambda: topic.cluster.reactor.wall_ms() - 86_400_000
    for second in range(1, 10):
        topic.produce()
        topic.starts_at(second)
    assert all(each.log.compacted.files for each in topic.replicas())
    for each in followers:
        each.process.wall_skew_ms = 0
    leader.crash()
    assert topic.starts_at(RETENTION_S - 0.1) == {0}


def set_clock(broker, skew_ms):
    """Make a broker's clock wrong by so much, also for the times of its files."""
    process = broker.process
    process.wall_skew_ms = skew_ms
    broker.disk.wall_ms = process.wall_ms


def start_slow(broker):
    """Set a broker's clock back, as if that had happened before its start."""
    set_clock(broker, -DAY_MS)
    broker.broker.manager.arrival_clock.__init__(broker.process)


@pytest.mark.parametrize("basis", ["arrival", "timestamp"])
def test_records_that_were_stamped_by_a_fast_broker_expire_by_uptime(basis):
    topic = Topic(nodes=1, retention_basis=basis, message_timestamp_type="LogAppendTime")
    set_clock(topic.cluster.leader("t", 0), 365 * DAY_MS)
    topic.produce(age_ms=-365 * DAY_MS)
    set_clock(topic.cluster.leader("t", 0), 0)
    assert topic.starts_at(RETENTION_S - 0.1) == {0}
    assert topic.starts_at(RETENTION_S + 2) == {1}


@pytest.mark.parametrize(
    "name, value",
    [("message.timestamp.after.max.ms", "60000"), ("message.timestamp.type", "LogAppendTime")],
)
def test_a_producers_timestamp_in_the_future_still_counts_after_a_change(name, value):
    topic = Topic(message_timestamp_after_max_ms=2 * DAY_MS)
    topic.produce(age_ms=-DAY_MS)
    succeed(topic.cluster, TOPIC, "t", ("set", name, value))
    assert topic.starts_at(2 * RETENTION_S) == {0}


def test_a_busy_segment_that_began_in_the_future_is_rolled():
    topic = Topic(
        nodes=1,
        segment_ms=5000,
        retention_basis="timestamp",
        message_timestamp_type="LogAppendTime",
    )
    set_clock(topic.cluster.leader("t", 0), 365 * DAY_MS)
    topic.produce(age_ms=-365 * DAY_MS)
    set_clock(topic.cluster.leader("t", 0), 0)
    for second in range(1, RETENTION_S + 10):
        topic.produce(age_ms=0)
        (start,) = topic.starts_at(second)
    assert 0 < start < 10


def test_frequent_restarts_do_not_keep_the_arrivals_of_a_fast_clock():
    topic = Topic(nodes=1)
    set_clock(topic.cluster.leader("t", 0), 365 * DAY_MS)
    topic.produce()
    set_clock(topic.cluster.leader("t", 0), 0)
    topic.restart()
    topic.starts_at(5)
    topic.produce(age_ms=0)
    topic.starts_at(15)
    topic.restart()
    assert topic.starts_at(RETENTION_S - 0.1) == {0}
    assert topic.starts_at(RETENTION_S + 7) == {2}


@pytest.mark.parametrize("stamps", ["CreateTime", "LogAppendTime"])
def test_a_clock_that_is_set_back_and_then_corrected_deletes_nothing_early(stamps):
    topic = Topic(nodes=1, message_timestamp_type=stamps, segment_bytes=1024)
    topic.produce(size=800)
    set_clock(topic.cluster.leader("t", 0), -DAY_MS)
    topic.starts_at(8)
    topic.produce(size=800)
    assert topic.starts_at(10) == {0}
    set_clock(topic.cluster.leader("t", 0), 0)
    assert topic.starts_at(RETENTION_S - 0.1) == {0}
    assert topic.starts_at(RETENTION_S + 7.9) == {1}
    assert topic.starts_at(RETENTION_S + 10) == {2}


def test_a_broker_that_starts_with_a_slow_clock_takes_arrivals_from_the_others():
    topic = Topic()
    slow = topic.cluster.leader("t", 0)
    start_slow(slow)
    topic.starts_at(17)
    assert topic.cluster.leader("t", 0) is slow
    topic.produce()
    set_clock(slow, 0)
    assert topic.starts_at(RETENTION_S + 16.9) == {0}
    assert topic.starts_at(RETENTION_S + 19) == {1}


def test_a_slow_clock_that_nobody_notices_does_not_age_earlier_records():
    topic = Topic(nodes=1)
    topic.produce()
    topic.restart()
    broker = topic.cluster.brokers[1]
    start_slow(broker)
    topic.produce()
    set_clock(broker, 0)
    assert topic.starts_at(RETENTION_S - 0.1) == {0}


@pytest.mark.parametrize("age_ms", [0, None], ids=["current", "old"])
def test_a_busy_key_does_not_keep_the_records_of_other_keys(age_ms):
    topic = Topic(
        nodes=1, cleanup_policy="compact,delete", segment_ms=1000, min_cleanable_dirty_ratio=0.05
    )
    topic.produce(age_ms=age_ms, key=b"quiet")
    for second in range(1, RETENTION_S + 6):
        topic.produce(age_ms=age_ms, size=800, key=b"busy")
        (start,) = topic.starts_at(second)
        assert start == 0 or second >= RETENTION_S
    assert start > 0
    assert topic.replicas()[0].log.compacted.files


def backfill(policy, event):
    return lambda: test_a_backfill_stays_for_the_retention_and_no_longer(policy, event, 1000)


STREAM = test_a_stream_of_old_timestamps_rolls_and_expires
WAS_FAST = test_a_clock_that_was_fast_does_not_stop_retention
STAMPED = test_records_that_were_stamped_by_a_fast_broker_expire_by_uptime
ALLOWED = test_a_producers_timestamp_in_the_future_still_counts_after_a_change
RESTARTS = test_frequent_restarts_do_not_keep_the_arrivals_of_a_fast_clock
SET_BACK = test_a_clock_that_is_set_back_and_then_corrected_deletes_nothing_early
STARTS_SLOW = test_a_broker_that_starts_with_a_slow_clock_takes_arrivals_from_the_others
UNNOTICED = test_a_slow_clock_that_nobody_notices_does_not_age_earlier_records
BUSY_KEY = test_a_busy_key_does_not_keep_the_records_of_other_keys
MUTANTS = [
    (retention._age, "if not config.by_arrival", "if True", backfill("delete", "restart")),
    (retention._age, "if is_aged or ", "if ", lambda: WAS_FAST(0)),
    (retention._age, " or (is_wrong and is_aged)", "", lambda: STAMPED("arrival")),
    (retention._age, "(is_wrong and is_aged)", "is_aged", lambda: ALLOWED("segment.ms", "60000")),
    (retention._age, "return _Age.UNKNOWN", "return _Age.YOUNG", RESTARTS),
    (retention._age, "return _Age.UNKNOWN", "return _Age.EXPIRED", RESTARTS),
    (ArrivalClock.now_ms, "if not is_set_back or", "if True or", lambda: SET_BACK("CreateTime")),
    (ArrivalClock.now_ms, "self._cluster_ms is not None", "False", STARTS_SLOW),
    (PartitionLog._arrives_too_late, "if arrived_ms < active.", "if 0 > 1 + active.", UNNOTICED),
    (periods.boundaries, "own != last", "False", lambda: BUSY_KEY(0)),
    (
        CompactionWriter._end_at_boundary,
        "self.end(self._boundaries[number])\n        self.start(self._boundaries[number])",
        "self.end(offset)\n        self.start(offset)",
        lambda: BUSY_KEY(None),
    ),
    (PartitionReplica._record_arrival, "now_ms > self._arrival_ms", "self._arrival_ms < 0", STREAM),
    (PartitionLog._arrives_too_late, "arrived_ms < 0", "True", STREAM),
    (controls.spent_controls, "*last_at_offset[-2:],", "", STREAM),
    (
        PartitionLog.adopt,
        "files, arrivals)",
        "files, [-1] * len(files))",
        backfill("compact,delete", "restart"),
    ),
    (arrivals.saved_arrivals, ">= 0", "< 0", backfill("compact,delete", "reassign")),
    (
        Segment.follow,
        "previous.arrival_before(previous.end_offset + 1)",
        "-1",
        test_a_segment_keeps_its_arrival_when_the_one_with_the_entry_is_deleted,
    ),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, test", MUTANTS, ids=[each[0].__qualname__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, test, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        test()
