"""A bug in a request or a periodic task ends no broker. One in a log or an apply does."""

import pkgutil

import pytest

from partitions.broker.assembly import broker, protected
from partitions.clients.kafka import (
    Client,
    ClientError,
    TopicPartition,
    offsets,
    records,
    topics,
)
from partitions.clients.kafka.retry import NO_RETRY
from partitions.clients.tools.admin import broker_views, health
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from raftlog import boundary
from raftlog.boundary import Boundary, watching
from tests.kits.sim.scraping import told
from tests.partitions.sim.waiting import wait

PARTITION = TopicPartition("t", 0)
OFTEN = {
    "offsets.topic.replication.factor": "1",
    "leader.imbalance.check.interval.seconds": "1",
    "log.retention.check.interval.ms": "1000",
    "log.cleaner.backoff.ms": "1000",
    "log.scrub.interval.ms": "1000",
    "auto.replica.rebalance.enable": "true",
}


class Bug(Exception):
    pass


def plant(monkeypatch, where):
    """The method raises once. Returns the list of its calls."""
    owner, _, name = where.rpartition(".")
    owner = pkgutil.resolve_name(owner)
    sound, calls = getattr(owner, name), []

    def faulty(*args, **more):
        calls.append(where)
        if len(calls) == 1:
            raise Bug(where)
        return sound(*args, **more)

    monkeypatch.setattr(owner, name, faulty)
    return calls


def started(nodes=1, **configs):
    cluster = SimCluster(1, nodes, settings=OFTEN)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, nodes, configs))
    return cluster, Client(cluster.network(), cluster.bootstrap)


async def produce(cluster, client):
    now_ms = cluster.reactor.wall_ms()
    producer = {"producer_id": now_ms, "producer_epoch": 0, "base_sequence": 0}
    batch = build_batch([Record(key=b"k", value=b"v")], base_timestamp=now_ms, **producer)
    await records.produce(client, PARTITION, bytes(batch))


async def commit(cluster, client):
    await offsets.commit(client, "g", {PARTITION: 0})


async def create(cluster, client):
    await topics.create(client, "u", 1, 1)


async def idle(cluster, client):
    await cluster.sleep(3_000_000)


@pytest.mark.parametrize(
    ("where", "task"),
    [
        ("partitions.broker.replicas.preferred_leaders._transfer", "preferred leaders"),
        ("partitions.broker.storage.retention.retention_target", "retention"),
        ("partitions.broker.replicas.retention:RetentionSweep.enforce", "retention"),
        ("partitions.broker.replicas.compaction:CompactedPartition.look", "compaction"),
        ("partitions.broker.replicas.times:TimeKeeper._next_file", "timestamps"),
        ("partitions.broker.replicas.draining.slow_disk:SyncWatch.check", "slow disk"),
        ("partitions.broker.replicas.full_disk:DiskGuard.check", "free space"),
        ("partitions.broker.storage.scrub:LogScrub.step", "scrub"),
        ("partitions.broker.tiering.service:Tiering.look", "tiering"),
        ("metadata.cluster.quorum.controller_placement:ControllerPlacement._heard", "placement"),
        ("metadata.cluster.decisions:BrokerSessions.expired", "fencing"),
        ("metadata.cluster.quorum.client:BrokerLifecycle._heartbeat_answered", "heartbeats"),
    ],
)
def test_a_periodic_task_is_tried_again(monkeypatch, where, task):
    cluster, client = started(**{"cleanup.policy": "compact,delete"})
    cluster.run(produce(cluster, client))
    calls = plant(monkeypatch, where)
    with watching(expected=f"duty {task}") as seen:
        cluster.reactor.run_until(lambda: len(calls) > 1, limit_us=60_000_000)
    assert len(seen) == 1 and len(calls) > 1
    cluster.run(produce(cluster, client))


@pytest.mark.parametrize("where", ["Reconciler._make_plan", "ReconcilerPlan"])
def test_balancing_is_tried_again(monkeypatch, where):
    calls = plant(monkeypatch, f"metadata.cluster.quorum.reconciler.{where}")
    with watching(expected="duty balancing") as seen:
        cluster, _ = started()
        wait(cluster, 12)
    assert len(seen) == 1 and len(calls) > 1


