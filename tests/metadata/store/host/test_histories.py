"""Stores whose members die and lose each other: no seed's history may break a promise.

Programs, `Store`, locks and leases are what runs in production; time, network and disks are
virtual.
"""

import os
from collections.abc import Callable
from copy import copy
from random import Random

import pytest
import trio

from metadata.store.host.member import LocalStore
from metadata.store.host.store import Store
from metadata.store.state.rows import VERSION
from metadata.store.values import StoreLimits
from metadata.store.watchers import Changes, StoreWatchers, Watcher
from tests.kits.soak import first
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.host.programs import HOLD_S, TTL_S, Programs
from tests.metadata.store.judging import judge

SEEDS = range(1, 1 + int(os.environ.get("STORE_SEEDS", "10")))
SHOWS_ALL = 4
"""The seed that shows each of the deliberate mistakes soon, to be tried first."""
REVISIONS_KEPT = (10, 100, 10_000)
DISTURBED_S = 15.0
CALM_S = (0.01, 0.3, 3.0)
STOPPED_S = 1.5 * TTL_S


class Simulation:
    """Programs, members, and what happens to those."""

    def __init__(self, seed: int) -> None:
        self.random = Random(f"histories/{seed}")
        self.limits = StoreLimits(history_revisions=self.random.choice(REVISIONS_KEPT))
        self.store = VirtualStore(seed, self.limits)
        self.programs = Programs(self.random, self.any)
        self.stores: dict[int, LocalStore] = {}

    def any(self) -> LocalStore:
        """Perhaps of a member that is down: that one does not answer."""
        return self.stores[self.random.choice(list(self.stores))]

    async def run(self, nursery: trio.Nursery) -> None:
        for number in self.store.members:
            self.stores[number] = virtual_hosts.local(self.store, number, nursery)
        with trio.move_on_after(DISTURBED_S):
            async with trio.open_nursery() as disturbed:
                disturbed.start_soon(self.programs.run)
                disturbed.start_soon(self.programs.again, self.hold_and_stop, [HOLD_S])
                while True:
                    self.disturb(nursery)
                    await trio.sleep(self.random.choice(CALM_S))
        self.store.service.network.heal()
        for number, node in self.store.service.nodes.items():
            if node.process is None:
                self.start(number, nursery)
        await self.programs.catch_up()

    async def hold_and_stop(self, store: Store) -> None:
        """As a process that is stopped: it keeps no lease alive, and cannot be cancelled."""
        process = copy(store)

        async def stop() -> None:
            process.nursery.cancel_scope.cancel()
            with trio.CancelScope(shield=True):
                await trio.sleep(STOPPED_S)

        async with trio.open_nursery() as process.nursery:
            await self.programs.hold(process, 2, stop)

    def start(self, number: int, nursery: trio.Nursery) -> None:
        self.store.start(number)
        self.stores[number] = virtual_hosts.local(self.store, number, nursery)

    def disturb(self, nursery: trio.Nursery) -> None:
        number = self.random.choice(list(self.store.members))
        node, network = self.store.service.nodes[number], self.store.service.network
        choice = self.random.random()
        if choice < 0.2:
            network.partition([number], [each for each in self.store.members if each != number])
        elif choice < 0.6:
            network.heal()
        elif node.process is None:
            self.start(number, nursery)
        elif choice < 0.8:
            self.random.choice((node.kill, node.crash))()


@pytest.mark.sim
@pytest.mark.parametrize("seed", first(1, SEEDS))
def test_seed(seed: int) -> None:
    """STORE_SEEDS=1000 runs more of them."""
    simulation = Simulation(seed)
    virtual_hosts.run(simulation.store, simulation.run)
    judge(simulation.programs.history)
    if simulation.limits.history_revisions == max(REVISIONS_KEPT):
        assert not any(each.compacted for each in simulation.programs.watching)
    members = simulation.store.members.values()
    simulation.store.run_until(lambda: len({each.replica.applied for each in members}) == 1)
    states = [sorted(each.machine.keys.captured()) for each in members]
    assert states[0] == states[1] == states[2]


async def at_once(*_: object) -> bool:
    return True


def only_the_newest(
    watchers: StoreWatchers,
    watcher: Watcher,
    take: Callable[[StoreWatchers, Watcher], list[Changes]] = StoreWatchers.take,
) -> list[Changes]:
    return take(watchers, watcher)[-1:]


# Who waits for a lock watches one key: the next two are about others, so that nobody waits forever.


def no_deletions(
    watchers: StoreWatchers,
    watcher: Watcher,
    take: Callable[[StoreWatchers, Watcher], list[Changes]] = StoreWatchers.take,
) -> list[Changes]:
    return [
        Changes(revision, [each for each in changes if each[0][VERSION] or watcher.end is None])
        for revision, changes in take(watchers, watcher)
    ]


def from_now(
    watchers: StoreWatchers,
    key: bytes,
    end: bytes | None,
    after: int,
    wake: Callable[[], None],
    add: Callable[..., Watcher] = StoreWatchers.add,
) -> Watcher:
    watcher = add(watchers, key, end, after, wake)
    if end is not None:
        watcher.next = max(watcher.next, watchers._told + 1)
    return watcher


MISTAKES = {
    "reads are not confirmed": ("metadata.store.host.member.LocalStore._current", at_once),
    "a slow watch skips revisions": ("metadata.store.watchers.StoreWatchers.take", only_the_newest),
    "watches are not told of deletions": (
        "metadata.store.watchers.StoreWatchers.take",
        no_deletions,
    ),
    "what comes between a read and its watch is missed": (
        "metadata.store.watchers.StoreWatchers.add",
        from_now,
    ),
    "nobody waits for a lock": ("metadata.store.host.locks.wait_for_turn", at_once),
    "a lease is believed for twice its time": ("metadata.store.host.leases.DRIFT", -1.0),
    "a lease is believed until the block ends": ("metadata.store.host.leases.Lease.proven_s", 1.0),
}


@pytest.mark.sim
@pytest.mark.parametrize(("place", "mistake"), MISTAKES.values(), ids=MISTAKES)
def test_a_deliberate_mistake_is_caught(
    place: str, mistake: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(place, mistake)
    # A stale read would trip this check of the store, and it is the history that has to show it.
    monkeypatch.setattr("metadata.store.host.member.check_watchable", lambda after, current: None)
    with pytest.raises(AssertionError):
        for seed in sorted(SEEDS, key=lambda seed: seed != SHOWS_ALL):
            test_seed(seed)
