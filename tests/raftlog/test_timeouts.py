from random import Random

import pytest

from raftlog.timeouts import SLICE_US, Timeouts
from tests.kits.broker.fakes import ManualReactor


def test_a_timeout_is_never_early_and_hardly_late() -> None:
    random = Random(5)
    reactor = ManualReactor()
    timeouts = Timeouts(reactor)
    late: list[int] = []
    for _ in range(200):
        when = reactor.now_us() + random.randrange(5_000_000)
        timeouts.add(when, lambda when=when: late.append(reactor.now_us() - when))  # type: ignore[misc]
    reactor.advance(6_000_000)
    assert len(late) == 200
    assert min(late) >= 0
    assert max(late) < SLICE_US
    assert len(timeouts) == 0


def test_cancelled_timeouts_are_gone_at_once() -> None:
    reactor = ManualReactor()
    timeouts = Timeouts(reactor)
    due = reactor.now_us() + 30_000_000
    added = [timeouts.add(due, pytest.fail) for _ in range(1000)]
    assert reactor.armed == 1, "they share a timer"
    for timeout in added:
        timeout.cancel()
    assert len(timeouts) == 0
    reactor.advance(31_000_000)
    added[0].cancel()


def test_slices_that_have_become_empty_wake_nobody() -> None:
    reactor = ManualReactor()
    timeouts = Timeouts(reactor)
    due = reactor.now_us() + 30_000_000
    for number in range(100):
        timeouts.add(due + number * SLICE_US, pytest.fail).cancel()
    assert reactor.armed == 1
    reactor.advance(30_000_000 + SLICE_US)
    assert reactor.armed == 0


def test_a_callback_may_cancel_and_add() -> None:
    reactor = ManualReactor()
    timeouts = Timeouts(reactor)
    due = reactor.now_us() + 100
    ran: list[str] = []

    def first() -> None:
        ran.append("first")
        second.cancel()
        timeouts.add(reactor.now_us() + 100, lambda: ran.append("third"))

    timeouts.add(due, first)
    second = timeouts.add(due, lambda: ran.append("second"))
    reactor.advance(1_000_000)
    assert ran == ["first", "third"]
