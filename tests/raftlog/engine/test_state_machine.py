"""What a replicated state machine is told, and what its service can wait for."""

from functools import partial

import cbor2

from raftlog.core.reads import MAX_WAITING_READS
from raftlog.engine import Outcome
from raftlog.ready import SoftState
from raftlog.testing import VirtualNode, VirtualService
from raftlog.types import LogPosition

GROUP = 1


class Positions:
    """Remembers where its commands are in the log."""

    def __init__(self) -> None:
        self.seen: list[LogPosition] = []

    def apply(self, command: bytes, position: LogPosition) -> None:
        self.seen.append(position)

    def snapshot(self) -> bytes:
        return cbor2.dumps(self.seen)

    def restore(self, snapshot: bytes) -> None:
        self.seen = [LogPosition(*position) for position in cbor2.loads(snapshot)]


def service() -> VirtualService:
    return VirtualService(1, lambda: {GROUP: Positions()}, snapshot_entries=1000)


def seen(node: VirtualNode) -> list[LogPosition]:
    machine = node.machine(GROUP)
    assert isinstance(machine, Positions)
    return machine.seen


def write(run: VirtualService, leader: VirtualNode, count: int = 1) -> None:
    """So many commands in one pass, until they are acknowledged."""
    asked = [leader.propose(GROUP, b"command") for _ in range(count)]
    run.run_until(lambda: all(each.outcome is Outcome.DONE for each in asked))


def test_a_command_comes_with_its_position_in_the_log_on_every_node() -> None:
    run = service()
    write(run, run.wait_leader(GROUP), 2)
    first = run.wait_leader(GROUP)
    first.crash()
    second = run.wait_leader(GROUP)
    write(run, second)
    first.start()
    run.run_until(lambda: all(len(seen(node)) == 3 for node in run.nodes.values()))
    assert len({tuple(seen(node)) for node in run.nodes.values()}) == 1
    one, two, three = seen(second)
    assert (two.index, two.term, two.offset) == (one.index + 1, one.term, 2)
    assert three.index > two.index + 1, "the new leader's own entry is no command"
    assert three.term > two.term
    assert three.offset == 3


def test_a_batch_is_told_once_and_whoever_waits_for_an_index_hears_when_it_is_applied() -> None:
    run = service()
    leader = run.wait_leader(GROUP)
    replica = leader.replicas[GROUP]
    heard: list[str] = []
    replica.on_applied = lambda: heard.append(f"applied {len(seen(leader))}")
    before = replica.applied
    for ahead in (5, 1, 6, 2, 9):
        forget = replica.when_applied(before + ahead, partial(heard.append, f"waited for {ahead}"))
        if ahead in (2, 9):
            forget()
    write(run, leader, 5)
    assert heard == ["applied 5", "waited for 1", "waited for 5"]
    replica.when_applied(before, partial(heard.append, "at once"))
    assert heard[3:] == ["at once"]
    assert len(replica._waiting) == 1


def test_reads_of_one_pass_are_confirmed_together_however_many_they_are() -> None:
    run = service()
    leader = run.wait_leader(GROUP)
    asked = [leader.read(GROUP) for _ in range(2 * MAX_WAITING_READS)]
    run.run_until(lambda: asked[-1].outcome is not None)
    assert {each.outcome for each in asked} == {Outcome.DONE}


def test_whoever_watches_the_leadership_hears_of_every_change() -> None:
    run = service()
    leader = run.wait_leader(GROUP)
    other = next(node for node in run.nodes.values() if node is not leader)
    states: list[SoftState] = []
    other.replicas[GROUP].watch_leadership(states.append)
    leader.crash()
    run.run_until(lambda: other.replicas[GROUP].state.confirmed)
    assert states[-1] == other.replicas[GROUP].state
    assert states[-1].leader != leader.id