@pytest.mark.parametrize(
    ("where", "work", "place"),
    [
        ("partitions.broker.api.data.produce.accepted", produce, "request PRODUCE"),
        ("partitions.broker.api.data.produce:_Produce.fill", produce, "request PRODUCE"),
        ("partitions.broker.api.framework.gather:Gather.arrived", commit, "request OFFSET_COMMIT"),
        ("partitions.broker.security:AuditLog.changed", create, "request CREATE_TOPICS"),
        (
            "metadata.cluster.quorum.visibility:TopicVisibility.when_everywhere",
            create,
            "call create_topics",
        ),
        ("metadata.cluster.decisions.create_topic", create, "call decision"),
        ("metadata.cluster.quorum.controller:Controller._each", create, "call create_topics"),
    ],
)
def test_a_request_fails_alone_and_its_outcome_is_unknown(monkeypatch, where, work, place):
    cluster, client = started()
    cluster.run(commit(cluster, client))
    client.retry = NO_RETRY
    plant(monkeypatch, where)
    with watching(expected=place) as seen, pytest.raises(ClientError) as failed:
        cluster.run(work(cluster, client))
    assert len(seen) == 1
    assert failed.value.unknown
    cluster.run(produce(cluster, cluster.client()))


def test_a_call_of_another_broker_fails_alone(monkeypatch):
    cluster, client = started(3)
    plant(monkeypatch, "metadata.cluster.quorum.leader_notices:LeaderTable.apply")
    calls = plant(monkeypatch, "metadata.cluster.decisions:BrokerHeartbeat.__new__")
    with watching(expected="") as seen:
        cluster.run(create(cluster, client))
        wait(cluster, 10)
    assert {each.place.partition(" ")[0] for each in seen} == {"call", "notice"}
    assert len(calls) > 3
    assert len(cluster.controller().broker.metadata.image.unfenced()) == 3


def test_metrics_and_health_name_the_place_and_health_forgets_it(monkeypatch):
    monkeypatch.setattr(boundary, "RECENT_US", 5_000_000)
    cluster, client = started()
    plant(monkeypatch, "partitions.broker.replicas.draining.slow_disk:SyncWatch.check")
    with watching(expected="duty"):
        wait(cluster, 2)

    def summary():
        return health.summarize(cluster.run(broker_views.ask_brokers(client)))

    assert health.verdict(summary()) == health.DEGRADED
    said = "broker 1: an unexpected Bug was contained in duty slow disk (once): see the log"
    assert summary()["reasons"] == [said]
    wait(cluster, 5)
    assert summary()["healthy"]
    counted = told(cluster.brokers[1])["quorate_contained_exceptions_total"]
    assert counted.value(place="duty slow disk") == 1


# --- the line

CROSSINGS = {
    "core": ("raftlog.core.log:RaftLog.append", produce),
    "producers": ("partitions.broker.storage.states.producers:ProducerTable._note", produce),
    "log in a periodic task": ("partitions.broker.storage.segment:Segment.began_ms", idle),
    "core under a coordinator": ("raftlog.core.log:RaftLog.append", commit),
    "core of the metadata": ("raftlog.core.log:RaftLog.append", create),
    "apply": ("partitions.broker.replicas.assignments:AssignedReplicas.image_changed", create),
}


def ends_the_process(monkeypatch, crossing):
    cluster, client = started(**{"cleanup.policy": "compact"})
    cluster.run(commit(cluster, client))
    cluster.run(produce(cluster, client))
    where, work = CROSSINGS[crossing]
    calls = plant(monkeypatch, where)
    with watching(expected="") as seen:
        try:
            cluster.run(work(cluster, client))
        except Bug:  # that is how a simulated broker ends
            return not seen
        except ClientError:
            pass
    assert calls and seen
    return False


@pytest.mark.parametrize("crossing", CROSSINGS)
def test_the_line_is_not_crossed(monkeypatch, crossing):
    assert ends_the_process(monkeypatch, crossing)


def contain_everything(monkeypatch):
    monkeypatch.setattr(Boundary, "is_fatal", lambda self, error, discards_state: False)


def protect_only_raft(monkeypatch):
    monkeypatch.setattr(broker, "protect_state", lambda boundary: None)


def discard_everything(monkeypatch):
    monkeypatch.setattr(protected, "OF_ONE_COORDINATOR", ("raftlog", "partitions"))


def judge_by_where_it_was_raised(monkeypatch):
    frames = boundary._frames
    monkeypatch.setattr(boundary, "_frames", lambda error: frames(error)[-1:])


def take_bugs_for_refusals(monkeypatch):
    monkeypatch.setattr(boundary, "_REFUSALS", (Exception,))
    monkeypatch.setattr(boundary, "_REFUSERS", (*boundary._REFUSERS, __name__))


@pytest.mark.parametrize(
    ("mutant", "crossing"),
    [
        (contain_everything, "core"),
        (take_bugs_for_refusals, "core"),
        (judge_by_where_it_was_raised, "log in a periodic task"),
        (discard_everything, "core under a coordinator"),
        (protect_only_raft, "producers"),
    ],
)
def test_a_mutant_that_crosses_it_is_caught(monkeypatch, mutant, crossing):
    mutant(monkeypatch)
    assert not ends_the_process(monkeypatch, crossing)
