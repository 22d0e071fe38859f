"""A wall clock that was set back is doubted for a day."""

from partitions.broker.replicas.arrival_clock import DOUBT_MS, ArrivalClock
from raftlog.testing.reactor import VirtualReactor


def test_a_clock_that_was_set_back_is_believed_after_a_day():
    reactor = VirtualReactor(1)
    process = reactor.process("broker", wall_skew_ms=5000)
    clock = ArrivalClock(process)
    process.wall_skew_ms = 0
    reactor.run_until(DOUBT_MS * 1000)
    assert clock.now_ms() == reactor.wall_ms() + 5000
    reactor.run_until(DOUBT_MS * 1000 + 1000)
    assert clock.now_ms() == reactor.wall_ms()
