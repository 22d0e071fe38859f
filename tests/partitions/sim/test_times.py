"""Producers with every habit of timestamps: what is kept, and when they are forgotten."""

from random import Random

import pytest

from metadata.cluster.feature_levels import LEADER_CLOCK, LEVEL_FEATURE
from metadata.cluster.quorum import controller, position
from partitions.broker.api.data import record_checks
from partitions.broker.storage import segment, time_check
from partitions.broker.storage.log import partition_log
from partitions.broker.storage.states import expiry
from partitions.protocol.records import Record, build_batch, parse_header, split_batches
from partitions.testing import SimCluster
from partitions.testing.timestamps import Timestamps
from tests.kits.soak import first
from tests.partitions.sim.settings_kit import TOPIC, succeed
from tests.partitions.sim.waiting import SECOND_US, wait

SETTINGS = {"log.retention.check.interval.ms": "500", "producer.id.expiration.ms": "20000"}


def started(seed, **configs):
    cluster = SimCluster(seed, settings=SETTINGS)
    cluster.start()
    client = cluster.client()
    named = {name.replace("_", "."): str(value) for name, value in configs.items()}
    cluster.run(client.create_topic("t", 1, 3, named))
    return cluster, client


def batch(cluster, habit, producer=-1, count=2, key=b"k", age_ms=0):
    identity = {"producer_id": producer, "producer_epoch": 0, "base_sequence": 0}
    made = build_batch(
        [Record(key=key, value=b"v")] * count,
        base_timestamp=habit.of_records(cluster.reactor.wall_ms()) - age_ms,
        **(identity if producer >= 0 else {}),
    )
    return habit.finish(made)


def replicas(cluster):
    found = list(cluster.replicas("t", 0).values())
    assert len(found) == 3
    return found


def starts(cluster):
    return {replica.log_start_offset for replica in replicas(cluster)}


def restart(cluster):
    for broker in cluster.brokers.values():
        broker.crash()
    cluster.start()


@pytest.mark.parametrize("habit", [Timestamps.NONE, Timestamps.UNSET_MAXIMUM])
def test_records_without_a_time_in_the_header_are_kept_for_the_retention(habit):
    cluster, client = started(1, retention_ms=10_000)
    cluster.run(client.produce("t", 0, batch(cluster, habit)))
    wait(cluster, 9)
    assert starts(cluster) == {0}
    wait(cluster, 2)
    assert starts(cluster) == {2}


@pytest.mark.parametrize("brokers", [1, 3])
def test_retention_goes_on_while_each_check_proposes_a_clock_entry(brokers):
    cluster = SimCluster(1, brokers, settings=SETTINGS | {"producer.id.expiration.ms": "2000"})
    cluster.start()
    client = cluster.client()
    configs = {"retention.ms": "1000", "segment.ms": "200"}
    cluster.run(client.create_topic("t", brokers, brokers, configs))
    for producer in range(40):
        for number in range(brokers):
            sent = batch(cluster, Timestamps.UNSET_MAXIMUM, producer, count=1)
            cluster.run(client.produce("t", number, sent))
        wait(cluster, 0.1)
    for number in range(brokers):
        assert min(each.log_start_offset for each in cluster.replicas("t", number).values()) >= 20


def expires_by_the_leaders_clock(seed):
    """Leaders crash, and retention removes the segments with the clock entries."""
    random = Random(seed)
    cluster, client = started(seed, retention_ms=random.choice((-1, 1000)), segment_bytes=1024)
    sent = [batch(cluster, habit, number) for number, habit in enumerate(Timestamps)]
    offsets = [cluster.run(client.produce("t", 0, each)) for each in sent]
    began = cluster.reactor.now_us()
    number = len(sent)
    while cluster.reactor.now_us() < began + 14 * SECOND_US:
        number += 1
        cluster.run(client.produce("t", 0, batch(cluster, Timestamps.NOW, number, 1000)))
        if random.random() < 0.3:
            cluster.leader("t", 0).crash()
            cluster.start()
        wait(cluster, 1)
    wait(cluster, 17 - (cluster.reactor.now_us() - began) / SECOND_US)
    assert [cluster.run(client.produce("t", 0, each)) for each in sent] == offsets
    restart(cluster)
    wait(cluster, 11)
    for replica in replicas(cluster):
        assert not any(replica.knows_producer(each) for each in range(len(sent)))
        assert replica.knows_producer(number)
    wait(cluster, 15)
    assert not any(replica.active_producers() for replica in replicas(cluster))
    last = {replica.log.last() for replica in replicas(cluster)}
    wait(cluster, 30)
    assert {replica.log.last() for replica in replicas(cluster)} == last, "an idle log stays idle"


@pytest.mark.parametrize("seed", first(1, range(1, 5)))
def test_producers_expire_by_the_leaders_clock_on_every_replica(seed):
    expires_by_the_leaders_clock(seed)


def test_mutant_that_expires_producers_at_once_is_caught(monkeypatch):
    def at_once(self, now_ms, end_offset, expiration_ms):
        return expiry.LeaderClock(now_ms, end_offset)

    monkeypatch.setattr(expiry.ProducerExpiry, "wanted", at_once)
    with pytest.raises(AssertionError):
        expires_by_the_leaders_clock(1)


def test_a_duplicate_gets_the_append_time_of_the_original():
    cluster, client = started(1, message_timestamp_type="LogAppendTime")
    data, before = batch(cluster, Timestamps.OLD, 7), cluster.reactor.wall_ms()
    cluster.run(client.produce("t", 0, data))
    leader = cluster.replicas("t", 0)[cluster.leader("t", 0).node]
    stored = parse_header(leader.read(0, 1000, at_least_one=True)).max_timestamp
    wait(cluster, 1)
    outcome = leader.append(memoryview(bytearray(data)), parse_header(data), acks=0, on_done=print)
    assert outcome.log_append_time == stored >= before


