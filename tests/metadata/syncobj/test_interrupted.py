"""What the exception of a signal handler does to replicated methods, and to their callers."""

import re
import sys
import time
from itertools import count
from unittest.mock import Mock

import pytest

from metadata.syncobj import FAIL_REASON, SyncObj, SyncObjException, replicated
from metadata.syncobj.objects import ObjectTable
from tests.kits.live.waiting import wait_for
from tests.kits.raftlog.signals import InterruptedLock, LineInterrupter, TimeLimit, raise_in_handler
from tests.metadata.syncobj.conftest import PATIENCE_S

STEPS = []
"""The next call runs these in its middle."""


class Twins(SyncObj):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.first = 0
        self.second = 0

    @replicated
    def count(self):
        self.first += 1
        if STEPS:
            STEPS.pop()()
        self.second += 1

    @replicated
    def allocate(self, size):
        self.first += 1
        bytes(size)
        self.second += 1


def tick_until(program, condition):
    end = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < end
        program.doTick(0.05)


def answer_of(program):
    answers = []
    program.count(callback=lambda *answer: answers.append(answer))
    tick_until(program, lambda: answers)
    return answers[0]


def replace_the_exception(error):
    try:
        raise_in_handler(error)
    except BaseException:
        raise KeyError from None


@pytest.mark.parametrize("interrupt", [raise_in_handler, replace_the_exception])
@pytest.mark.parametrize("kind", [SystemExit, KeyboardInterrupt, TimeLimit, TimeoutError])
def test_an_interrupted_method_stops_the_member_and_runs_at_the_next_start(start, kind, interrupt):
    program = start(kind=Twins, autoTick=False)
    tick_until(program, program.isReady)
    answers = []
    STEPS.append(lambda: interrupt(kind()))
    program.count(callback=lambda *answer: answers.append(answer))
    with pytest.raises(kind):
        tick_until(program, lambda: answers)
    assert not program.isReady()
    tick_until(program, lambda: answers)
    assert answers == [(None, FAIL_REASON.UNKNOWN_OUTCOME)]
    assert answer_of(program) == (None, FAIL_REASON.REQUEST_DENIED)
    assert (program.first, program.second) == (1, 0)

    program = start(kind=Twins)
    assert (program.first, program.second) == (1, 1)


def test_a_failed_member_is_not_ready_while_its_traceback_is_logged(start, monkeypatch):
    program, seen = start(kind=Twins, autoTick=False), []
    tick_until(program, program.isReady)
    log = Mock(exception=lambda *_, **__: seen.append(program.isReady()))
    monkeypatch.setattr("metadata.syncobj.host.log", log)
    STEPS.append(lambda: raise_in_handler(TimeLimit()))
    with pytest.raises(TimeLimit):
        answer_of(program)
    tick_until(program, lambda: seen)
    assert seen == [False]


def test_a_tick_raises_the_handler_s_exception_and_not_one_that_wraps_it(start, monkeypatch):
    def call(objects, calls):
        try:
            raise_in_handler(TimeLimit())
        except TimeLimit as error:
            raise ValueError from error

    monkeypatch.setattr(ObjectTable, "call", call)
    with pytest.raises(TimeLimit):
        answer_of(start(kind=Twins, autoTick=False))


def test_an_interrupted_caller_releases_the_lock_of_the_queue(start, monkeypatch):
    program, lock = start(kind=Twins, autoTick=False), InterruptedLock()
    with monkeypatch.context() as patch:
        patch.setattr(program._SyncObj__host, "_lock", lock)
        with pytest.raises(TimeLimit):
            program.count()
    assert not lock._is_owned()


def test_the_program_gets_ready_although_a_signal_has_interrupted_the_news(start):
    heard = []
    program = start(kind=Twins, autoTick=False, onReady=lambda: heard.append("ready"))
    host = program._SyncObj__host

    def interrupted():
        del host._announce_ready
        raise_in_handler(TimeLimit())

    host._announce_ready = interrupted
    with pytest.raises(TimeLimit):
        tick_until(program, program.isReady)
    tick_until(program, program.isReady)
    assert heard == ["ready"]


def test_a_method_s_own_exit_is_its_result_even_while_the_program_handles_a_signal(start):
    program = start(kind=Twins, autoTick=False)
    STEPS.append(sys.exit)
    try:
        raise_in_handler(TimeLimit())
    except TimeLimit:
        result, reason = answer_of(program)
    assert (type(result), reason) == (SyncObjException, FAIL_REASON.REQUEST_DENIED)
    assert answer_of(program) == (None, FAIL_REASON.SUCCESS)


def failure_of(program):
    def stopped():
        if not program.conf.autoTick:
            program.doTick(0.05)
        try:
            return program.waitReady()
        except SyncObjException as error:
            return str(error)

    return wait_for(stopped, PATIENCE_S, "the member's end")


@pytest.mark.parametrize("auto_tick", [True, False])
def test_a_member_without_memory_stops_and_tries_the_call_at_its_next_start(start, auto_tick):
    program, answers = start(kind=Twins, autoTick=auto_tick), []
    STEPS.append(lambda: bytes(2**60))
    program.count(callback=lambda *answer: answers.append(answer))
    assert "count_v0 has run out of memory" in failure_of(program)
    assert not program.isReady()
    start.end()
    assert answers == [(None, FAIL_REASON.UNKNOWN_OUTCOME)]
    program = start(kind=Twins)
    assert (program.first, program.second) == (1, 1)


def test_the_mutant_that_takes_a_lack_of_memory_for_a_result_is_caught(start, monkeypatch):
    monkeypatch.setitem(ObjectTable.call.__globals__, "MemoryError", ())
    with pytest.raises(MemoryError):
        test_a_call_for_which_nobody_has_memory_can_be_skipped_as_the_error_says(start)


def test_a_call_for_which_nobody_has_memory_can_be_skipped_as_the_error_says(start):
    program = start(kind=Twins)
    program.allocate(1, sync=True)
    with pytest.raises(SyncObjException, match="skipCalls"):
        program.allocate(2**60, sync=True)
    error = failure_of(program)
    (call,) = re.findall(r'skipCalls=\["(.*?)"\]', error)
    assert failure_of(start(kind=Twins, onReady=None, skipCalls=["2-00000000"])) == error
    for calls in (1, 2):
        program = start(kind=Twins, skipCalls=[call])
        assert (program.first, program.second) == (calls, calls)
        program.allocate(1, sync=True)


def test_a_callback_may_destroy_the_member(start):
    program = start(kind=Twins, autoTick=False)
    tick_until(program, program.isReady)
    program.count(callback=lambda *answer: program.destroy())
    tick_until(program, lambda: not program.isReady())


def test_calls_go_on_after_an_exception_at_any_line_of_a_call(start):
    program = start(kind=Twins)
    for line in count():
        interrupter = LineInterrupter([line], lambda frame: TimeLimit())
        interrupter.is_armed = True
        sys.settrace(interrupter.trace)
        try:
            program.count()
            break
        except TimeLimit:
            pass
        finally:
            sys.settrace(None)
        program.count(sync=True, timeout=PATIENCE_S)
    assert line > 10
