"""Runs on a system in memory, with very short faults."""

import signal
import sqlite3
import sys
import threading
from collections.abc import Iterator
from threading import Event, Semaphore
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from jepsen.checkers.expectations import UNDECLARED
from jepsen.clients.client import Client, Failed, Unknown
from jepsen.faults.evidence import UNCHECKED
from jepsen.faults.network import Flapping
from jepsen.faults.schedule import FaultSet
from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, Op, calls
from jepsen.links.links import Links
from jepsen.live import adapter_calls, runner, threaded_client
from jepsen.live.runner import LivePlan, LiveRun
from jepsen.workloads import WORKLOADS, workers
from jepsen.workloads.register import RegisterWorkload
from jepsen.workloads.workload import Invocation
from tests.kits.memory_system import Logs, MemorySystem

NAMES = ("kill", "pause")
CLIENTS = 3


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """All faults happen immediately, twice; then the run ends.

    Failures never replace a client: a compare-and-swap may fail for any length of time, so the
    number of clients would depend on the machine's speed.
    """
    monkeypatch.setattr(runner, "CLIENT_GRACE_S", float("inf"))
    monkeypatch.setattr(runner, "aimed_faults", lambda *_: [])
    monkeypatch.setattr(runner, "sequences", lambda *_, **__: [])
    monkeypatch.setattr(MemorySystem, "leader", lambda self: None)
    brief = [FaultSet(0.05, NAMES, 0.05)] * 2
    monkeypatch.setattr(runner, "fault_sets", lambda *_: iter(brief))


@pytest.fixture
def lasting(monkeypatch: pytest.MonkeyPatch) -> None:
    """The faults last until the time limit."""
    monkeypatch.setattr(runner, "fault_sets", lambda *_: iter([FaultSet(0, NAMES, 100)]))


class Odd:
    """A client whose first operations are special."""

    def __init__(self, client: Client, system: OddSystem) -> None:
        self._client = client
        self._system = system
        self.closed = 0

    def invoke(self, f: str, value: Any) -> Any:
        assert not self.closed
        if self._system.odd.acquire(blocking=False):
            self._system.meet()
        return self._client.invoke(f, value)

    def close(self) -> None:
        self.closed += 1


class OddSystem(MemorySystem):
    """The first operations of clients are special: here, their outcome is unknown."""

    def __init__(self, times: int) -> None:
        super().__init__()
        self.odd = Semaphore(times)
        self.clients: list[Odd] = []

    def client(self, kind: str, node: int) -> Client:
        self.clients.append(Odd(super().client(kind, node), self))
        return self.clients[-1]

    def meet(self) -> None:
        raise Unknown("no answer")


class HangingSystem(OddSystem):
    """The first operation only returns at the end of the test."""

    def __init__(self) -> None:
        super().__init__(times=1)
        self.over = Event()

    def meet(self) -> None:
        self.over.wait()


@pytest.fixture
def hanging() -> Iterator[HangingSystem]:
    system = HangingSystem()
    yield system
    system.over.set()


async def run(
    system: MemorySystem, workload: str = "register", time_limit_s: float = 100
) -> list[Op]:
    history: list[Op] = []
    plan = LivePlan(NAMES, time_limit_s, seed=1, clients=CLIENTS, rate=1000)
    await LiveRun(plan, system, WORKLOADS[workload](), history.append).run()
    return history


class QueueSystem(MemorySystem):
    state = Logs


@pytest.mark.parametrize(
    ("system", "workload"),
    [(MemorySystem, "register"), (MemorySystem, "set"), (QueueSystem, "queue")],
)
async def test_a_run_leaves_a_history_and_a_healed_system(
    system: type[MemorySystem], workload: str
) -> None:
    used = system()
    history = await run(used, workload)
    assert not used.down
    assert WORKLOADS[workload]().judge(history).valid
    assert all(call.end for call in calls(history))
    disturbed = [op for op in history if op.process == NEMESIS]
    assert [op.f for op in disturbed] == ["kill", "kill", "pause", "pause", "heal", "heal"] * 2
    assert [op.value is None for op in disturbed] == [True, False] * 6


