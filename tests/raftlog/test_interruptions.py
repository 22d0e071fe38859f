"""The exception of a signal handler is told from the interrupted code's own."""

import inspect
import signal
import sys
import weakref
from collections import namedtuple
from functools import partial
from random import Random

import cbor2
import pytest

from raftlog.boundary import Boundary
from raftlog.cbor_encoding import encode_cbor
from raftlog.errors import Interrupted
from raftlog.interruptions import hidden_signal_exception, is_interruption, signal_exception
from raftlog.testing.disk import VirtualDisk
from raftlog.untrusted_cbor import ONLY_BIGNUMS, decode_stored
from raftlog.wal import Wal
from tests.kits.raftlog.signals import TimeLimit, raise_in_handler, run_handler


def plain(number, frame):
    raise TimeLimit


def starred(*arguments):
    raise TimeLimit


def uninstalls_itself(number, frame):
    signal.signal(number, signal.SIG_IGN)
    raise TimeLimit


def with_state(state, number, frame):
    raise TimeLimit


class Alarm:
    def __call__(self, number, frame):
        raise TimeLimit


def caught(work, *arguments):
    try:
        work(*arguments)
    except BaseException as error:
        return error
    raise AssertionError("nothing was raised")


@pytest.mark.parametrize(
    "handler", [plain, starred, uninstalls_itself, partial(with_state, 1), Alarm()]
)
def test_every_form_of_handler_is_recognized(handler):
    error = caught(run_handler, handler)
    assert signal_exception(error) is error


def test_an_installed_handler_is_recognized_without_its_arguments_and_not_when_it_is_called():
    def deletes(number, frame):
        del number, frame
        raise TimeLimit

    before = signal.signal(signal.SIGUSR1, deletes)
    try:
        assert is_interruption(caught(signal.raise_signal, signal.SIGUSR1))
        signal.signal(signal.SIGUSR1, plain)
        assert not is_interruption(caught(plain, signal.SIGUSR1.value, None))
    finally:
        signal.signal(signal.SIGUSR1, before)


def names_its_signal(number, frame):
    number = signal.Signals(number).name
    raise TimeLimit(number)


def overwrites_both(number, frame):
    number, frame = str(number), frame.f_back
    raise TimeLimit(number, frame)


def uninstalls_and_names(number, frame):
    number = signal.Signals(number)
    signal.signal(number, signal.SIG_IGN)
    raise TimeLimit


def uninstalls_through_a_helper(number, frame):
    caught(uninstalls_itself, number, None)
    raise TimeLimit


def decorated(handler):
    def wrapper(*arguments):
        handler(*arguments)

    return wrapper


@pytest.mark.parametrize("wrap", [lambda handler: handler, partial, decorated])
@pytest.mark.parametrize(
    "handler",
    [names_its_signal, overwrites_both, uninstalls_and_names, uninstalls_through_a_helper],
)
def test_a_handler_may_be_wrapped_uninstall_itself_and_reassign_its_arguments(handler, wrap):
    before = signal.signal(signal.SIGUSR1, wrap(handler))
    try:
        assert is_interruption(caught(signal.raise_signal, signal.SIGUSR1))
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_a_debugger_interrupts_as_a_handler_does():
    class Debugger:
        def trace(self, frame, event, argument):
            raise TimeLimit

    def debug():
        sys.settrace(Debugger().trace)
        decorated(plain)

    assert is_interruption(caught(debug))


def finds_its_caller(number, frame=None):
    frame = frame or sys._getframe(1)
    raise ValueError(number, frame)


@pytest.mark.parametrize(
    "call",
    [
        lambda: plain(2, sys._getframe()),
        lambda: starred(2, inspect.currentframe()),
        lambda: plain(2, inspect.stack(0)[0].frame),
        lambda: plain(sys._getframe(), "call"),
        lambda: finds_its_caller(2),
    ],
)
def test_an_ordinary_function_may_have_the_arguments_of_a_handler(call):
    assert not is_interruption(caught(call))


def test_wrapping_hides_nothing():
    error = caught(run_handler, plain)
    wrapper = ValueError()
    wrapper.__cause__ = error
    assert signal_exception(ExceptionGroup("", [KeyError(), wrapper])) is error


