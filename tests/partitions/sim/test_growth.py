"""Work that grows with the brokers or the partitions grows no faster than they do."""

from collections import Counter

import pytest

from bench import many_brokers
from partitions.broker.replicas import preferred_leaders, sweep
from partitions.broker.replicas.draining import hand_over
from partitions.broker.replicas.draining.hand_over import Draining
from partitions.broker.replicas.preferred_leaders import PreferredLeaders
from partitions.broker.replicas.retention import RetentionSweep
from partitions.broker.replicas.times import TimeKeeper
from partitions.clients.kafka import topics
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs

pytestmark = pytest.mark.sim
PARTITIONS = 60


def test_the_controller_receives_a_few_messages_more_for_each_broker() -> None:
    """Its peers' heartbeats are 20 a second from each, and every broker gets those."""
    brokers = 10
    with quiet_logs():
        counts = many_brokers.measure(brokers)
    more = counts["idle, the controller"].messages - counts["idle, a broker"].messages
    assert 0 < more <= 8 * (brokers - 1)
    assert counts["idle, a broker"].messages <= 22 * (brokers - 1)


def counted(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[int]:
    """The lengths of the results of a search."""
    found, search = [], getattr(owner, name)

    def counting(self):
        groups = search(self)
        found.append(len(groups))
        return groups

    monkeypatch.setattr(owner, name, counting)
    return found


def test_leaderships_leave_and_return_in_batches_without_a_search_for_each(monkeypatch) -> None:
    monkeypatch.setattr(hand_over, "MOVES_MAX", 2)
    monkeypatch.setattr(preferred_leaders, "MOVES_PER_CHECK_MAX", 2)
    leaving = counted(monkeypatch, Draining, "_search")
    returning = counted(monkeypatch, PreferredLeaders, "_due")
    cluster = SimCluster(1, 3)
    cluster.start()

    async def until_it_leads(wanted: int) -> None:
        last = cluster.brokers[3]
        while sum(cluster.leader("t", each) is last for each in range(PARTITIONS)) != wanted:
            await cluster.sleep(100_000)

    async def work() -> None:
        await cluster.client().create_topic("t", PARTITIONS, 3)
        await until_it_leads(PARTITIONS // 3)
        await cluster.brokers[3].stop()
        assert all(cluster.leader("t", each) for each in range(PARTITIONS))
        cluster.brokers[3].start()
        await until_it_leads(PARTITIONS // 3)

    cluster.run(work())
    assert PARTITIONS // 3 <= sum(leaving) <= PARTITIONS // 2
    assert PARTITIONS // 3 <= sum(returning) <= PARTITIONS


def test_a_broker_that_cannot_hand_over_searches_less_often_with_more_groups(monkeypatch) -> None:
    monkeypatch.setattr(hand_over, "MANY_GROUPS", 10)
    monkeypatch.setattr(hand_over, "SEARCH_US", 200_000)
    searches = counted(monkeypatch, Draining, "_search")
    cluster = SimCluster(1, 3)
    cluster.start()

    async def work() -> None:
        await cluster.client().create_topic("t", 9, 3)
        await cluster.sleep(10_000_000)
        for node in (2, 3):
            cluster.brokers[node].broker.draining.want(True)
        await cluster.sleep(5_000_000)
        first = cluster.brokers[1].broker.draining
        assert first.leads == 10
        searches.clear()
        first.want(True)
        await cluster.sleep(5_000_000)
        assert [found for found in searches if found] == [10] * 3
        cluster.brokers[2].broker.draining.want(False)
        await cluster.sleep(3_000_000)
        assert not first.leads

    cluster.run(work())


@pytest.mark.parametrize(("owner", "visit"), [(RetentionSweep, "_retain"), (TimeKeeper, "_visit")])
def test_periodic_work_visits_a_few_replicas_in_each_pass(monkeypatch, owner, visit) -> None:
    """Also if a topic is deleted before its turn."""
    monkeypatch.setattr(sweep, "REPLICAS_PER_TURN", 2)
    monkeypatch.setattr(sweep, "PAUSE_US", 100_000)
    visits, really = [], getattr(owner, visit)

    def counting(self, replica):
        visits.append((cluster.reactor.now_us(), replica.topic, replica.partition))
        really(self, replica)

    monkeypatch.setattr(owner, visit, counting)
    cluster = SimCluster(1, 1)
    cluster.start()

    async def work() -> None:
        client = cluster.client()
        await client.create_topic("t", 7, 1)
        await client.create_topic("deleted", 2, 1)
        visits.clear()
        cluster.brokers[1].broker.upkeep._age()
        await topics.delete(client, "deleted")
        await cluster.sleep(600_000)

    cluster.run(work())
    assert list(Counter(when for when, _, _ in visits).values()) == [2, 2, 2, 2, 1]
    assert sorted(number for _, topic, number in visits if topic == "t") == list(range(7))
