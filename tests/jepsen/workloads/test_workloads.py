"""Workloads detect faulty systems, and accept correct ones."""

from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from random import Random

import pytest

from jepsen.checkers.deliveries import REJECT
from jepsen.checkers.expectations import expects_of
from jepsen.clients.client import Failed
from jepsen.histories.operation import FAIL, INFO, OK, Op
from jepsen.reports import losses
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.queue import KEYS, LONG_POLLS, LONG_TRANSACTIONS, QueueWorkload, Subscribe
from jepsen.workloads.share import ShareWorkload
from tests.jepsen.checkers.histories import history as parsed
from tests.jepsen.reports.links import assert_linked
from tests.jepsen.workloads.loop import CALLS, CLIENTS, EndlessReads, Loop, State, clients_of, sound
from tests.jepsen.workloads.services import (
    Behind,
    Careless,
    Deaf,
    Discarding,
    Hasty,
    Lazy,
    Leaky,
    Losing,
    Partial,
    Repeating,
    Reusing,
    Unfenced,
    Unlocked,
)
from tests.kits.memory_system import Forgetful, Forgotten, Skipping, Stale, Torn, Truncated, Twice

LOSSES = "lost", "lost-write", "lost-value", "lost-append"


def ran(name: str, state: State) -> tuple[bool | None, set[str]]:
    history = Loop(WORKLOADS[name](), state).run(Random(1))
    verdict = WORKLOADS[name]().judge(history)
    assert_linked(verdict, history)
    lost = losses.located(history, verdict.losses)
    assert all(each.end.op.type == OK for each in lost)
    assert all(each.read.op.time > each.end.op.time for each in lost if each.read)
    assert lost or verdict.anomalies.keys().isdisjoint(LOSSES)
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


@pytest.mark.parametrize(
    "name", [name for name in WORKLOADS if hasattr(WORKLOADS[name], "next_read")]
)
def test_a_reader_only_reads_and_leaves_a_sound_system_valid(name):
    workload, random, reader = WORKLOADS[name](), Random(1), 2 * CLIENTS
    loop = Loop(workload, sound(name))
    for _ in range(CALLS):
        if wanted := workload.next_read(reader, random):
            assert not expects_of(workload).written(*wanted)
            loop._do(reader, wanted)
        loop._do(0, workload.next(0, random))
    assert any(op.process == reader and op.type == OK for op in loop.history)
    assert judging.judge(loop.run(random), WORKLOADS[name]()).valid


class FirstState:
    """Made of any sound system: after the first write, each operation finds the same state."""

    def __init__(self, name):
        self.workload, self.state, self.first = WORKLOADS[name](), sound(name), None
        self.line_ns = getattr(self.state, "line_ns", 1000)
        self.expects = expects_of(self.workload)

    def client(self):
        return CheatingClient(self, clients_of(self.state)(self.workload.client))

    def answer(self, client, f, value):
        if self.first is not None:
            vars(self.state).update(deepcopy(self.first))
        result = client.invoke(f, value)
        if self.expects.written(f, value):
            self.freeze(f)
        return result

    def freeze(self, f):
        if self.first is None and f not in self.expects.setup:
            running_on = "_lock", "_now", "names", "_given"
            kept = {name: it for name, it in vars(self.state).items() if name not in running_on}
            self.first = deepcopy(kept)


class DoingNothing(FirstState):
    """Writes get the acknowledgements of a second system, which nobody reads."""

    def __init__(self, name):
        super().__init__(name)
        self.unread = clients_of(sound(name))(self.workload.client)

    def answer(self, client, f, value):
        self.freeze(f)
        names = set(self.expects.names(f, value))
        if self.expects.reads and names <= set(self.expects.writes) - set(self.expects.conditional):
            return self.unread.invoke(f, value)
        return super().answer(client, f, value)


class CheatingClient:
    def __init__(self, cheat, client):
        self.cheat, self.client = cheat, client

    def invoke(self, f, value):
        try:
            return self.cheat.answer(self.client, f, value)
        except LookupError as error:
            raise Failed("it is not there") from error


@pytest.mark.parametrize("cheat", [DoingNothing, FirstState])
@pytest.mark.parametrize("name", WORKLOADS)
def test_a_system_that_cheats_is_not_valid(name, cheat):
    loop = Loop(WORKLOADS[name](), cheat(name))
    with suppress(EndlessReads):  # A run gives up too.
        loop.run(Random(1))
    verdict = judging.judge(loop.history, WORKLOADS[name]())
    assert verdict.figures["succeeded"]["writes"]
    assert verdict.valid is not True


ODD = None, "x", -1, 1.5, True, 10**30, [], {}, [None], [[]], [1, "x"], {"x": None}, [[None] * 3]


