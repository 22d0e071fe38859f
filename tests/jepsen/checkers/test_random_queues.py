from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from jepsen.checkers.logs import polled
from jepsen.checkers.queue import judge
from jepsen.histories.operation import FAIL, OK, Op
from tests.jepsen.checkers.brokers import Run

SEEDS = range(100)
STEPS = 300


def polls(history: list[Op], longer_than: int = 0) -> list[list[Any]]:
    """The records of each poll of a log, which the caller may modify."""
    done = [op for op in history if op.type == OK and op.f == "poll"]
    each = [records for op in done for _, records in polled(op.value)]
    return [records for records in each if len(records) > longer_than]


def acknowledged(history: list[Op]) -> list[Op]:
    """The completions of all sends."""
    return [op for op in history if op.type == OK and op.f == "send"]


def lose(history: list[Op], random: Random) -> None:
    _, _, record = random.choice(acknowledged(history)).value[0]
    for op in history:
        if op.f in ("poll", "txn"):
            for _, records in polled(op.value):
                records[:] = [each for each in records if each[1] != record[1]]


def skip(history: list[Op], random: Random) -> None:
    known = {op.value[0][2][1] for op in acknowledged(history)}
    del random.choice([each for each in polls(history, longer_than=2) if each[1][1] in known])[1]


def repeat(history: list[Op], random: Random) -> None:
    records = random.choice(polls(history))
    records.append(records[-1])


def swap(history: list[Op], random: Random) -> None:
    records = random.choice(polls(history, longer_than=1))
    records[0][1], records[1][1] = records[1][1], records[0][1]


def copy(history: list[Op], random: Random) -> None:
    records = polls(history)[-1]
    records.append([records[-1][0] + 1, records[-1][1]])


def deny(history: list[Op], random: Random) -> None:
    op = random.choice(acknowledged(history))
    history[history.index(op)] = op._replace(type=FAIL)


BREAKS: dict[Callable[[list[Op], Random], None], set[str]] = {
    lose: {"lost-write", "unseen"},
    skip: {"int-poll-skip", "lost-write"},
    repeat: {"int-nonmonotonic-poll"},
    swap: {"inconsistent-offsets"},
    copy: {"duplicate"},
    deny: {"G1a"},
}
"""Functions that corrupt a valid history, and the anomalies that must be found then."""


@pytest.mark.parametrize("subscribed", [False, True])
def test_a_correct_broker_passes(subscribed: bool) -> None:
    for seed in SEEDS:
        verdict = judge(Run(Random(seed), subscribed).go(STEPS), subscribed=subscribed)
        assert (verdict.valid, verdict.anomalies) == (True, {}), (seed, verdict)


@pytest.mark.parametrize("subscribed", [False, True])
def test_a_run_that_goes_on_is_not_wrong_for_that(subscribed: bool) -> None:
    for seed in SEEDS:
        random = Random(seed)
        history = Run(random, subscribed).go(STEPS)
        verdict = judge(history[: random.randrange(len(history))], subscribed=subscribed)
        assert verdict.valid is not False, (seed, verdict)


@pytest.mark.parametrize("break_", BREAKS, ids=lambda each: each.__name__)
def test_a_broker_with_a_fault_does_not(break_: Callable[[list[Op], Random], None]) -> None:
    for seed in SEEDS:
        random = Random(seed)
        history = Run(random, subscribed=False).go(STEPS)
        break_(history, random)
        verdict = judge(history)
        assert verdict.valid is False, (seed, verdict)
        assert verdict.anomalies.keys() & BREAKS[break_], (seed, verdict)
