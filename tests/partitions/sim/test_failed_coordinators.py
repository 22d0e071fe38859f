"""A coordinator's bug costs its partition for a while. What is not the coordinator's alone ends the
broker. `test_drawn_bugs.py` raises at random places."""

from itertools import pairwise

import pytest

from partitions.broker.coordinators.groups.classic.group import ClassicGroup
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.runtime import coordinators
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.open_changes import OpenChanges
from partitions.broker.coordinators.transactions.markers import MarkerSender
from partitions.broker.replicas import preferred_leaders
from partitions.clients.kafka import NO_RETRY, ClientError, TopicPartition, offsets
from partitions.clients.tools.admin import broker_views, health
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.testing import SimCluster
from raftlog.boundary import watching

PARTITION = TopicPartition("t", 0)
SECOND_US = 1_000_000


class Bug(Exception):
    pass


def bug(*arguments):
    raise Bug


def wait(cluster, seconds):
    cluster.reactor.run_until(cluster.reactor.now_us() + seconds * SECOND_US)


def started(nodes, more=None):
    """A cluster in which the groups `a` and `b`, of different partitions, have offset 1."""
    settings = {
        "offsets.topic.num.partitions": "2",
        "offsets.topic.replication.factor": str(nodes),
        "transaction.state.log.replication.factor": str(nodes),
        "transaction.state.log.min.isr": "1",
        **(more or {}),
    }
    cluster = SimCluster(1, nodes, settings=settings, whole_trace=False)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 1, nodes))
    for group in "ab":
        cluster.run(offsets.commit(client, group, {PARTITION: 1}))
    return cluster, client


def poison(monkeypatch, cluster, spared=None):
    """Coordinators raise when they apply a record of the group `a`, except on the broker `spared`.
    Returns the list of the failures' brokers, terms and times."""
    apply, failures = OpenChanges.apply, []

    def faulty(self, change):
        leader = cluster.leader(CONSUMER_OFFSETS, 1)
        if change.key[0] == "a" and leader.node != spared:
            term = cluster.replicas(CONSUMER_OFFSETS, 1)[leader.node].leader_epoch
            failures.append((leader.node, term, cluster.reactor.now_us()))
            raise Bug
        apply(self, change)

    monkeypatch.setattr(OpenChanges, "apply", faulty)
    leader = cluster.leader(CONSUMER_OFFSETS, 1)
    cluster.replicas(CONSUMER_OFFSETS, 1)[leader.node].group_handle.step_down(0)
    return failures


