"""Whatever fails inside an engine ends it, and with it the process: none stands still."""

import errno
from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest

from raftlog.engine import MachineReplica, Outcome
from raftlog.engine.callbacks import GuardedReactor
from raftlog.errors import DiskFailed, Interrupted, NotLeader
from raftlog.types import EntryKind
from tests.kits.raftlog.signals import raise_in_handler
from tests.raftlog.engine.rig import Node, Rig

ERRORS = [OSError(errno.ENOSPC, "No space left on device"), RuntimeError("nobody foresaw this")]

Raise = Callable[..., Any]
Break = Callable[[Rig, Node, Raise], None]


def patched(target: Callable[[Node], object], name: str) -> Break:
    """From now on a method raises, and a proposal has everything run that follows one."""

    def put_in(rig: Rig, node: Node, fault: Raise) -> None:
        setattr(target(node), name, fault)
        node.group(1).propose(EntryKind.DATA, 1, b"x")

    return put_in


def application(name: str) -> Break:
    return patched(lambda node: node.apps[1], name)


def log(name: str) -> Break:
    return patched(lambda node: node.group(1).log, name)


def on_done(rig: Rig, node: Node, fault: Raise) -> None:
    node.group(1).propose(EntryKind.DATA, 1, b"x", fault)


def on_read(rig: Rig, node: Node, fault: Raise) -> None:
    node.group(1).read(fault)


def after_durable(rig: Rig, node: Node, fault: Raise) -> None:
    node.engine.after_durable(fault)


def abandoned(rig: Rig, node: Node, fault: Raise) -> None:
    """Runs by `call_soon`."""
    node.group(1).read(fault)
    node.group(1).take_offline("test")


def lost_leadership(rig: Rig, node: Node, fault: Raise) -> None:
    """A proposal's fate is unknown: told when the leader steps down, in a timer's pass."""
    for other in rig.nodes:
        rig.cut |= {(node.id.node, other.id.node), (other.id.node, node.id.node)}
    node.group(1).propose(EntryKind.DATA, 1, b"x", fault)


def checkpoint(rig: Rig, node: Node, fault: Raise) -> None:
    """Runs when a job of the background thread is done."""
    node.engine.wal.stage_checkpoint = fault  # type: ignore[method-assign]
    node.engine.checkpoint(node.group(1))


class FaultyCore:
    """A core of which one method raises."""

    def __init__(self, core: object, name: str, fault: Raise) -> None:
        self._core = core
        setattr(self, name, fault)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._core, name)


def faulty_core(node: Node, name: str, fault: Raise) -> None:
    group = node.group(1)
    group.node = FaultyCore(group.node, name, fault)  # type: ignore[assignment]


def timer(rig: Rig, node: Node, fault: Raise) -> None:
    faulty_core(node, "tick", fault)
    for other in rig.nodes:
        rig.cut.add((other.id.node, node.id.node))


def peers_message(rig: Rig, node: Node, fault: Raise) -> None:
    faulty_core(node, "receive", fault)
    node.group(1).propose(EntryKind.DATA, 1, b"x")


def peers_heartbeat(rig: Rig, node: Node, fault: Raise) -> None:
    node.engine.links.receive = fault  # type: ignore[method-assign]


def application_frame(rig: Rig, node: Node, fault: Raise) -> None:
    node.engine.on_app_frame = fault
    next(other for other in rig.nodes if other is not node).engine.send_app_frame(
        node.id.node, [b"x"]
    )


def peer_gone(rig: Rig, node: Node, fault: Raise) -> None:
    node.engine.links.disconnected = fault  # type: ignore[method-assign]
    next(other for other in rig.nodes if other is not node).crash()


PLACES: dict[str, Break] = {
    "committed": application("committed"),
    "appended": application("appended"),
    "log append": log("append"),
    "on_done": on_done,
    "on_read": on_read,
    "after_durable": after_durable,
    "abandoned": abandoned,
    "lost leadership": lost_leadership,
    "checkpoint": checkpoint,
    "timer": timer,
    "peer's message": peers_message,
    "peer's heartbeat": peers_heartbeat,
    "application's frame": application_frame,
    "peer gone": peer_gone,
}