def written_by_level_four(monkeypatch, **configs):
    """An old record, and behind it fresh ones of Sarama, which were indexed by their headers."""
    with monkeypatch.context() as former:
        former.setattr(controller, "LEVEL_MAX", LEADER_CLOCK - 1)
        for module in (record_checks, partition_log, segment):
            former.setattr(module, "hides_time", lambda header: False)
        former.setattr(record_checks, "_with_latest", lambda batch, header, _: (batch, header))
        former.setattr(
            "partitions.broker.storage.compaction.filtering.hides_time", lambda header: False
        )
        cluster, client = started(1, retention_ms=30_000, **configs)
        cluster.run(client.produce("t", 0, batch(cluster, Timestamps.NOW, 1, 1, b"a", 24_000)))
        cluster.run(client.produce("t", 0, batch(cluster, Timestamps.UNSET_MAXIMUM, 2, 1)))
        for node, replica in cluster.replicas("t", 0).items():
            replica.log.roll()
            cluster.brokers[node].broker.manager.checkpoint(replica)
        wait(cluster, 2)
        for broker in cluster.brokers.values():
            broker.kill()
    cluster.start()
    return cluster, client


def keeps_fresh_records(monkeypatch, policy):
    cluster, _ = written_by_level_four(monkeypatch, cleanup_policy=policy)
    wait(cluster, 15)
    assert starts(cluster) == {0}
    assert all(bool(each.log.compacted.files) == (policy != "delete") for each in replicas(cluster))
    wait(cluster, 15)
    assert starts(cluster) == {2}


@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
def test_fresh_records_of_an_earlier_release_outlive_an_old_one_before_them(monkeypatch, policy):
    keeps_fresh_records(monkeypatch, policy)


@pytest.mark.parametrize(
    ("policy", "upgrades"), [("delete", False), ("compact", False), ("compact", True)]
)
def test_records_of_an_earlier_release_are_found_by_time_soon_after_the_start(
    monkeypatch, policy, upgrades
):
    def found():
        return {each.log.offset_for_timestamp(wanted) is not None for each in replicas(cluster)}

    monkeypatch.setitem(SETTINGS, "log.retention.check.interval.ms", "20000")
    cluster, client = written_by_level_four(monkeypatch, cleanup_policy=policy)
    wanted = cluster.reactor.wall_ms() - 20_000
    if upgrades:
        cluster.run(client.update_features(LEVEL_FEATURE, LEADER_CLOCK))
        restart(cluster)
    wait(cluster, 3)
    assert found() == {True}
    assert all(bool(each.log.compacted.files) == (policy != "delete") for each in replicas(cluster))
    if upgrades:
        wait(cluster, 20)
        monkeypatch.delattr(time_check.TimeCheck, "read")  # no file needs another check
        restart(cluster)
        wait(cluster, 3)
        assert found() == {True}


def test_mutant_that_trusts_the_headers_of_earlier_releases_is_caught(monkeypatch):
    monkeypatch.setattr(time_check, "hides_time", lambda header: False)
    with pytest.raises(AssertionError):
        keeps_fresh_records(monkeypatch, "delete")


def test_new_formats_are_written_only_from_their_feature_level_on(monkeypatch):
    def formats(cluster):
        logs = [replica.log for replica in replicas(cluster)]
        return {(each.batch_files()[0].times_saved, bool(each.controls())) for each in logs}

    cluster, client = written_by_level_four(monkeypatch)
    wait(cluster, 5)
    assert formats(cluster) == {(False, False)}
    cluster.run(client.update_features(LEVEL_FEATURE, LEADER_CLOCK))
    wait(cluster, 2)
    monkeypatch.delattr(time_check.TimeCheck, "read")  # no file needs another check
    restart(cluster)
    wait(cluster, 3)
    assert formats(cluster) == {(True, True)}


def records_left_on_a_broker_whose_image_lags(setting, raised):
    """The topic's setting is raised and acknowledged while its leader applies no metadata."""
    cluster = SimCluster(1, voters=(1,), settings=SETTINGS)
    cluster.start()
    client = cluster.client()
    configs = {setting: "5000", "segment.ms": "1000"}
    if setting != "retention.ms":
        configs["cleanup.policy"] = "compact"
    cluster.run(client.create_topic("t", 3, 3, configs))
    wait(cluster, 2)
    number = next(each for each in range(3) if cluster.leader("t", each).node == 2)
    for _ in range(3):
        cluster.run(client.produce("t", number, batch(cluster, Timestamps.NOW)))
    cluster.brokers[2].broker.metadata.committed = lambda index, offset: None
    succeed(cluster, TOPIC, "t", ("set", setting, raised))
    wait(cluster, 20)
    replica = cluster.replicas("t", number)[2]
    assert replica.is_leader
    data = replica.read(replica.log_start_offset, 10_000, at_least_one=True)
    return sum(header.records_count for header, _ in split_batches(data))


@pytest.mark.parametrize("setting", ["retention.ms", "min.compaction.lag.ms"])
def test_a_broker_whose_image_lags_deletes_nothing_but_its_mutant_does(setting, monkeypatch):
    assert records_left_on_a_broker_whose_image_lags(setting, "900000") == 6
    monkeypatch.setattr(position, "catch_up", lambda client, on_done: on_done(True))
    assert records_left_on_a_broker_whose_image_lags(setting, "900000") < 6
