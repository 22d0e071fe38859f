"""Leaderships go back to preferred replicas after a failure, a bounded number at a time."""

from itertools import pairwise
from types import SimpleNamespace

import pytest

from metadata.cluster.quorum.controller_operations import ALTER_CONFIGS
from partitions.broker.api import ControllerReply
from partitions.broker.replicas import preferred_leaders
from partitions.broker.replicas.manager import ReplicaManager
from partitions.testing import SimCluster
from raftlog.engine.campaigns import HOPELESS_MAX
from raftlog.engine.transfer_backoff import TransferBackoff
from raftlog.types import Configuration, Role
from tests.kits.sim.clusters import batch_of

PARTITIONS = 6
ENABLED = "auto.leader.rebalance.enable"
SETTING = "leader.imbalance.check.interval.seconds"
BATCH = batch_of(b"x")


def preferred_nodes(cluster: SimCluster) -> list[int]:
    topic = cluster.running()[0].broker.metadata.image.topic("t")
    assert topic is not None
    return [partition.replicas[0].node for partition in topic.partitions]


def leaders(cluster: SimCluster) -> list[int | None]:
    found = [cluster.leader("t", partition) for partition in range(PARTITIONS)]
    return [None if leader is None else leader.node for leader in found]


async def wait_until_led(cluster: SimCluster) -> None:
    while None in leaders(cluster):
        await cluster.sleep(50_000)


async def unbalance(cluster: SimCluster) -> None:
    """Make a topic, and restart broker 1, whose partitions others then lead."""
    await cluster.client().create_topic("t", PARTITIONS, 3)
    await wait_until_led(cluster)
    assert leaders(cluster) == preferred_nodes(cluster)
    cluster.brokers[1].kill()
    await cluster.sleep(3_000_000)
    await wait_until_led(cluster)
    cluster.brokers[1].start()
    await cluster.sleep(1_500_000)
    assert 1 not in leaders(cluster)


