"""Deadlines of many items: on time, and not remembered for longer than they matter."""

from raftlog.deadlines import STALE_MAX, Deadlines
from raftlog.testing.reactor import VirtualReactor
from tests.kits.broker.fakes import ManualReactor


def test_each_item_is_called_at_its_deadline() -> None:
    reactor, called = ManualReactor(), list[str]()
    deadlines = Deadlines[str](reactor, lambda item, now_us: called.append(item), 500_000)
    now_us = reactor.now_us()
    for item, after_us in (("late", 9), ("first", 7), ("second", 8), ("none", 6), ("earlier", 20)):
        deadlines.set(item, now_us + after_us)
    deadlines.set("earlier", now_us + 5)
    assert deadlines.forget("none")
    assert reactor.armed == 1, "one timer for all of them"
    reactor.advance(7)
    assert called == ["earlier", "first"]
    reactor.advance(10)
    assert called == ["earlier", "first", "second", "late"]
    assert not deadlines


def test_an_item_may_get_its_next_deadline_when_it_is_called() -> None:
    reactor, called = ManualReactor(), list[int]()

    def again(item: str, now_us: int) -> None:
        called.append(now_us)
        deadlines.set(item, now_us + 10)

    deadlines = Deadlines[str](reactor, again, 500_000)
    start_us = reactor.now_us()
    deadlines.set("a", start_us + 10)
    for _ in range(3):
        reactor.advance(10)
    assert called == [start_us + 10, start_us + 20, start_us + 30]
    deadlines.clear()
    assert reactor.armed == 0


def test_items_that_come_and_go_are_not_kept() -> None:
    reactor, called = ManualReactor(), list[int]()
    deadlines = Deadlines[int](reactor, lambda item, now_us: called.append(item), 500_000)
    deadlines.set(0, reactor.now_us() + 100)
    for item in range(1, 5 * STALE_MAX):
        deadlines.set(item, reactor.now_us() + 200)
        deadlines.forget(item)
    assert len(deadlines._heap) <= STALE_MAX + 10
    reactor.advance(100)
    assert called == [0]


def test_a_deadline_that_moved_during_a_pause_has_not_passed() -> None:
    """Not even if the process is paused again right after it."""
    reactor, ended = VirtualReactor(1), list[int]()
    process, due_us = reactor.process("node"), 600

    def look(item: str, passed_us: int) -> None:
        if due_us <= passed_us:
            ended.append(passed_us)
        else:
            deadlines.set(item, due_us)

    def move() -> None:
        nonlocal due_us
        due_us = 1_600
        process.pause(1_700)

    deadlines = Deadlines[str](process, look, late_us=50)
    deadlines.set("a", due_us)
    process.pause(1_000)
    process.deliver_at(900, move)
    reactor.run_until(1_740)
    assert not ended
    reactor.run_until(2_000)
    assert len(ended) == 1