def given_up(history: list[Op]) -> list[Op]:
    """A process has no operations after an unknown outcome."""
    last = {op.process: op for op in history}
    unknown = [op for op in history if op.type == INFO and op.process != NEMESIS]
    assert all(last[op.process] is op for op in unknown)
    return unknown


async def test_who_does_not_know_is_replaced() -> None:
    system = OddSystem(times=2)
    history = await run(system)
    assert [op.error for op in given_up(history)] == ["no answer"] * 2
    assert [client.closed for client in system.clients] == [1] * (2 + 2 * CLIENTS)


async def test_a_client_that_hangs_is_left_alone(
    hanging: HangingSystem, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(threaded_client, "INVOKED_S", 0.5)
    history = await run(hanging)
    assert [op.error for op in given_up(history)] == ["the client did not return within 0.5 s"]
    assert sorted(client.closed for client in hanging.clients) == [0] + [1] * 2 * CLIENTS


async def test_an_abandoned_client_is_closed_when_its_operation_ends() -> None:
    began, may_end, closed = Event(), Event(), Event()

    class Slow:
        def invoke(self, f, value):
            began.set()
            may_end.wait(60)

        close = closed.set

    async with trio.open_nursery() as nursery:
        nursery.start_soon(threaded_client.ThreadedClient(Slow, {}).invoke, "read", None)
        assert await trio.to_thread.run_sync(began.wait, 60)
        nursery.cancel_scope.cancel()
    assert not closed.is_set()
    may_end.set()
    assert await trio.to_thread.run_sync(closed.wait, 60)


@pytest.mark.parametrize("step", ["open", "close"])
async def test_a_run_ends_though_a_client_never_opens_or_closes(step, monkeypatch):
    monkeypatch.setattr(threaded_client, "INVOKED_S", 0.5)
    first, may_end, ended = Semaphore(1), Event(), Event()
    name = "__init__" if step == "open" else "close"
    original = getattr(Odd, name)

    def hang_once(*arguments):
        if first.acquire(blocking=False):
            may_end.wait(30)
            ended.set()
        original(*arguments)

    monkeypatch.setattr(Odd, name, hang_once)
    history = await run(OddSystem(times=0))
    assert not ended.is_set()
    may_end.set()
    assert await trio.to_thread.run_sync(ended.wait, 60)
    assert RegisterWorkload().judge(history).valid


class Endless(RegisterWorkload):
    def last(self, process: int) -> Invocation:
        return "read", [0, None]


async def test_last_reads_are_not_waited_for_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workers, "LAST_S", 0.05)
    monkeypatch.setitem(WORKLOADS, "endless", Endless)
    history = await run(MemorySystem(), "endless")
    assert [call.end for call in calls(history)].count(None) == CLIENTS


@pytest.mark.usefixtures("lasting")
async def test_clients_go_on_until_they_have_written() -> None:
    history = await run(MemorySystem(), time_limit_s=0.05)
    healed = history.index(next(op for op in history if op.value == "done"))
    wrote = {
        op.process
        for op in history[healed:]
        if op.type == OK and UNDECLARED.written(op.f, op.value)
    }
    assert wrote == set(range(CLIENTS))


class RefusingSystem(OddSystem):
    def meet(self) -> None:
        raise Failed("no leader")


async def test_a_system_that_takes_no_writes_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workers, "RECOVERY_S", 0.05)
    monkeypatch.setattr(adapter_calls, "READY_S", 0.05)
    monkeypatch.setattr(runner, "BACK_S", 0.05)
    monkeypatch.setattr(runner, "each_alone", lambda names: [])
    history = await run(RefusingSystem(sys.maxsize))
    assert {op.type for op in history if op.process != NEMESIS} == {INVOKE, FAIL}


class LateSystem(RefusingSystem):
    """A system that accepts no writes for a while after each heal."""

    def heal(self) -> None:
        super().heal()
        self.odd = Semaphore(500)


async def test_the_next_fault_waits_until_writes_are_taken_again() -> None:
    history = await run(LateSystem(times=0))
    healed = next(place for place, op in enumerate(history) if op.value == "done")
    again = next(place for place, op in enumerate(history) if place > healed and op.f == "kill")
    assert any(op.type == OK and UNDECLARED.written(op.f, op.value) for op in history[healed:again])


