"""A read that would wait for the disk pauses only the work that needs it."""

from raftlog.messages import AppendReply, AppendRequest, Heartbeat, HeartbeatReply
from raftlog.types import Role
from tests.raftlog.core.cold_logs import Cold

from .harness import MS, World, follower, said, voters
from .values import chain, rid


def with_c_behind() -> tuple[World, Cold]:
    world = voters()
    world.elect("A")
    world.isolate("C")
    for payload in (b"1", b"2"):
        world.propose("A", payload)
        world.settle()
    cold = Cold(world, "A", "read")
    world.heal()
    world.advance(200 * MS)
    return world, cold


def test_a_leader_goes_on_while_it_reads_for_one_follower() -> None:
    world, cold = with_c_behind()
    world.propose("A", b"3")
    world.advance(2000 * MS)
    assert world["A"].role is Role.LEADER and world["C"].leader == rid("A")
    assert world.payloads("B") == [b"1", b"2", b"3"] and world.payloads("C") == []
    assert cold.paused == [rid("C")], "one read, however often the follower answers"
    cold.resume(has_read=False)
    assert cold.paused == [rid("C")]
    cold.resume()
    world.advance(100 * MS)
    assert world.payloads("C") == [b"1", b"2", b"3"]


def test_entries_that_were_compacted_during_the_read_become_a_snapshot() -> None:
    world, cold = with_c_behind()
    world.compact("A", world["A"].commit)
    cold.resume()
    assert [wanted.follower for wanted in world.hosts["A"].wanted] == [rid("C")]


def test_a_read_may_end_after_the_leadership() -> None:
    world, cold = with_c_behind()
    world["A"].transfer(rid("B"))
    world.advance(100 * MS)
    assert world["B"].role is Role.LEADER
    cold.resume()
    assert not world.queue("A", "C")


def test_a_follower_answers_heartbeats_while_it_looks_for_the_commits_offset() -> None:
    world = follower([1, 1, 1, 1])
    cold = Cold(world, "A", "end_offset")
    for commit in (2, 3):
        world.inject("B", "A", Heartbeat(1, commit, 0))
        assert said(world, "B") == [HeartbeatReply(1, 0, 0)]
    assert cold.paused == [None]
    cold.resume()
    assert (world["A"].commit, world["A"].commit_offset) == (3, 2)


def conflict() -> tuple[World, Cold]:
    world = follower([1, 1, 1, 1], term=2)
    cold = Cold(world, "A", "prepare_truncate")
    world.inject("B", "A", AppendRequest(2, 2, 1, 0, tuple(chain([1, 1, 2])[2:])))
    assert world.terms("A") == [1, 1, 1, 1] and not said(world, "B")
    return world, cold


def test_a_truncation_waits_for_its_reads() -> None:
    world, cold = conflict()
    cold.resume()
    assert world.terms("A") == [1, 1, 2]
    assert said(world, "B") == [AppendReply(2, True, 3)]


def test_a_paused_truncation_ends_with_its_leaders_term() -> None:
    world, cold = conflict()
    world.inject("C", "A", AppendRequest(3, 4, 1, 0, ()))
    cold.resume()
    assert world.terms("A") == [1, 1, 1, 1]
