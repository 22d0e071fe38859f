"""The pauses of an event loop are counted, and its waits for input are not."""

import time

import trio

from raftlog.host import loop_watch
from raftlog.host.loop_watch import LoopWatch
from raftlog.metrics.pauses import Pauses

S = 1_000_000


def test_the_longest_pause_is_forgotten_when_it_leaves_its_window():
    pauses = Pauses()
    for end_s, length in [(1, 300), (2, 900), (10, 400), (11, 200)]:
        pauses.add(end_s * S, length)
    assert dict(pauses.statistics(12 * S).longest_us) == {"5s": 400, "1m": 900}
    assert dict(pauses.statistics(16 * S).longest_us) == {"5s": 200, "1m": 900}
    assert dict(pauses.statistics(63 * S).longest_us) == {"5s": 0, "1m": 400}
    assert pauses.statistics(99 * S).all_us.number == 4


def test_a_task_that_blocks_is_a_pause():
    async def main():
        watch = LoopWatch()
        watch.start()
        await trio.lowlevel.checkpoint()
        time.sleep(0.03)  # noqa: ASYNC251  # the pause
        await trio.lowlevel.checkpoint()
        return watch.statistics()

    assert trio.run(main).all_us.total >= 30_000


def test_a_wait_for_input_is_no_pause(monkeypatch):
    times_ms = iter([0, 5_000, 5_007, 9_000])
    monkeypatch.setattr(loop_watch, "monotonic_ns", lambda: next(times_ms) * 1_000_000)
    watch = LoopWatch()
    watch.before_io_wait(5)
    watch.after_io_wait(5)
    watch.before_io_wait(5)
    assert dict(watch.statistics().longest_us) == {"5s": 7_000, "1m": 7_000}


def test_a_freeze_during_the_wait_for_input_is_a_pause(monkeypatch):
    times_ms = iter([1, 1_301, 1_302, 1_410, 1_410, 2_000, 61_000, 62_000])
    monkeypatch.setattr(loop_watch, "monotonic_ns", lambda: next(times_ms) * 1_000_000)
    watch = LoopWatch()
    for _ in range(2):
        watch.before_io_wait(0.1)
        watch.after_io_wait(0.1)
    watch.before_io_wait(0.1)
    assert [watch.long_pauses().total_us for _ in range(3)] == [1_201_000, 302_000, 0]


def test_the_processor_time_of_a_pause_is_told_apart_from_its_length(monkeypatch):
    times_ms, used_ms = iter([0, 90, 100, 112, 200]), iter([2, 13])
    monkeypatch.setattr(loop_watch, "monotonic_ns", lambda: next(times_ms) * 1_000_000)
    monkeypatch.setattr(loop_watch, "thread_time_ns", lambda: next(used_ms) * 1_000_000)
    watch = LoopWatch()
    for _ in range(2):
        watch.after_io_wait(5)
        watch.before_io_wait(5)
    found = watch.statistics()
    assert (dict(found.longest_us)["5s"], dict(found.most_processor_us)["5s"]) == (90_000, 11_000)


def test_short_iterations_share_a_reading_of_the_threads_clock(monkeypatch):
    times_us, readings = iter(range(0, 100_000, 100)), []
    monkeypatch.setattr(loop_watch, "monotonic_ns", lambda: next(times_us) * 1000)
    monkeypatch.setattr(loop_watch, "thread_time_ns", lambda: readings.append(0) or 0)
    watch = LoopWatch()
    for _ in range(100):
        watch.after_io_wait(5)
        watch.before_io_wait(5)
    assert (len(readings), watch.statistics().all_us.number) == (10, 0)
