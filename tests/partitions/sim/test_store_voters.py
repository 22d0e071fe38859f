"""The brokers' store follows the voters of the metadata quorum, and is never created twice."""

from copy import copy
from random import Random

import pytest

from jepsen.simulated.store import SETTINGS, follows, use_store
from metadata.cluster.quorum import controller
from metadata.cluster.quorum.groups import STORE_GROUP
from metadata.store.operations import Put
from partitions.broker.assembly import store
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from partitions.testing.cluster import Stuck
from tests.kits.sim.store import member, value, write
from tests.kits.soak import first
from tests.partitions.sim.store_voters import earlier_release, followed, move_votes, started

__all__ = ["earlier_release"]


@pytest.mark.parametrize("listeners", [(3,), (1, 2, 3, 4, 5)])
def test_it_outlives_its_initial_voters(listeners) -> None:
    cluster = started(1, listeners)
    cluster.run(write(cluster, 3, Put(b"a", b"1")))
    cluster.run(move_votes(cluster, 4, 5, -1, -2, -3))
    cluster.run(followed(cluster, 4, 5))
    assert cluster.run(value(cluster, 3, b"a")) == b"1"  # as a learner, for its listener
    status = member(cluster, 4).membership.status()
    assert [each.node for each in status if each.votes] == [4, 5]
    assert [each.node for each in status] == sorted({4, 5, *listeners})
    for broker in cluster.running():
        broker.crash()
    cluster.brokers[4].start()
    cluster.brokers[5].start()
    assert cluster.run(value(cluster, 5, b"a")) == b"1"
    assert member(cluster, 5).status().feature_level == 2


def test_it_is_first_wanted_when_the_first_voters_are_gone() -> None:
    cluster = started(2, ())
    cluster.run(move_votes(cluster, 4, 5, -1, -2))
    assert all(broker.broker.store is None for broker in cluster.running())
    for node in (1, 2, 5):
        cluster.brokers[node].kill()
    cluster.brokers[5].settings |= SETTINGS
    cluster.brokers[5].start()
    assert cluster.run(write(cluster, 5, Put(b"a", b"1"))) == 2


def test_every_disk_is_replaced_in_turn() -> None:
    cluster = SimCluster(3, settings=SETTINGS)
    cluster.start()
    cluster.run(write(cluster, 1, Put(b"a", b"1")))

    initial_voters = [*map(copy, cluster.brokers.values())]

    async def votes_again(broker) -> None:
        while broker.replica not in broker.broker.store_copy.view().voters:
            await cluster.sleep(10_000)
        await followed(cluster, 1, 2, 3)

    for broker in cluster.brokers.values():
        broker.crash()
        broker.lose_disk()
        broker.format(initial_voters)
        broker.start()
        cluster.run(votes_again(broker), limit_us=20_000_000)
    assert cluster.run(value(cluster, 1, b"a")) == b"1"


def test_it_follows_automatic_balancing() -> None:
    balancing = {
        "auto.replica.rebalance.enable": "true",
        "auto.replica.rebalance.broker.failure.threshold.ms": "1000",
    }
    cluster = started(4, (3,), **balancing)
    cluster.run(write(cluster, 3, Put(b"a", b"1")))
    cluster.brokers[1].crash()
    cluster.run(followed(cluster, 2, 3, 4))
    cluster.brokers[2].crash()
    assert cluster.run(value(cluster, 3, b"a")) == b"1"


def test_voters_that_differ_since_an_earlier_release_are_followed(earlier_release) -> None:
    cluster = started(5, (1, 2, 4))
    cluster.run(write(cluster, 1, Put(b"a", b"1")))
    cluster.run(move_votes(cluster, 4, 5, -1, -2))
    assert not follows(cluster)
    earlier_release.undo()
    for broker in cluster.running():
        broker.kill()
    cluster.start()
    cluster.run(followed(cluster, 3, 4, 5))
    cluster.brokers[1].crash()
    cluster.brokers[2].crash()
    assert cluster.run(value(cluster, 4, b"a")) == b"1"


def test_before_the_upgrade_it_stays_readable_for_the_earlier_release(monkeypatch) -> None:
    monkeypatch.setattr(controller, "LEVEL_MAX", 4)
    cluster = started(6)
    cluster.run(write(cluster, 1, Put(b"a", b"1")))
    cluster.run(move_votes(cluster, 4))
    cluster.run(write(cluster, 1, Put(b"a", b"2")))
    assert [b.node for b in cluster.running() if STORE_GROUP in b.broker.engine.groups] == [1, 2, 3]
    assert member(cluster, 1).status().feature_level == 1
    assert cluster.brokers[1].broker.metadata.image.store_founders is None


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_store_without_its_majority_is_not_created_anew(earlier_release, is_mutant) -> None:
    """In the mutant, the present voters bootstrap a store if they have none."""
    cluster = started(7)
    cluster.run(write(cluster, 1, Put(b"a", b"1")))
    cluster.run(move_votes(cluster, 4, 5, -1, -2))
    for broker in cluster.running():
        broker.kill()
    earlier_release.undo()
    if is_mutant:
        voters = tuple([cluster.brokers[node].replica for node in (3, 4, 5)])
        earlier_release.setattr(store, "initial_voters_of", lambda *_: voters)
        earlier_release.setattr(store, "first_members", lambda *_: store.Configuration(voters))
    for node in (4, 5):
        cluster.brokers[node].start()
    reading = value(cluster, 4, b"a")
    if is_mutant:
        assert cluster.run(reading) is None
    else:
        with pytest.raises(Stuck):
            cluster.run(reading, limit_us=5_000_000)


@pytest.mark.parametrize("seed", first(1, range(1, 41)))
def test_it_is_linearizable_while_votes_move_and_brokers_die(seed: int) -> None:
    random = Random(seed)
    cluster = started(seed, random.sample(range(1, 6), random.randint(1, 5)))

    async def move() -> None:
        changes = [4, -1, 5, -2, 1, -3, 2, -4]
        await cluster.all_alive()
        while changes:
            replica = cluster.brokers[abs(changes[0])].replica
            try:
                await cluster.client().change_voter(replica, vote=changes[0] > 0)
                del changes[0]
            except ClientError as error:
                if error.code is not ErrorCode.INVALID_REQUEST:  # too many voters are down
                    raise
                await cluster.sleep(100_000)

    async def disturb() -> None:
        moving = cluster.spawn(move())
        for _ in range(8):
            await cluster.sleep(random.randrange(500_000))
            victim = random.choice(cluster.running())
            victim.crash()
            await cluster.sleep(random.randrange(1_000_000))
            victim.start()
        await moving

    disturbing = cluster.spawn(disturb())
    cluster.run(use_store(cluster, random, lambda: disturbing.done))