class WatchedSystem(MemorySystem):
    """A system that signals when a node was killed."""

    def __init__(self) -> None:
        super().__init__()
        self.killed = trio.Event()

    def kill(self, node: int) -> None:
        super().kill(node)
        trio.from_thread.run_sync(self.killed.set)


@pytest.mark.usefixtures("lasting")
async def test_a_run_that_is_cancelled_leaves_a_healed_system() -> None:
    system = WatchedSystem()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run, system)
        await system.killed.wait()
        assert system.down
        nursery.cancel_scope.cancel()
    assert not system.down


@pytest.mark.usefixtures("lasting")
def test_ctrl_c_heals_all_and_is_no_more_than_that() -> None:
    class Interrupted(MemorySystem):
        def kill(self, node: int) -> None:
            if not self.down:  # another signal would interrupt the heal
                signal.raise_signal(signal.SIGINT)
            super().kill(node)

    system = Interrupted()
    plan = LivePlan(NAMES, 100, seed=1)
    with pytest.raises(KeyboardInterrupt):
        LiveRun(plan, system, RegisterWorkload(), lambda _: None).go(lambda _: None)
    assert not system.down


class ChangingLinks(Links):
    """Links that signal when they are cut for the second time."""

    def __init__(self) -> None:
        super().__init__()
        self.cuts = 0
        self.again = trio.Event()

    def _apply(self) -> None:
        self.cuts += bool(self._all("cut"))
        if self.cuts == 2:
            trio.from_thread.run_sync(self.again.set)


async def test_faults_go_on_while_they_last(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Flapping, "changes_s", 0.001)
    monkeypatch.setattr(runner, "fault_sets", lambda *_: iter([FaultSet(0, ["flapping"], 100)]))
    system = MemorySystem()
    system.links = links = ChangingLinks()
    plan = LivePlan(["flapping"], 100, seed=1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(LiveRun(plan, system, RegisterWorkload(), lambda _: None).run)
        await links.again.wait()
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("f", "outcome", "took_s", "effect"),
    [
        ("write", "ok", 0, None),
        ("cas", "fail", 0, None),
        ("write", "fail", 0, True),
        ("write", "ok", 1, True),
        ("write", None, 1, True),
    ],
)
def test_clients_show_an_effect_that_the_system_does_not_tell(f, outcome, took_s, effect) -> None:
    made = runner.LiveRun(
        runner.LivePlan([], 1, 1), MemorySystem(), WORKLOADS["register"](), [].append
    )
    made.new_client(0)
    made.now_ns = lambda: 1
    made.record("invoke", 0, (f, [0, 1]))
    made.now_ns = lambda: 1 + took_s * 10**9
    if outcome:
        made.record(outcome, 0, (f, [0, 1]))
    made.saw("command", [1], 0, UNCHECKED)
    assert made.effects[0]["had_effect"] is effect


async def test_a_client_may_be_bound_to_its_thread() -> None:
    class Database:
        def __init__(self):
            self.connection = sqlite3.connect(":memory:")
            self.close = self.connection.close

        def invoke(self, f, value):
            threads.add(threading.current_thread())
            return self.connection.execute("select ?", [value]).fetchone()[0]

    async def use():
        client = threaded_client.ThreadedClient(Database, {})
        assert [await client.invoke("echo", n) for n in range(50)] == list(range(50))
        await client.close()

    threads = set()
    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(use)
    for thread in threads:
        thread.join(60)
    assert [thread.is_alive() for thread in threads] == [False] * 5


async def test_a_close_that_hangs_is_named(monkeypatch, caplog) -> None:
    released = threading.Event()
    client = threaded_client.ThreadedClient(
        lambda: SimpleNamespace(invoke=max, close=released.wait), {}
    )
    await client.invoke("a", "b")
    monkeypatch.setattr(threaded_client, "INVOKED_S", 0.01)
    await client.close()
    released.set()
    assert "close() did not return" in caplog.text