def offset_of(cluster, client, group):
    return cluster.run(offsets.committed(client, group))[PARTITION].offset


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_lasting_bug_is_retried_in_new_terms_and_ever_more_rarely(monkeypatch, nodes):
    monkeypatch.setattr(coordinators, "RELOAD_MAX_US", 8 * SECOND_US)
    cluster, client = started(nodes)
    with monkeypatch.context() as patch, watching(expected="coordinator __consumer_offsets-1"):
        failures = poison(patch, cluster)
        wait(cluster, 35)
        summary = health.summarize(cluster.run(broker_views.ask_brokers(client)))
        cluster.run(offsets.commit(client, "b", {PARTITION: 2}))
    assert health.verdict(summary) == health.UNAVAILABLE
    said = "groups of __consumer_offsets-1 do not work, because their coordinator has failed (an "
    assert any(f"{said}unexpected Bug)" in reason for reason in summary["reasons"]), summary
    assert len({term for _, term, _ in failures}) == len(failures)
    for node in cluster.brokers:
        times = [time_us for where, _, time_us in failures if where == node]
        pauses = [(later - time_us) // SECOND_US for time_us, later in pairwise(times)]
        assert pauses[:5] == [1, 2, 4, 8, 8]
    wait(cluster, 8)
    assert (offset_of(cluster, client, "a"), offset_of(cluster, client, "b")) == (1, 2)


@pytest.mark.parametrize("spared", [1, 2, 3])
def test_the_partition_stays_with_the_one_broker_that_can_load_it(monkeypatch, spared):
    cluster, client = started(3)
    with watching(expected="coordinator"):
        failures = poison(monkeypatch, cluster, spared)
        wait(cluster, 10)
    assert len(failures) <= 2 and cluster.leader(CONSUMER_OFFSETS, 1).node == spared
    assert offset_of(cluster, client, "a") == 1


def paused_preferred_broker(monkeypatch):
    """A cluster that balances leaders each second. The coordinator of `a` has failed once on its
    preferred broker, which now pauses for 20 s. Also returns that broker's id."""
    monkeypatch.setattr(coordinators, "RELOAD_FIRST_US", 20 * SECOND_US)
    monkeypatch.setattr(preferred_leaders, "CLIENTS_BACK_US", SECOND_US)
    cluster, client = started(3, {"leader.imbalance.check.interval.seconds": "1"})
    wait(cluster, 3)
    preferred = cluster.leader(CONSUMER_OFFSETS, 1).node
    with monkeypatch.context() as patch, watching(expected="coordinator"):
        patch.setattr(ClassicGroup, "check_commit", bug)
        hasty = client.retrying_briefly(0)
        with pytest.raises(ClientError):
            cluster.run(offsets.commit(hasty, "a", {PARTITION: 2}))
    wait(cluster, 1)
    return cluster, preferred


def leader_and_term(cluster):
    node = cluster.leader(CONSUMER_OFFSETS, 1).node
    return node, cluster.replicas(CONSUMER_OFFSETS, 1)[node].leader_epoch


@pytest.mark.parametrize("restarts", [False, True])
def test_a_partition_is_only_handed_back_after_the_pause_or_a_restart(monkeypatch, restarts):
    cluster, preferred = paused_preferred_broker(monkeypatch)
    before = leader_and_term(cluster)
    wait(cluster, 5)
    assert leader_and_term(cluster) == before and before[0] != preferred
    if restarts:
        cluster.brokers[preferred].kill()
        cluster.start()
    wait(cluster, 8 if restarts else 17)
    assert leader_and_term(cluster)[0] == preferred


def test_restarted_brokers_learn_of_a_pause_and_a_paused_leader_passes_on(monkeypatch):
    cluster, preferred = paused_preferred_broker(monkeypatch)
    for node in cluster.brokers.keys() - {preferred}:
        cluster.brokers[node].kill()
    cluster.start()
    wait(cluster, 5)
    node, term = before = leader_and_term(cluster)
    wait(cluster, 4)
    assert leader_and_term(cluster) == before and node != preferred
    group = cluster.replicas(CONSUMER_OFFSETS, 1)[node].group_handle
    assert group.try_transfer(cluster.brokers[preferred].broker.me) is None
    wait(cluster, 2)
    node, later = leader_and_term(cluster)
    assert node != preferred and later >= term + 2


def test_a_commit_that_cannot_be_applied_is_undecided_and_found_in_the_log(monkeypatch):
    cluster, client = started(1)
    hasty = cluster.client()
    hasty.retry = NO_RETRY
    with monkeypatch.context() as patch, watching(expected="coordinator"):
        patch.setattr(OpenChanges, "apply", bug)
        with pytest.raises(ClientError) as failed:
            cluster.run(offsets.commit(hasty, "a", {PARTITION: 2}))
    assert failed.value.unknown
    wait(cluster, 2)
    assert offset_of(cluster, client, "a") == 2


async def commit(cluster, client):
    await offsets.commit(client, "a", {PARTITION: 2})


async def end_a_transaction(cluster, client):
    producer = cluster.transactional_producer("x", 1)
    await producer.start()
    await producer.add([("t", 0)])
    await producer.end(commits=True)


def lose_the_batch(self, batch, *arguments):
    """Stands for `Appender._append`: the coordinator must close, within one of its entries."""
    self._lost()


@pytest.mark.parametrize(
    ("planted", "work"),
    [
        ([(OpenChanges, "apply", bug), (GroupCoordinator, "_drop", bug)], commit),
        ([(Appender, "_append", lose_the_batch), (Appender, "close", bug)], commit),
        ([(MarkerSender, "_begin", bug)], end_a_transaction),
    ],
    ids=["dropping", "closing", "the sender of markers"],
)
def test_these_still_end_the_process(monkeypatch, planted, work):
    cluster, client = started(1)
    for each in planted:
        monkeypatch.setattr(*each)
    with watching(expected=""), pytest.raises(Bug):  # That is how a simulated broker ends.
        cluster.run(work(cluster, client))


def test_a_simulation_treats_an_exception_that_it_does_not_expect_as_fatal(monkeypatch):
    cluster, client = started(1)
    monkeypatch.setattr(OpenChanges, "apply", bug)
    with watching(), pytest.raises(Bug):
        cluster.run(commit(cluster, client))
