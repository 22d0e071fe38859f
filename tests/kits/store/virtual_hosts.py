"""`Store` as programs call it, on members whose time, network and disks are virtual."""

from collections.abc import Awaitable, Callable
from math import ceil, inf
from random import Random

import pytest
import trio
import trio.testing

from metadata.store.host.member import LocalStore
from tests.kits.store.virtual import VirtualStore

QUIET_S = 1.0
TIMEOUT_S = 10.0


class VirtualClock(trio.abc.Clock, trio.abc.Instrument):
    """Shows trio the time of a virtual store, which goes on whenever all tasks wait."""

    def __init__(self, store: VirtualStore) -> None:
        self._reactor = store.service.reactor
        self._woken = False

    def start_clock(self) -> None:
        """`trio.abc.Clock`: the reactor's time has begun."""

    def current_time(self) -> float:
        return self._reactor.now_us() / 1e6

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """`trio.abc.Clock`: `run` sees to it that none is slept through."""
        return 0 if deadline <= self.current_time() else inf

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        self._woken = True

    async def run(self) -> None:
        """Until this is cancelled."""
        while True:
            await trio.testing.wait_all_tasks_blocked()
            self._woken = False
            left_s = trio.lowlevel.current_statistics().seconds_to_next_deadline
            due_us = self._reactor.now_us() + ceil(min(left_s, QUIET_S) * 1e6)
            if not self._reactor.run_until(lambda: self._woken, limit_us=due_us):
                self._reactor.run_until(due_us)


def run(store: VirtualStore, main: Callable[[trio.Nursery], Awaitable[None]]) -> None:
    """Run `main` to its end, and then cancel what it left in its nursery."""
    clock, seed = VirtualClock(store), store.service.seed

    async def begin() -> None:
        async with trio.open_nursery() as beside:
            beside.start_soon(clock.run)
            async with trio.open_nursery() as nursery:
                await main(nursery)
                nursery.cancel_scope.cancel()
            beside.cancel_scope.cancel()  # last: what ends may take time

    with pytest.MonkeyPatch.context() as patched:  # the same seed gives the same run
        patched.setattr("metadata.store.host.leases._random", Random(seed))
        patched.setattr("metadata.store.host.patterns._random", Random(seed))
        patched.setattr("trio._core._run._r", Random(seed))
        patched.setattr("trio._core._run._ALLOW_DETERMINISTIC_SCHEDULING", True)
        trio.run(begin, clock=clock, instruments=[clock])


def local(store: VirtualStore, number: int, nursery: trio.Nursery) -> LocalStore:
    """What a program has that runs in the same process as the member."""
    member = store.members[number]
    return LocalStore(member, member.reactor, nursery, TIMEOUT_S)


def on_a_follower(scenario):
    """Make a test of `scenario(store, nursery, members)`."""

    def test():
        members = VirtualStore(1)
        follower = min(members.members.keys() - {members.leader()})

        async def main(nursery):
            with trio.fail_after(600):
                await scenario(local(members, follower, nursery), nursery, members)

        run(members, main)

    return test
