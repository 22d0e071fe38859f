"""Workloads detect faulty systems, and accept correct ones."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random

import pytest

from jepsen.checkers.deliveries import REJECT
from jepsen.clients.client import Client, Failed
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op
from jepsen.user_errors import check_result
from jepsen.workloads import WORKLOADS
from jepsen.workloads.queue import KEYS, Queue, Subscribe
from jepsen.workloads.results import results_of
from jepsen.workloads.share import Share
from jepsen.workloads.workload import Invocation, Workload
from tests.jepsen.memory import (
    Forgetful,
    Forgotten,
    Logs,
    Memory,
    Skipping,
    Stale,
    Torn,
    Truncated,
    Twice,
    opener,
)
from tests.jepsen.reports.links import assert_linked
from tests.jepsen.workloads.services import (
    Behind,
    Careless,
    Changes,
    Deaf,
    Discarding,
    Group,
    Hasty,
    Jobs,
    Lazy,
    Leaky,
    Losing,
    Messages,
    Partial,
    Repeating,
    Reusing,
    Room,
    Subjects,
    Table,
    Topics,
    Unfenced,
    Unlocked,
)

State = Memory | Logs | Group | Changes | Topics | Table | Jobs | Room | Subjects | Messages

STATES: dict[str, Callable[[], State]] = {
    "queue": Logs,
    "group": Logs,
    "txn": Logs,
    "offsets": Group,
    "watch": Changes,
    "admin": Topics,
    "table": Table,
    "share": Jobs,
    "delay": Room,
    "schemas": Subjects,
    "total-queue": Messages,
}
"""By kind of client."""
CLIENTS = 4
CALLS = 500


class Loop:
    """Runs clients of a system in memory, one operation at a time."""

    def __init__(self, workload: Workload, state: State) -> None:
        self.history: list[Op] = []
        self._workload = workload
        self._line_ns = getattr(state, "line_ns", 1000)
        self._open = (
            opener(state) if isinstance(state, Memory | Logs) else lambda kind: state.client()
        )
        self._clients: dict[int, Client] = {}

    def run(self, random: Random) -> list[Op]:
        for _ in range(CALLS):
            process = random.randrange(CLIENTS)
            self._do(process, self._workload.next(process, random))
        for process in range(CLIENTS, 2 * CLIENTS):
            for wanted in self._last(process):
                self._do(process, wanted)
        return self.history

    def _last(self, process: int) -> Iterator[Invocation]:
        for _ in range(CALLS):
            wanted = self._workload.last(process)
            if wanted is None:
                return
            yield wanted
        raise AssertionError(f"process {process} never comes to an end")

    def _do(self, process: int, wanted: Invocation) -> None:
        self._note(INVOKE, process, wanted)
        if process not in self._clients:
            self._clients[process] = self._open(self._workload.client)
        f, value = wanted
        try:
            value = self._clients[process].invoke(f, value)
            check_result(results_of(self._workload), *wanted, value)
        except Failed:
            self._note(FAIL, process, wanted)
        else:
            self._workload.ended(self._note(OK, process, (f, value)))

    def _note(self, kind: str, process: int, wanted: Invocation) -> Op:
        op = Op(kind, process, *wanted, self._line_ns * len(self.history))
        self.history.append(op)
        return op


def sound(name: str) -> State:
    """Run a workload without faults."""
    return STATES.get(WORKLOADS[name]().client, Memory)()


def ran(name: str, state: State) -> tuple[bool | None, set[str]]:
    history = Loop(WORKLOADS[name](), state).run(Random(1))
    verdict = WORKLOADS[name]().judge(history)
    assert_linked(verdict, history)
    return verdict.valid, set(verdict.anomalies)


@pytest.mark.parametrize("name", WORKLOADS)
def test_a_system_that_keeps_its_promises(name: str) -> None:
    assert ran(name, sound(name)) == (True, set())


@pytest.mark.parametrize(
    ("name", "state", "anomaly"),
    [
        ("register", Forgetful, "nonlinearizable"),
        ("register", Stale, "nonlinearizable"),
        ("append", Forgetful, "incompatible-order"),
        ("append", Stale, "G-single-process"),
        ("set", Forgetful, "lost"),
        ("set", Stale, "stale"),
        ("rw-register", Stale, "G-single-process"),
        ("counter", Forgetful, "counter-out-of-bounds"),
        ("unique-ids", Forgetful, "duplicate-id"),
        ("bank", Torn, "wrong-total"),
        ("lock", Forgotten, "token-order"),
        ("queue", Truncated, "lost-write"),
        ("queue", Skipping, "poll-skip"),
        ("subscribe", Truncated, "lost-write"),
        ("copy", Truncated, "lost-write"),
        ("copy", Skipping, "lost-copy"),
        ("copy-once", Twice, "duplicate-copy"),
        ("txn", Truncated, "lost-write"),
        ("copy", Twice, "duplicate-copy"),
        ("offsets", Careless, "lost-commit"),
        ("admin", Lazy, "lost-change"),
        ("table", Leaky, "lost-value"),
        ("table", Hasty, "lost-deletion"),
        ("share", Repeating, "redelivered"),
        ("share", Losing, "lost-write"),
        ("share", Discarding, "lost-write"),
        ("share", Unlocked, "two-holders"),
        ("schemas", Reusing, "duplicate-id"),
        ("schemas", Behind, "lost-schema"),
        ("watch", Deaf, "missing-event"),
        ("watch", Partial, "torn-transaction"),
        ("offsets", Unfenced, "zombie-commit"),
    ],
)
def test_a_system_that_breaks_them(name: str, state: Callable[[], State], anomaly: str) -> None:
    valid, found = ran(name, state())
    assert valid is False
    assert anomaly in found


@pytest.mark.parametrize("name", WORKLOADS)
def test_the_seed_decides_what_is_done(name: str) -> None:
    def wanted(seed: int) -> list[Op]:
        return Loop(WORKLOADS[name](), sound(name)).run(Random(seed))

    assert wanted(1) == wanted(1) != wanted(2)


def test_nobody_waits_for_records_that_were_deleted() -> None:
    queue = Queue()
    queue.ended(Op(OK, 1, "send", [["send", 0, [4, 5]]]))
    queue.ended(Op(OK, 2, "trim", [[0, 5]]))
    assert queue.last(3) == ("assign", list(KEYS))
    assert queue.last(3) is None


@pytest.mark.parametrize("end", [INFO, FAIL])
def test_the_group_always_has_a_member(end):
    workload, random, ways, seen = Subscribe(), Random(1), {}, set()
    for process in range(100):
        ways[process] = workload.next(process, random)[0]
        assert "subscribe" in ways.values()
        seen.add(ways[process])
        if len(ways) == 3:
            del ways[replaced := random.choice(list(ways))]
            workload.ended(Op(end, replaced, "send", [["send", 0, 1]]))
    assert seen == {"assign", "subscribe"}


def test_a_worker_polls_again_while_a_dead_letter_is_missing() -> None:
    """A new leader loads its share partition, and writes the letters it owes, at the first poll."""
    share = Share()
    share.ended(Op(OK, 1, "subscribe", [0]))
    share.ended(Op(OK, 1, "send", [["send", 0, [4, 5]]]))
    share.ended(Op(OK, 1, "acknowledge", {"key": 0, "done": [[4, REJECT]]}))
    outcomes, is_loaded = iter([FAIL, FAIL, OK]), False
    while wanted := share.last(1):
        f, value = wanted
        if f == "poll":
            outcome = next(outcomes)
            is_loaded = outcome == OK
            share.ended(Op(outcome, 1, f, {**value, "records": []}))
        else:
            share.ended(Op(OK, 1, f, [[0, 4]] if is_loaded else []))
    assert is_loaded
