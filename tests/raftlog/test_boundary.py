"""Which exceptions end a request or a turn, and which the process."""

import pytest
from structlog.testing import capture_logs

from partitions.testing.logs import quiet_logs
from raftlog import boundary
from raftlog.boundary import Boundary, ContainedFault, PeriodicTask, watching
from raftlog.engine.callbacks import GuardedReactor
from raftlog.errors import DiskFailed, NotLeader, WouldBlock
from raftlog.only_reads import only_reads
from raftlog.testing.reactor import VirtualReactor


def inside(module, function="change"):
    """A function of `module` that calls its first argument with the others, or raises it."""
    names = {"__name__": module}
    exec(f"def {function}(call, *args):\n if not args: raise call\n call(*args)", names)
    return names[function]


def throw(error):
    raise error


class Process:
    def __init__(self):
        self.clock, self.ended = VirtualReactor(1), []
        self.boundary = Boundary(self.clock.now_us, self.ended.append)

    def survives(self, *call):
        with watching(expected="request"):
            assert not self.boundary.run("request", *call)
        return not self.ended


def test_an_exception_is_logged_once_counted_and_recent_for_a_time():
    process = Process()
    with capture_logs() as lines:
        for _ in range(3):
            assert process.survives(throw, KeyError("a client's text"))
    assert [(line["event"], line["place"]) for line in lines] == [(boundary.EVENT, "request")]
    assert process.boundary.faults() == [ContainedFault("request", 3, "KeyError", True)]
    process.clock.run_until(boundary.RECENT_US)
    assert process.boundary.faults() == [ContainedFault("request", 3, "KeyError", False)]


def test_places_and_lines_are_bounded():
    process = Process()
    with watching(expected=""), capture_logs() as lines:
        for number in range(2 * boundary.PLACES_MAX):
            process.boundary.contain(str(number), type(f"Error{number}", (Exception,), {})())
    faults = process.boundary.faults()
    assert len(faults) == boundary.PLACES_MAX + 1
    assert sum(fault.total for fault in faults) == 2 * boundary.PLACES_MAX
    assert len(lines) == boundary.PLACES_MAX + boundary.CAUSES_MAX


@pytest.mark.parametrize(
    "module", ["raftlog.core.node", "raftlog.engine.group", "raftlog.wal.wal", "raftlog.disk.fs"]
)
def test_an_exception_through_a_protected_module_ends_the_process(module):
    process = Process()
    assert not process.survives(inside(module), throw, KeyError())
    assert process.boundary.faults() == []


@pytest.mark.parametrize("error", [DiskFailed("lost"), OSError(5, "I/O error")])
def test_a_failed_sync_ends_the_process(error):
    assert not Process().survives(inside("any.disk", "sync"), throw, error)


@pytest.mark.parametrize("how", ["cause", "context", "hidden", "group"])
def test_it_does_not_help_to_raise_another_exception(how):
    def handler():
        try:
            inside("raftlog.core.node")(throw, KeyError())
        except KeyError as error:
            if how == "cause":
                raise ValueError from error
            if how == "hidden":
                raise ValueError from None
            if how == "context":
                throw(ValueError())
            caught = error
        raise ExceptionGroup("tasks", [caught])

    assert not Process().survives(handler)


def test_a_refusal_is_an_answer_unless_it_interrupts_the_engine():
    propose = inside("raftlog.engine.group"), inside("raftlog.core.node")
    assert Process().survives(*propose, NotLeader("no"))
    assert not Process().survives(inside("raftlog.engine.engine"), *propose, NotLeader("no"))


def test_a_bug_while_a_deliberate_error_is_handled_is_contained():
    def handler():
        try:
            inside("raftlog.disk.segments")(throw, WouldBlock(print))
        except WouldBlock:
            throw(KeyError())

    assert Process().survives(handler)


@pytest.mark.parametrize(
    ("module", "function", "survives"),
    [
        ("app.state", "apply", False),
        ("app.state.new", "apply", False),
        ("app.state", "get", True),
        ("app.state.new", "get", False),
        ("app.statement", "apply", True),
    ],
)
def test_an_application_protects_its_state_but_for_what_only_reads(module, function, survives):
    process = Process()
    process.boundary.protect("app.state")
    only_reads(inside("app.state", "get"))
    assert process.survives(inside(module, function), throw, KeyError()) == survives


@pytest.mark.parametrize(
    ("calls", "discards_state", "survives"),
    [
        (["app.view:apply"], True, True),
        (["app.view:apply"], False, False),
        (["app.view:apply", "app.log:append"], True, False),
        (["app.view:get", "app.view:helper"], False, True),
        (["app.view:apply", "app.view:get"], False, False),
        (["app.view:get", "app.log:append"], False, False),
    ],
)
def test_discardable_state_is_protected_unless_it_is_discarded(calls, discards_state, survives):
    process = Process()
    process.boundary.protect("app")
    process.boundary.discardable("app.view")
    only_reads(inside("app.view", "get"))
    first, *others = [inside(*each.split(":")) for each in calls]
    with pytest.raises(KeyError) as raised:
        first(*others, throw, KeyError())
    assert process.boundary.is_fatal(raised.value, discards_state=discards_state) != survives


def test_on_virtual_time_every_exception_is_fatal_unless_it_is_expected():
    ended = []
    strict = GuardedReactor(VirtualReactor(1).process("a"), ended.append).boundary
    with watching() as seen, watching(expected="duty") as expected:
        assert strict.contain("duty retention", KeyError())
        assert not strict.contain("request Produce", KeyError())
    assert len(seen) == len(expected) == len(ended) == 1


def test_an_expected_exception_keeps_no_view_of_a_request_alive():
    received = bytearray(b"request")

    def serve():
        request = memoryview(received)
        try:
            raise ValueError(len(request))
        except ValueError:
            throw(KeyError())

    with watching(expected="request") as seen, quiet_logs():
        Process().boundary.run("request", serve)
    received.clear()  # This raises BufferError while a view exists.
    assert [type(each.error.__context__) for each in seen] == [ValueError]


def test_a_failed_turn_is_tried_again_after_a_pause_and_never_twice():
    clock, turns = VirtualReactor(1), []

    def work():
        turns.append(clock.now_us())
        if len(turns) == 2:
            task.after(7)
        if len(turns) < 3:
            raise KeyError

    task = PeriodicTask(clock.process("a"), "retention", work)
    with watching(expected="duty retention"):
        assert not task.run()
        clock.run_until(10 * boundary.PAUSE_US)
    assert turns == [0, boundary.PAUSE_US, boundary.PAUSE_US + 7]
