"""What operators are told of simulated brokers: facts of /readyz, rows and their bounds."""

import pytest

from partitions.broker.assembly.operations import facts_of
from partitions.broker.ops import groups, partition_metrics
from partitions.broker.ops.collector import scrape
from partitions.broker.ops.exported_metrics import METRICS
from partitions.broker.ops.health import readiness
from partitions.broker.replicas import watermark_calls
from partitions.clients.kafka import ANY, CoordinatorDestination, TopicPartition, offsets
from partitions.protocol import wire
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.testing.copies import settle
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.scraping import scraped, sources, told
from tests.partitions.sim.topic_kit import BATCHES, SECOND_US, TOPIC, leader_of, started


def test_every_metric_is_told_and_figures_are_those_of_the_log() -> None:
    cluster, _ = started(1)
    leader = leader_of(cluster)
    families = told(leader)
    assert set(families) == set(METRICS)
    where = {"topic": TOPIC, "partition": "0"}
    assert families["quorate_partition_high_watermark"].value(**where) == BATCHES
    assert families["quorate_partition_leader"].value(**where) == 1
    assert families["kafka_topic_partition_in_sync_replica"].value(**where) == 3
    assert families["quorate_cluster_partitions"].value() == 2
    assert families["quorate_disk_free_bytes"].value() == leader.disk.free_bytes()
    assert families["quorate_disk_size_bytes"].value() == leader.disk.total_bytes()
    assert readiness(facts_of(leader.broker)).ready


