"""Long work lets the event loop read its sockets."""

from types import SimpleNamespace

from raftlog.time_slices import TURN_US, TimeSlices


def test_slices_wait_for_a_timer_after_each_turn_and_keep_their_order():
    done, scheduled = [], []
    reactor = SimpleNamespace(
        now_us=lambda: len(done) * TURN_US // 2,
        call_soon=lambda callback: scheduled.append(("soon", callback)),
        call_at=lambda when_us, callback: scheduled.append(("timer", callback)),
    )
    work = TimeSlices(reactor)
    for number in range(5):
        work.later(lambda number=number: done.append(number))
    for _, callback in scheduled:
        callback()
    assert done == list(range(5))
    assert [way for way, _ in scheduled] == ["soon", "soon", "timer", "soon", "timer"]