@pytest.mark.parametrize("name", WORKLOADS)
def test_odd_values_crash_no_checker(name):
    """Each kind of operation gets each value, as its result or somewhere inside of it."""
    random = Random(1)
    history = Loop(WORKLOADS[name](), sound(name), calls=40).run(random)
    last = {op.f: place for place, op in enumerate(history) if op.type == OK}
    for place in last.values():
        for odd in ODD:
            op = history[place]
            for value in odd, with_part(op.value, odd, random):
                changed = [*history[:place], op._replace(value=value), *history[place + 1 :]]
                verdict = judging.judge(changed, WORKLOADS[name]())
                assert verdict.valid is not None or verdict.doubts()


def with_part(value, odd, random):
    if not value or not isinstance(value, list | tuple | dict):
        return odd
    copy = dict(value) if isinstance(value, dict) else list(value)
    key = random.choice(list(copy) if isinstance(copy, dict) else range(len(copy)))
    copy[key] = odd if random.random() < 0.3 else with_part(copy[key], odd, random)
    return copy


def test_an_odd_value_is_named():
    ops = parsed("0 ok add 1; 1 invoke read; 1 ok read 7")
    assert judging.judge(ops, WORKLOADS["set"]()).doubts() == [
        "the checker cannot read the history: process 1's read at 0.000000 s returned 7, "
        "not a value like [3, 7]"
    ]


def test_a_lock_that_nobody_competes_for_is_not_tested():
    alone = "0 ok acquire 1; 0 ok use 1; 0 ok release 1; 1 ok acquire 2; 1 ok use 2"
    assert "--clients" in WORKLOADS["lock"]().judge(parsed(alone)).doubts()[0]
    assert WORKLOADS["lock"]().judge(parsed(f"{alone}; 0 fail acquire; 1 ok use 2")).valid


@pytest.mark.parametrize("name", ["queue", "subscribe", "txn"])
def test_a_send_is_stored_after_those_that_were_acknowledged_before_it(name):
    first, second = '0 ok send [["send", 0, [1, 7]]]', '1 ok send [["send", 0, [0, 8]]]'
    begin = '1 invoke send [["send", 0, 8]]'
    read = '2 ok assign [0]; 2 ok poll [["poll", {"0": [[0, 8], [1, 7]]}]]'
    for steps, found in ((first, begin), ["realtime-send"]), ((begin, first), []):
        ops = parsed("; ".join([*steps, second, read]))
        assert list(judging.judge(ops, WORKLOADS[name]()).anomalies) == found


@pytest.mark.parametrize("name", WORKLOADS)
def test_the_seed_decides_what_is_done(name: str) -> None:
    def wanted(seed: int) -> list[Op]:
        return Loop(WORKLOADS[name](), sound(name)).run(Random(seed))

    assert wanted(1) == wanted(1) != wanted(2)


def test_nobody_waits_for_records_that_were_deleted() -> None:
    queue = QueueWorkload()
    queue.ended(Op(OK, 1, "send", [["send", 0, [4, 5]]]))
    queue.ended(Op(OK, 2, "trim", [[0, 5]]))
    assert queue.last(3) == ("assign", list(KEYS))
    assert queue.last(3) is None


@pytest.mark.parametrize("name", ["queue", "subscribe", "txn"])
def test_some_partitions_stay_quiet_after_a_fault_and_are_still_read(name):
    workload, random = WORKLOADS[name](), Random(1)
    loop = Loop(workload, sound(name))

    def written_after(kind):
        workload.expect_fault({kind}, lambda process: True)
        workload.fault_begins()
        workload.fault_ended(0)
        start = len(loop.history)
        for _ in range(100):
            loop._do(0, workload.next(0, random))
        written = (workload.expects.written(op.f, op.value) for op in loop.history[start:])
        return set().union(*written)

    assert written_after("pause") == set(KEYS), "no partition had a record to hide yet"
    assert written_after("pause") == {0, 1, 2, 3, 4}
    assert written_after("kill") == written_after("pause") == {0, 1, 2, 4}
    assert judging.judge(loop.run(random), WORKLOADS[name]()).valid


def test_a_fault_meets_open_transactions_in_every_partition():
    workload, random = WORKLOADS["txn"](), Random(1)
    workload.expect_fault({"pause"}, lambda process: True)
    assert workload.next(0, random)[0] == "assign"
    for _ in range(LONG_TRANSACTIONS):
        f, parts = workload.next(0, random)
        assert workload.expects.written(f, parts) == list(KEYS)
        assert parts[len(KEYS) :] == [["poll"]] * LONG_POLLS
    assert len(workload.next(0, random)[1]) < LONG_POLLS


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
    """A new leader loads its share partition, and writes the dead letters it owes, at the first
    poll."""
    share = ShareWorkload()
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