def test_rows_are_bounded_and_sums_are_not(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, client = started(2)

    async def more() -> None:
        await client.create_topic("another", 3, 3, {})

    cluster.run(more())
    monkeypatch.setattr(partition_metrics, "PARTITIONS_MAX", 4)
    monkeypatch.setattr(partition_metrics, "TOPICS_MAX", 1)
    families = told(leader_of(cluster))
    assert len(families["quorate_partition_size_bytes"].samples) == 4
    assert len(families["quorate_topic_messages_in_total"].samples) == 1
    left_out = families["quorate_metrics_rows_left_out"]
    assert (left_out.value(of="partitions"), left_out.value(of="topics")) == (1, 1)
    assert families["quorate_partitions"].value() == 5
    assert families["quorate_messages_in_total"].value() > 0, "of the topic that has no rows"


def test_a_copy_that_goes_offline_is_a_reason_and_its_traffic_stays_counted() -> None:
    cluster, _ = started(3)
    leader = leader_of(cluster)
    before = told(leader)["quorate_batches_in_total"].value()
    (replica,) = [each for each in leader.broker.manager.running() if each.partition == 0]
    replica.group_handle.take_offline("its file has changed")
    found = readiness(facts_of(leader.broker))
    assert [f"{TOPIC}-0" in reason for reason in found.reasons] == [True]
    families = told(leader)
    assert families["quorate_replicas_offline"].value() == 1
    assert families["quorate_batches_in_total"].value() == before
    assert families["quorate_ready"].value() == 0


def test_a_broker_that_stops_is_not_ready() -> None:
    cluster, _ = started(4)
    broker = leader_of(cluster).broker
    broker.draining.leave(lambda: None)
    assert any("stopping" in reason for reason in readiness(facts_of(broker)).reasons)


def test_without_a_majority_no_controller_is_reachable() -> None:
    cluster, _ = started(5)
    last, *others = cluster.brokers.values()
    for broker in others:
        broker.kill()
    cluster.reactor.run_until(cluster.reactor.now_us() + 5 * SECOND_US)
    assert facts_of(last.broker).controller is None
    assert told(last)["quorate_metadata_controller"].value() == -1


def test_a_follower_that_is_gone_or_offline_is_not_in_sync() -> None:
    cluster, _ = started(6)
    leader = leader_of(cluster)
    first, second = [each for each in cluster.brokers.values() if each is not leader]
    in_sync = "kafka_topic_partition_in_sync_replica"
    where = {"topic": TOPIC, "partition": "0"}
    first.kill()
    cluster.reactor.run_until(cluster.reactor.now_us() + SECOND_US)
    families = told(leader)
    assert families[in_sync].value(**where) == 2
    assert families["kafka_topic_partition_under_replicated_partition"].value(**where) == 1
    first.start()
    cluster.reactor.run_until(cluster.reactor.now_us() + 5 * SECOND_US)
    assert told(leader)[in_sync].value(**where) == 3
    (replica,) = [each for each in second.broker.manager.running() if each.partition == 0]
    replica.group_handle.take_offline("its file has changed")
    cluster.reactor.run_until(cluster.reactor.now_us() + SECOND_US)
    assert told(leader)[in_sync].value(**where) == 2


def test_groups_are_told_by_their_coordinator_with_members_offsets_and_lag(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, _ = started(5, **{"offsets.topic.num.partitions": "1"})
    client = cluster.client()
    join = wire.join_group.JoinGroupRequest(
        group_id="g",
        session_timeout=2_000,
        rebalance_timeout=2_000,
        protocol_type="consumer",
        protocols=[wire.join_group.JoinGroupRequestProtocol(name="range", metadata=b"")],
    )

    async def work() -> None:
        ends = {TopicPartition(TOPIC, 0): 10, TopicPartition(TOPIC, 1): BATCHES}
        await offsets.commit(client, "g", ends)
        join.member_id = (await client.send(CoordinatorDestination("g"), join)).member_id
        await client.request(CoordinatorDestination("g"), join, wait_s=4)
        await settle(cluster, CONSUMER_OFFSETS, 1)

    cluster.run(work())
    coordinator = cluster.leader(CONSUMER_OFFSETS, 0)
    assert coordinator is not None
    others = [told(each) for each in cluster.running() if each is not coordinator]
    assert [each["quorate_groups"].value() for each in others] == [0, 0]
    assert not any(each["kafka_consumergroup_lag"].samples for each in others)
    families = scraped(cluster, coordinator)
    assert families["quorate_group_coordinators"].value(state="active") == 1
    assert families["quorate_groups"].value() == 1
    assert families["kafka_consumergroup_members"].value(consumergroup="g") == 1
    lag, offset = (families[f"kafka_consumergroup_{n}"] for n in ("lag", "current_offset"))
    found = [
        (f.value(consumergroup="g", topic=TOPIC, partition=str(number)))
        for number in range(2)
        for f in (offset, lag)
    ]
    assert found == [10, BATCHES - 10, BATCHES, 0]
    monkeypatch.setattr(groups, "OFFSETS_MAX", 1)
    families = told(coordinator)
    assert len(families["quorate_group_lag"].samples) == 1
    assert families["quorate_metrics_rows_left_out"].value(of="group_offsets") == 1
    assert families["quorate_group_lag_records"].value(group="g") == BATCHES - 10
    assert families["quorate_group_rebalances_total"].value(group="g") == 1
    monkeypatch.setattr(groups, "GROUP_ID_MAX", 0)
    families = told(coordinator)
    assert not families["quorate_group_members"].samples
    assert families["quorate_metrics_rows_left_out"].value(of="groups") == 1
    assert families["quorate_group_lag_records"].value() == BATCHES - 10
    assert families["quorate_groups"].value() == 1


def test_each_added_partition_of_a_share_group_has_one_series_of_lag() -> None:
    cluster, client = started(7, **{"share.coordinator.state.topic.num.partitions": "3"})

    async def work() -> None:
        await client.create_topic("jobs", 1, 1, {"min.insync.replicas": "1"})
        m = wire.alter_share_group_offsets
        first = m.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=0)
        topic = m.AlterShareGroupOffsetsRequestTopic(topic_name="jobs", partitions=[first])
        request = m.AlterShareGroupOffsetsRequest(group_id="g", topics=[topic])
        await client.request(CoordinatorDestination("g"), request)
        more = wire.create_partitions.CreatePartitionsTopic(name="jobs", count=6, assignments=None)
        await client.request(
            ANY, wire.create_partitions.CreatePartitionsRequest(topics=[more], timeout=1000)
        )
        for number in range(6):
            await client.produce("jobs", number, batch_of(*[b"x"] * (number + 1)))
        await client.delete_records("jobs", 5, 1)

    cluster.run(work())
    found = [scraped(cluster, each)["quorate_share_group_lag"] for each in cluster.running()]
    assert all(each.samples for each in found), "also brokers that do not coordinate the group"
    assert sorted(lag for each in found for lag in each.samples.values()) == [1, 2, 3, 4, 5, 5]


def test_lag_is_known_whichever_brokers_hold_the_partitions_and_ends_with_the_topic(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watermark_calls, "CALL_PARTITIONS", 1)
    cluster, client = started(7, **{"offsets.topic.num.partitions": "1"})

    async def work() -> None:
        await client.create_topic("spread", 6, 1, {"min.insync.replicas": "1"})
        for number in range(6):
            await client.produce("spread", number, batch_of(*[b"x"] * (number + 2)))
        await offsets.commit(client, "g", {TopicPartition("spread", n): 1 for n in range(6)})

    def lags() -> list[float]:
        family = scraped(cluster, coordinator)["quorate_group_lag"]
        return [family.value(group="g", topic="spread", partition=str(n)) for n in range(6)]

    cluster.run(work())
    coordinator = cluster.leader(CONSUMER_OFFSETS, 0)
    assert told(coordinator)["quorate_group_lags_unknown"].value() == 4
    assert lags() == [1, 2, 3, 4, 5, 6]
    assert told(coordinator)["quorate_group_lags_unknown"].value() == 0
    cluster.cut_off(next(n for n, each in cluster.brokers.items() if each is not coordinator))
    assert lags() == [1, 2, 3, 4, 5, 6], "the calls time out"
    cluster.heal()
    cluster.run(client.delete_topic("spread"))
    for broker in cluster.running():
        scraped(cluster, broker)
        assert b'"spread"' not in b"".join(scrape(sources(broker), openmetrics=False))
