"""Who campaigns when, and how often it asks."""

import pytest

from raftlog.messages import VoteReply, VoteRequest
from raftlog.types import Role
from tests.raftlog.core.sleeping import HOUR, asleep

from .harness import MS, TIMING, voters


def test_a_lost_leader_is_replaced_at_once_by_the_first_in_line() -> None:
    world = asleep()
    world.now += HOUR
    world.crash("A")
    world["C"].leader_lost(world.now, first=False)
    world["B"].leader_lost(world.now, first=True)
    assert world["B"].deadline == world.now
    patience = world["C"].deadline
    assert patience is not None
    assert patience >= world.now + TIMING.election_min_us
    world.tick("B")
    world.settle()
    assert world["B"].role is Role.LEADER


def test_the_only_voter_waits_for_nobody() -> None:
    world = voters(names="A")
    assert world["A"].deadline == world.now
    world.tick("A")
    assert world["A"].role is Role.LEADER
    world.crash("A")
    world.restart("A")
    world.tick("A")
    assert world["A"].role is Role.LEADER


def test_the_only_voter_keeps_what_it_pledged_before_its_restart() -> None:
    """The leader that removed itself may still serve reads on that lease."""
    world = voters(TIMING._replace(lease_reads=True), names="A")
    assert world["A"].deadline == world.now + TIMING.election_min_us


def test_a_leader_that_others_hear_is_not_replaced_by_one_who_lost_it() -> None:
    world = asleep()
    world.now += HOUR
    world["B"].leader_lost(world.now, first=True)
    world.tick("B")
    world.settle()
    assert world["A"].role is Role.LEADER
    assert world["A"].term == 1


def test_a_candidate_waits_ever_longer_before_it_asks_again() -> None:
    world = voters()
    world.crash("B")
    world.crash("C")
    node = world["A"]
    begin = world.now
    node.campaign(begin)
    asked = []
    for _ in range(3):
        if any(isinstance(message, VoteRequest) for _, message in node.ready().messages):
            asked.append((world.now - begin) // MS)
        assert node.deadline is not None
        world.now = node.deadline
        node.tick(world.now)
    assert asked == [0, 50, 150]


@pytest.mark.parametrize(("pre_vote_ms", "repeat_ms"), [(1, 50), (40, 160), (60, 50)])
def test_after_a_slow_pre_vote_a_candidate_waits_longer_for_votes(pre_vote_ms, repeat_ms) -> None:
    world = voters()
    node = world["A"]
    node.campaign(world.now)
    won_us = world.now + pre_vote_ms * MS
    node.tick(won_us)  # repeats the request after 50 ms
    node.receive(won_us, world["B"].me, VoteReply(1, True, True))
    assert node.role is Role.CANDIDATE
    assert node.deadline == won_us + repeat_ms * MS
