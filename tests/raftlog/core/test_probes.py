"""A probe whose answer is overdue is asked for, and only sent again if it was lost."""

import pytest

from raftlog.core import ProgressState
from raftlog.engine.network.frames import is_bulk
from raftlog.messages import AppendReply, AppendRequest, Message, SnapshotReply, VoteReply

from .harness import TIMING, World, follower, voters
from .values import rid

LARGE = bytes(5000)


def probing() -> World:
    """B has lost an append of A, whose probe is on its way."""
    world = voters()
    world.elect("A")
    world.propose("A", LARGE)
    world.drop("A", "B")
    world.propose("A", LARGE)
    world.deliver("A", "B")
    world.deliver("B", "A")
    assert world["A"].progress[rid("B")].state is ProgressState.PROBE
    return world


def beat_with_slow_bulk(world: World, beats: int) -> list[Message]:
    """Only the control connection from A to B delivers. Returns what waits on the other."""
    waiting: list[Message] = []
    for _ in range(beats):
        world.advance(TIMING.heartbeat_us, "A", quiet=True)
        world.settle("A", "C")
        while queue := world.queue("A", "B"):
            world.drop("A", "B")
            for message in queue:
                if is_bulk(message):
                    waiting.append(message)
                else:
                    world.inject("A", "B", message)
            world.deliver("B", "A")
    return waiting


def copies(messages: list[Message]) -> int:
    return sum(len(each.entries) for each in messages if isinstance(each, AppendRequest))


def test_appends_on_a_slow_connection_are_sent_once() -> None:
    world = voters()
    world.elect("A")
    world.propose("A", LARGE)
    assert copies(beat_with_slow_bulk(world, 5)) == 1
    assert world["A"].progress[rid("B")].state is ProgressState.REPLICATE


def test_a_probe_on_a_slow_connection_is_sent_once() -> None:
    world = probing()
    waiting = beat_with_slow_bulk(world, 5)
    assert copies(waiting) == 2 and len(waiting) > 1
    for message in waiting:
        world.inject("A", "B", message)
    world.deliver("B", "A")
    assert copies(world.queue("A", "B")) == 0
    assert world["A"].progress[rid("B")].match == world["A"].last_index


def test_a_lost_probe_is_sent_again() -> None:
    world = probing()
    world.drop("A", "B")
    world.advance(2 * TIMING.heartbeat_us)
    assert world.payloads("B") == world.payloads("A")
    assert world["A"].progress[rid("B")].state is ProgressState.REPLICATE


def test_a_lost_acknowledgement_of_a_probe_is_repeated() -> None:
    world = probing()
    world.deliver("A", "B")
    world.drop("B", "A")
    world.advance(2 * TIMING.heartbeat_us)
    assert world["A"].progress[rid("B")].match == world["A"].last_index


def test_follower_is_not_caught_up_by_the_outdated_commit_index_of_a_new_leader() -> None:
    world = voters()
    world.elect("A")
    world.isolate("C")
    world.propose("A", LARGE)
    world.settle()
    for name in "AB":
        world.crash(name)
        world.restart(name)
    world.elect("A", "B")
    assert world["A"].progress[rid("C")].caught_up_us == -1


@pytest.mark.parametrize("ack", [AppendReply(2, True, 1, 0, 0), SnapshotReply(2, 1, 0, True)])
def test_nor_by_its_acks_of_entries_before_the_end_of_earlier_terms(ack) -> None:
    world = follower([1, 1, 1])
    world["A"].campaign(world.now)
    for is_pre_vote in (True, False):
        world.inject("B", "A", VoteReply(2, True, is_pre_vote))
    for _ in range(3):
        world.inject("C", "A", ack)
    progress = world["A"].progress[rid("C")]
    assert (world["A"].commit, progress.match, progress.caught_up_us) == (0, 1, -1)