@pytest.mark.parametrize("error", ERRORS, ids=["full disk", "bug"])
@pytest.mark.parametrize("place", PLACES)
def test_what_raises_in_an_engine_ends_its_process(place: str, error: Exception) -> None:
    rig = Rig(1)
    node = rig.wait_leader()
    node.expected.append(error)

    def fault(*args: object, **values: object) -> Any:
        raise error

    PLACES[place](rig, node, fault)
    rig.run(3.0)
    (failure,) = node.failures
    if isinstance(error, OSError):
        assert isinstance(failure, DiskFailed)
        assert "No space left" in str(failure)
    else:
        assert failure is error
    said = node.engine.statistics().frames_out
    rig.run(1.0)
    assert node.engine.statistics().frames_out == said, "it is not heard of any more"


def writes_after_an_exit(place):
    """Return how many group commits a leader writes after SystemExit, up to its clean close."""
    rig = Rig(1)
    node = rig.wait_leader()
    rounds = []

    def exit_once(*args, **values):
        if not rounds:
            rounds.append(node.engine.wal.last_round)
            raise SystemExit

    PLACES[place](rig, node, exit_once)
    with pytest.raises(SystemExit):
        rig.run(3.0)
    node.engine.after_durable(lambda: None)
    node.engine.wal.stage_empty_round()
    rig.run(1.0)
    node.engine.close()
    return node.engine.wal.last_round - rounds[0]


@pytest.mark.parametrize("place", [place for place in PLACES if place != "peer gone"])
def test_nothing_is_written_after_an_exit(place):
    assert writes_after_an_exit(place) == 0


def test_a_guard_that_lets_exits_pass_is_caught(monkeypatch):
    monkeypatch.setattr(GuardedReactor, "guard", lambda self, callback, *args: callback(*args))
    assert writes_after_an_exit("on_done") > 0


def test_a_signal_s_timeout_is_no_failure_of_the_disk():
    rig = Rig(1)
    node = rig.wait_leader()
    error = TimeoutError()
    node.expected.append(error)
    on_done(rig, node, lambda outcome: raise_in_handler(error))
    rig.run(1.0)
    assert node.failures == [error]


@pytest.mark.parametrize("is_report_interrupted", [False, True])
def test_an_interrupted_proposal_stops_the_engine(is_report_interrupted):
    rig = Rig(1)
    node = rig.wait_leader()
    rig.run(1.0)
    group = node.group(1)
    propose = group.node.propose

    def interrupted(*args):
        propose(*args)
        raise_in_handler(TimeoutError())

    faulty_core(node, "propose", interrupted)
    if is_report_interrupted:
        node.engine.changes.report = lambda cause: raise_in_handler(TimeoutError())
    last_round = node.engine.wal.last_round
    # The rig raises unexpected failures again.
    with pytest.raises((TimeoutError, Interrupted)):
        group.propose(EntryKind.DATA, 1, b"x")
    vars(node.engine.changes).pop("report", None)
    group.mark_dirty()
    with suppress(Interrupted):
        rig.run(1.0)
    node.engine.close()
    assert [type(failure) for failure in node.failures] == [Interrupted]
    assert node.engine.wal.last_round == last_round


def test_the_outcome_of_an_interrupted_command_is_unknown():
    callbacks, answers = [], []

    def propose(kind, span, command, on_done):
        callbacks.append(on_done)
        raise_in_handler(TimeoutError())

    machine = SimpleNamespace(apply=lambda command, position: None, snapshot=bytes, restore=len)
    replica = MachineReplica(machine)
    replica._group = SimpleNamespace(propose=propose)
    with pytest.raises(TimeoutError):
        replica.propose(b"x", lambda *answer: answers.append(answer))
    callbacks[0](Outcome.UNKNOWN)
    assert answers == [(Outcome.UNKNOWN, None)]


def test_a_refused_proposal_stops_nothing():
    rig = Rig(1)
    leader = rig.wait_leader()
    follower = next(node for node in rig.nodes if node is not leader)
    with pytest.raises(NotLeader):
        follower.group(1).propose(EntryKind.DATA, 1, b"x")
    turns = follower.engine.turns
    rig.run(1.0)
    assert follower.engine.turns > turns


def test_the_others_go_on() -> None:
    rig = Rig(2)
    node = rig.wait_leader()
    application("committed")(rig, node, _full)
    rig.run(2.0)
    assert len(node.failures) == 1
    assert rig.wait_leader() is not node


def _full(*args: object) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


def test_an_idle_engine_turns_with_every_heartbeat_and_a_broken_one_does_not() -> None:
    rig = Rig(3, nodes=1)
    node = rig.wait_leader()
    rig.run(2.0)
    before = node.engine.turns
    rig.run(1.0)
    assert node.engine.turns - before >= 19
    node.engine.stop()
    rig.run(0.2)
    before = node.engine.turns
    rig.run(1.0)
    assert node.engine.turns == before