def test_a_program_may_fail_by_itself_while_it_handles_a_signal():
    try:
        run_handler(plain)
    except TimeLimit:
        earlier = sys.exception()
        own = caught(int, "x")
    assert not is_interruption(own)
    assert hidden_signal_exception(own, earlier) is None
    assert hidden_signal_exception(own, None) is earlier


def test_nothing_of_the_program_runs_while_its_exception_is_inspected():
    used = []

    class Watched:
        def __getattribute__(self, name):
            used.append(name)
            return object.__getattribute__(self, name)

        def __repr__(self):
            used.append("repr")
            return "watched"

        def __call__(self, number, frame):
            pass

    class WatchedError(Watched, ExceptionGroup):
        pass

    class Namespace(dict):
        def __delitem__(self, name):
            used.append(name)

    class Prepared(type):
        @classmethod
        def __prepare__(cls, name, bases):
            return Namespace()

    def fail(watched, dead, deleted, *rest):
        del deleted
        rest = watched  # noqa: F841
        raise WatchedError("", [KeyError()])

    def define():
        class Defined(metaclass=Prepared):
            def method(self):
                return super()

            fail(Watched(), weakref.proxy(Alarm()), None)

    before = signal.signal(signal.SIGUSR1, Watched())
    try:
        error = caught(define)
        used.clear()
        assert not is_interruption(error)
        assert hidden_signal_exception(error, None) is None
        assert used == []
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_the_boundary_does_not_keep_a_signal_from_the_program():
    with pytest.raises(TimeLimit):
        Boundary(lambda: 0).run("duty", run_handler, plain)


def test_cbor_is_encoded_as_usual_and_loses_no_signal_in_any_python_code_that_it_runs():
    named = namedtuple("Named", "first second")(1, ())
    value = (2**70, -1, [True, None, 1.5, "é", (b"", [])], {"a": [1]}, named, bytearray(1))
    calls = []

    def interrupt(frame, event, argument):
        if event == "call" and frame.f_code not in calls:
            calls.append(frame.f_code)
            raise_in_handler(TimeLimit())

    raised, encoded = 0, None
    while encoded is None:
        sys.setprofile(interrupt)
        try:
            encoded = encode_cbor(value)
        except TimeLimit:
            raised += 1
        finally:
            sys.setprofile(None)
    assert raised == len(calls)
    assert encoded == cbor2.dumps(value)


@pytest.mark.parametrize("options", [{}, {"tags": ONLY_BIGNUMS}], ids=["no tags", "bignums"])
def test_cbor_is_decoded_without_python_code_that_a_signal_could_interrupt(options):
    called = set()
    sys.setprofile(lambda frame, event, argument: called.add(frame.f_code.co_name))
    try:
        decode_stored(b"\x81\x01", depth_max=4, **options)
    finally:
        sys.setprofile(None)
    assert called <= {"decode_stored", sys._getframe().f_code.co_name}


@pytest.mark.parametrize("kind", [SystemExit, TimeLimit])
def test_a_signal_in_the_decoder_of_a_tag_is_not_taken_for_invalid_cbor(kind):
    tags = {99: lambda *arguments: raise_in_handler(kind())}
    with pytest.raises(kind):
        decode_stored(cbor2.dumps([cbor2.CBORTag(99, 1)]), depth_max=4, tags=tags)


def test_a_wal_writes_nothing_after_an_interrupted_write(monkeypatch):
    disk = VirtualDisk(Random(1))
    wal, _ = Wal.open(disk, "wal", part_bytes=64 * 1024, random=Random(1))
    wal.stage_create(1, b"first")
    wal.sync_now()
    wal.stage_create(2, b"second")
    with monkeypatch.context() as patch:
        patch.setattr(Wal, "_account", lambda *arguments: raise_in_handler(TimeLimit()))
        with pytest.raises(TimeLimit):
            wal.write_round()
    with pytest.raises(Interrupted):
        wal.write_round()
    wal.close()
    _, recovered = Wal.open(disk, "wal", part_bytes=64 * 1024, random=Random(2))
    assert sorted(recovered.groups) == [1, 2]
