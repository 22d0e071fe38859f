"""No damage to the history of a simulated run leaves it valid, unless it is listed as harmless."""

import json
import re
from random import Random

import pytest

from jepsen.checkers.coverage import CUT
from jepsen.checkers.logs import polled
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op
from jepsen.live import runs
from jepsen.workloads import WORKLOADS, judging
from tests.jepsen.damage.damages import SHAPES, damages, silenced
from tests.jepsen.damage.harmless import excuse
from tests.jepsen.damage.simulated import SEED, history_of
from tests.jepsen.reports.links import assert_linked
from tests.kits.soak import first

QUICK = ("txn", "table", "share", "delay", "lock")
NAMES = first(len(QUICK), dict.fromkeys([*QUICK, *SHAPES]))
DELIVERING = [
    name for name in SHAPES if name not in ("bank", "lock", "semaphore", "unique-ids", "long-fork")
]
"""The others do not promise that a read has what was written."""


def is_valid(history: list[Op], workload: str) -> bool:
    try:
        verdict = judging.judge(history, WORKLOADS[workload](), recovers=False)
    except ValueError as error:
        if not re.search("twice|not a new value", str(error)):  # `analyze` refuses such a history
            raise
        return False
    assert_linked(verdict, history)
    return bool(verdict.valid)


def test_every_workload_is_damaged() -> None:
    assert SHAPES.keys() == WORKLOADS.keys()


@pytest.mark.parametrize("places", first(1, [3, 25]))
@pytest.mark.parametrize("workload", NAMES)
def test_damage_is_caught_or_harmless(workload: str, places: int) -> None:
    shape, random = SHAPES[workload], Random(SEED)
    fitting = damages(history_of(workload), shape)
    assert all(any(f" {part} of " in name for name in fitting) for part in shape.parts)
    missed = [
        (name, damage.ended, damage.path)
        for name, found in fitting.items()
        for damage in random.sample(found, min(places, len(found)))
        if is_valid(damage.planted(), workload) and not excuse(workload, name, damage)
    ]
    assert missed == []


@pytest.mark.parametrize("workload", first(2, dict.fromkeys(["watch", "append", *DELIVERING])))
def test_nothing_is_valid_whose_reads_get_nothing_new_in_the_second_half(workload: str) -> None:
    assert not is_valid(silenced(history_of(workload)), workload)


@pytest.mark.parametrize("workload", NAMES)
def test_a_history_without_its_end_is_unknown(workload: str) -> None:
    history = history_of(workload)
    for end in (len(history) - 1, *Random(SEED).sample(range(1, len(history)), 3)):
        verdict = runs.judge(history[:end], workload)
        assert (verdict.valid, CUT in verdict.doubts()) == (None, True)


@pytest.mark.parametrize("workload", NAMES)
def test_earlier_releases_marked_neither_beginning_nor_end(workload: str) -> None:
    assert runs.judge(history_of(workload)[1:-1], workload).valid


@pytest.mark.parametrize("outcome", [FAIL, INFO])
@pytest.mark.parametrize("workload", NAMES)
def test_nothing_is_valid_without_a_write_or_without_a_read(workload: str, outcome: str) -> None:
    shape = SHAPES[workload]
    for names in shape.writes.split(), [*shape.reads.split(), "txn"]:
        history, last = [], {}
        for op in history_of(workload):
            is_hit = op.type == OK and op.f in names
            history.append(op._replace(type=outcome, value=last[op.process]) if is_hit else op)
            last[op.process] = op.value
        assert not runs.judge(history, workload).valid


def test_no_record_of_a_transaction_that_is_unknown_but_committed_may_be_missing() -> None:
    assert any(_lose_each_doubtful_record(history_of("txn", seed)) for seed in range(1, 31))


def _lose_each_doubtful_record(history: list[Op]) -> int:
    tried = 0
    read = {(key, each[1]) for op in history for key, found in _polled(op) for each in found}
    for op in history:
        is_unknown = op.type == INFO and op.f == "txn"
        sent = (
            {(str(part[1]), part[2]) for part in op.value if part[0] == "send"}
            if is_unknown
            else ()
        )
        if len(sent) > 1 and sent <= read:
            for lost in sent:
                tried += 1
                assert not is_valid([_without(each, lost) for each in history], "txn")
    return tried


def _polled(op: Op) -> list:
    return list(polled(op.value)) if op.type == OK and op.f in ("txn", "poll") else []


def _without(op: Op, lost: tuple[str, int]) -> Op:
    if _polled(op):
        op = op._replace(value=json.loads(json.dumps(op.value)))
    for key, records in _polled(op):
        records[:] = [each for each in records if (key, each[1]) != lost]
    return op


def lines(*names, outcome=OK, each=lambda value: 1):
    """Return a function that counts a figure directly in a history."""
    return lambda history: sum(
        each(op.value) for op in history if op.f in names and op.type == outcome
    )


def sends(value):
    return sum(part[0] == "send" for part in value)


RECOUNTS = {
    "txn": {"sent": lines("txn", outcome=INVOKE, each=sends)},
    "table": {"reads": lines("read"), "records read": lines("read", each=len)},
    "share": {
        "sent": lines("send", each=sends),
        "delivered": lines("poll", each=lambda value: len(value["records"])),
    },
    "lock": {"acquired": lines("acquire"), "used": lines("use")},
    "offsets": {"committed": lines("commit", "late"), "fetched": lines("fetch")},
    "admin": {"changes": lines("create", "delete", "grow", "set")},
    "register": {"operations": lines("read", "write", "cas")},
    "append": {"transactions": lines("txn", outcome=INVOKE)},
    "bank": {"reads": lines("read")},
    "set": {"added": lines("add", outcome=INVOKE)},
    "watch": {"events": lines("watch", each=lambda value: len(value["events"]))},
    "counter": {"reads": lines("read")},
    "unique-ids": {"ids": lines("generate")},
    "total-queue": {"enqueued": lines("enqueue")},
}


@pytest.mark.parametrize("workload", first(4, RECOUNTS))
def test_the_figures_agree_with_a_plain_count(workload):
    history = history_of(workload)
    figures = runs.judge(history, workload).figures
    assert figures["succeeded"]["all"] == sum(op.type == OK for op in history)
    for name, count in RECOUNTS[workload].items():
        assert figures[name] == count(history) > 0, name