@pytest.mark.soak
def test_leaderships_come_back_when_the_elections_of_many_partitions_make_no_more_progress(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(preferred_leaders, "MANY_GROUPS", 3)
    node = SimpleNamespace(role=Role.FOLLOWER, leader=None, configuration=Configuration(()))
    leaderless, really = [], ReplicaManager._running_groups
    monkeypatch.setattr(ReplicaManager, "_running_groups", lambda self: really(self) + leaderless)
    cluster = SimCluster(1, 3)
    cluster.start()

    async def work() -> None:
        await unbalance(cluster)
        leaderless.extend([SimpleNamespace(id=1_000, node=node)] * 40)
        leaderless.extend(leaderless[:1] * (preferred_leaders.CLIENTS_BACK_US // 500_000))
        while len(leaderless) > 10:
            leaderless.pop()
            await cluster.sleep(500_000)
            assert 1 not in leaders(cluster)
        await cluster.sleep(3_000_000)
        assert leaders(cluster) == preferred_nodes(cluster)

    cluster.run(work())


def test_leaderships_come_back_and_no_write_is_lost() -> None:
    cluster = SimCluster(1, 3, settings={SETTING: "20"})
    cluster.start()

    async def work() -> None:
        await unbalance(cluster)
        client = cluster.client()
        written = 0
        while leaders(cluster) != preferred_nodes(cluster):
            await client.produce("t", 0, BATCH)
            written += 1
            await cluster.sleep(100_000)
        for partition in range(PARTITIONS):
            await client.produce("t", partition, BATCH)
        assert await client.list_offsets("t", 0) >= written + 1
        await cluster.sleep(25_000_000)
        assert leaders(cluster) == preferred_nodes(cluster)

    cluster.run(work())


@pytest.mark.soak
@pytest.mark.parametrize("interval_s", ["1", "20", "300"])
def test_in_a_rolling_restart_a_broker_leads_once_dns_caches_have_expired(interval_s) -> None:
    cluster = SimCluster(1, 3, settings={SETTING: interval_s})
    cluster.start()

    async def work() -> None:
        await cluster.client().create_topic("t", PARTITIONS, 3)
        await wait_until_led(cluster)
        started_us = {}
        for node, seconds in ((3, 5), (2, 27), (1, 38)):
            await cluster.brokers[node].stop()
            cluster.brokers[node].start()
            started_us[node] = cluster.reactor.now_us()
            for _ in range(seconds):
                await cluster.sleep(1_000_000)
                cached_us = cluster.reactor.now_us() - 30_000_000
                assert all(
                    started_us.get(each, cached_us) <= cached_us for each in leaders(cluster)
                )
        assert leaders(cluster) == preferred_nodes(cluster)

    cluster.run(work())


@pytest.mark.soak
def test_leaderships_come_back_that_a_broker_only_got_from_the_next_one_to_stop() -> None:
    cluster = SimCluster(1, 3)
    cluster.start()

    async def work() -> None:
        await cluster.client().create_topic("t", 1, 3)
        await cluster.sleep(25_000_000)
        preferred = cluster.leader("t", 0)
        for seconds in (25, 15):
            leader = cluster.leader("t", 0)
            await leader.stop()
            leader.start()
            await cluster.sleep(seconds * 1_000_000)
        assert cluster.leader("t", 0) is preferred

    cluster.run(work())


def test_a_broker_that_starts_late_counts_as_one_that_was_away() -> None:
    cluster = SimCluster(1, 3)
    cluster.brokers[1].start()
    cluster.brokers[2].start()

    async def work() -> None:
        await cluster.sleep(40_000_000)
        cluster.start()
        await cluster.all_alive()
        engine = cluster.brokers[1].broker.engine
        early, late = (
            preferred_leaders.clients_away_us(engine, engine.reactor.now_us(), each.replica)
            for each in cluster.running()[1:]
        )
        assert early == 0 and late > 30_000_000

    cluster.run(work())


@pytest.mark.soak
def test_leaderships_come_back_within_seconds_when_a_broker_stops_draining() -> None:
    cluster = SimCluster(1, 3)
    cluster.start()

    async def work() -> None:
        await cluster.client().create_topic("t", PARTITIONS, 3)
        await cluster.sleep(25_000_000)
        for is_draining in (True, False):
            for node in (1, 2):
                cluster.brokers[node].broker.draining.want(is_draining)
            await cluster.sleep(3_000_000)
            expected = [3] * PARTITIONS if is_draining else preferred_nodes(cluster)
            assert leaders(cluster) == expected

    cluster.run(work())


def test_leaderships_stay_where_they_are_when_it_is_disabled() -> None:
    settings = {SETTING: "1", ENABLED: "false"}
    cluster = SimCluster(2, 3, settings=settings)
    cluster.start()

    async def work() -> None:
        await unbalance(cluster)
        await cluster.sleep(preferred_leaders.CLIENTS_BACK_US + 5_000_000)
        assert 1 not in leaders(cluster)

    cluster.run(work())


@pytest.mark.soak
def test_leaderships_come_back_once_it_is_enabled_and_stay_once_it_is_not() -> None:
    cluster = SimCluster(6, 3, settings={SETTING: "1", ENABLED: "false"})
    cluster.start()

    async def switch(text: str | None) -> None:
        item = {
            "type": 4,
            "name": "",
            "changes": [["delete" if text is None else "set", ENABLED, text]],
            "replace": False,
        }
        replies: list[ControllerReply] = []
        controller = cluster.brokers[2].broker.control.access
        arguments = {"items": [item], "validate_only": False}
        controller.call(ALTER_CONFIGS, arguments, replies.append)
        while not replies:
            await cluster.sleep(10_000)

    async def work() -> None:
        await unbalance(cluster)
        await switch("true")
        await cluster.sleep(preferred_leaders.CLIENTS_BACK_US)
        assert leaders(cluster) == preferred_nodes(cluster)
        await switch(None)
        cluster.brokers[1].kill()
        await cluster.sleep(3_000_000)
        cluster.brokers[1].start()
        await cluster.sleep(preferred_leaders.CLIENTS_BACK_US + 5_000_000)
        assert 1 not in leaders(cluster)

    cluster.run(work())


@pytest.mark.soak
def test_a_preferred_replica_that_is_not_connected_or_far_behind_is_left_alone() -> None:
    cluster = SimCluster(3, 3)
    cluster.start()

    async def work() -> None:
        await unbalance(cluster)
        mine = [n for n, node in enumerate(preferred_nodes(cluster)) if node == 1]
        leader = cluster.leader("t", mine[0])
        assert leader is not None
        moves = leader.broker.manager.preferred
        cluster.cut_off(1)
        await cluster.sleep(4_000_000)
        assert moves.check() == 0
        assert not any(g.node.transferring for g in leader.broker.engine.groups.values())
        cluster.heal()
        await cluster.sleep(4_000_000)
        assert moves.check() == 0, "clients may still take broker 1 for gone"
        await cluster.sleep(preferred_leaders.CLIENTS_BACK_US)
        assert leaders(cluster) == preferred_nodes(cluster), "long before the periodic check"

    cluster.run(work())


@pytest.mark.soak
def test_a_broker_that_has_its_partitions_back_is_not_looked_after_any_more() -> None:
    cluster = SimCluster(5, 3)
    cluster.start()

    async def work() -> None:
        await unbalance(cluster)
        await cluster.sleep(preferred_leaders.CLIENTS_BACK_US + 3_000_000)
        assert leaders(cluster) == preferred_nodes(cluster)
        await cluster.sleep(preferred_leaders.SETTLE_US)
        mine = cluster.replicas("t", preferred_nodes(cluster).index(1))[1]
        mine.group_handle.transfer(cluster.brokers[2].replica)
        await cluster.sleep(5_000_000)
        assert not mine.is_leader

    cluster.run(work())


@pytest.mark.soak
def test_brokers_that_start_one_after_the_other_hold_one_election_for_each_partition() -> None:
    many = 60
    cluster = SimCluster(7, 3)
    cluster.start()

    def led() -> list[int]:
        brokers = [each.broker for each in cluster.running()]
        return [sum(r.is_leader for r in each.manager.running()) for each in brokers]

    async def work() -> None:
        await cluster.client().create_topic("t", many, 3)
        for broker in cluster.running():
            broker.kill()
        cluster.brokers[1].start()
        await cluster.sleep(3_000_000)
        groups = cluster.brokers[1].broker.engine.groups.values()
        assert sum(group.node.role is not Role.FOLLOWER for group in groups) <= HOPELESS_MAX + 1
        cluster.brokers[2].start()
        cluster.brokers[3].start()
        await cluster.sleep(4_000_000)
        # Groups that already campaign when the peers connect may be won by any replica.
        assert sum(led()) == many and min(led()) >= (many - HOPELESS_MAX) // 3
        elections = sum(each.broker.engine.links.elections for each in cluster.running())
        assert elections <= many + 5

    cluster.run(work())


@pytest.mark.parametrize("enabled", [True, False])
def test_the_first_leader_of_a_new_partition_hands_over_to_the_preferred(enabled: bool) -> None:
    cluster = SimCluster(8, 3, settings={ENABLED: str(enabled).lower()})
    cluster.start()

    async def work() -> None:
        await cluster.sleep(3_000_000)  # the checks for brokers that have connected are over
        late = cluster.brokers[1].broker.manager
        late._guard.full, late._guard.check = True, lambda: None  # it postpones new replicas
        await cluster.client().create_topic("t", PARTITIONS, 3)
        await wait_until_led(cluster)
        assert 1 not in leaders(cluster)
        late._guard.full = False
        await cluster.sleep(4_000_000)
        assert (leaders(cluster) == preferred_nodes(cluster)) == enabled

    cluster.run(work())


def test_one_check_moves_a_bounded_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preferred_leaders, "MOVES_PER_CHECK_MAX", 1)
    cluster = SimCluster(4, 3)
    cluster.start()

    async def work() -> None:
        await unbalance(cluster)
        monkeypatch.setattr(preferred_leaders, "CLIENTS_BACK_US", 1)
        for broker in cluster.running():
            moves = broker.broker.manager.preferred
            before = sum(g.node.transferring for g in broker.broker.engine.groups.values())
            assert before == 0
            assert moves.check() <= 1
            assert sum(g.node.transferring for g in broker.broker.engine.groups.values()) <= 1

    cluster.run(work())


def test_a_preferred_replica_that_is_still_copied_gets_the_leadership_when_it_votes() -> None:
    cluster = SimCluster(
        1, 3, settings={SETTING: "1", "leader.replication.throttled.rate": "1000000"}
    )
    cluster.start()

    async def work() -> None:
        client = cluster.client()
        await client.create_topic("t", 1, 1)
        for _ in range(30):
            await client.produce("t", 0, batch_of(bytes(300_000)))
        (source,) = preferred_nodes(cluster)
        target = cluster.brokers[source % 3 + 1]
        group = cluster.replicas("t", 0)[source].group_handle
        await client.reassign("t", 0, [target.node, source])
        await cluster.sleep(2_500_000)
        assert target.replica in group.node.configuration.learners
        engine = cluster.brokers[source].broker.engine
        assert preferred_leaders.obstacle(engine, group, target.replica) == "it does not vote"
        while cluster.leader("t", 0) is not target:
            await cluster.sleep(100_000)

    cluster.run(work())


@pytest.mark.soak
def test_with_more_partitions_they_are_searched_less_often_and_still_come_back(monkeypatch) -> None:
    monkeypatch.setattr(preferred_leaders, "SCAN_US", 5_000_000 // PARTITIONS)
    scans, scan = [], preferred_leaders.PreferredLeaders._scan

    def counted(self, now_us):
        if self is cluster.brokers[2].broker.manager.preferred:
            scans.append(now_us)
        scan(self, now_us)

    cluster = SimCluster(1, 3)
    cluster.start()

    async def work() -> None:
        await unbalance(cluster)
        monkeypatch.setattr(preferred_leaders.PreferredLeaders, "_scan", counted)
        await cluster.sleep(preferred_leaders.CLIENTS_BACK_US + 5_000_000)

    cluster.run(work())
    assert leaders(cluster) == preferred_nodes(cluster)
    assert 7 <= len(scans) <= 8


@pytest.mark.soak
@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_failed_transfer_is_repeated_after_growing_pauses(is_mutant, monkeypatch) -> None:
    if is_mutant:
        monkeypatch.setattr(TransferBackoff, "allows", lambda *given: True)
    cluster = SimCluster(1, 3, settings={"leader.imbalance.check.interval.seconds": "1"})
    cluster.start()
    client, began_s, start = cluster.client(), [], TransferBackoff.start

    def counted(self, group, target):
        began_s.append(cluster.reactor.now_us() // 1_000_000)
        return start(self, group, target)

    async def story() -> None:
        await client.create_topic("t", 1, 3)
        await client.produce("t", 0, batch_of(b"x"))
        await cluster.sleep(3_000_000)
        preferred = cluster.leader("t", 0)
        other = next(each for each in cluster.running() if each is not preferred)
        monkeypatch.setattr(TransferBackoff, "start", counted)
        cluster.replicas("t", 0)[preferred.node].group_handle.transfer(other.replica)
        await cluster.sleep(50_000)
        preferred.broker.engine.has_space = lambda *_: False
        await client.produce("t", 0, batch_of(b"it never gets this"))
        await cluster.sleep(50_000_000)

    cluster.run(story())
    pauses_s = [later - earlier for earlier, later in pairwise(began_s)]
    assert max(pauses_s) < 5 if is_mutant else pauses_s == [15, 30]
