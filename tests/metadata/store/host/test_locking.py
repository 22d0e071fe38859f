"""The exception of a signal handler leaves no lock held that the member's thread needs."""

import sys
from _thread import RLock
from itertools import count
from threading import Thread

import pytest
import trio

from metadata.store.host.futures import SignalSafeFuture
from metadata.store.host.locking import call_soon
from metadata.store.host.views import View
from tests.kits.raftlog.signals import InterruptedLock, LineInterrupter, TimeLimit

PATIENCE_S = 30


@pytest.mark.parametrize(
    "read",
    [len, View.copy, lambda view: view["key"], lambda view: view.changes()._is_ready()],
)
async def test_a_reader_of_a_view_releases_its_lock(read):
    view = View(max_age=1)
    view._lock = InterruptedLock()
    with pytest.raises(TimeLimit):
        read(view)
    assert not view._lock._is_owned()


async def test_the_lock_of_trio_s_queue_is_released():
    token = trio.lowlevel.current_trio_token()
    queue = token._reentry_queue
    original, interrupted = queue.lock, InterruptedLock()
    assert isinstance(original, RLock)
    queue.lock = interrupted
    try:
        with pytest.raises(TimeLimit):
            call_soon(token, list)
    finally:
        queue.lock = original
    assert not interrupted._is_owned()


def test_a_future_gets_its_result_after_an_exception_at_any_line_of_a_wait():
    for line in count():
        future = SignalSafeFuture()
        interrupter = LineInterrupter([line], lambda frame: TimeLimit())
        interrupter.is_armed = True
        try:
            sys.settrace(interrupter.trace)
            assert not future.wait(0)
            break
        except TimeLimit:
            pass
        finally:
            sys.settrace(None)
        Thread(target=future.set_result, args=[line], daemon=True).start()
        assert future.result(PATIENCE_S) == line
    assert line > 5
