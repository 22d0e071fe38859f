"""Learners are filled at a limited rate; voters, heartbeats and commits never wait for it."""

import pytest

from raftlog.core import UNLIMITED, ReplicationThrottle
from raftlog.core.throttle import SAVED_US
from raftlog.types import Configuration

from .harness import TIMING, World
from .values import rid

SIZE, COUNT, RATE = 1_000, 200, 10_000
TIMES = TIMING._replace(max_append_bytes=SIZE)


def test_the_rate_holds_over_any_time() -> None:
    limit, sent, start = ReplicationThrottle(RATE), 0, 5 * SAVED_US
    for now in range(start, start + 20 * SAVED_US, 1_000):
        while limit.allows(now, "a"):
            limit.take(now, SIZE, "a")
            sent += SIZE
        saved = RATE * SAVED_US // 1_000_000
        assert sent <= RATE * (now - start) // 1_000_000 + saved + SIZE
    assert sent == limit.total_bytes >= RATE * 20


@pytest.mark.parametrize("size", [500, SIZE, 50 * SIZE])
def test_all_get_their_turn(size: int) -> None:
    """Each asks once per heartbeat, always in the same order. A message of SIZE is paid for exactly
    when the first one asks again."""
    limit, sent, beat = ReplicationThrottle(RATE), dict.fromkeys("abc", 0), SIZE * 1_000_000 // RATE
    end = 1_000 * size * 1_000_000 // RATE
    for start in range(SAVED_US, end, beat):
        for phase, who in enumerate(sent):
            now = start + phase * beat // 4
            while limit.allows(now, who):
                limit.take(now, size, who)
                sent[who] += 1
    assert max(sent.values()) <= 1.1 * min(sent.values())
    assert sum(sent.values()) >= 900


def test_one_that_does_not_come_back_holds_up_nobody() -> None:
    limit = ReplicationThrottle(RATE)
    limit.take(0, RATE, "a")
    assert not limit.allows(0, "gone")
    assert not limit.allows(SAVED_US, "a"), "the other one is first"
    assert limit.allows(2 * SAVED_US, "a")


def test_a_message_larger_than_the_rate_passes_and_is_made_up_for() -> None:
    limit = ReplicationThrottle(RATE)
    limit.take(SAVED_US, 5 * RATE, "a")
    assert not limit.allows(4 * SAVED_US, "a")
    assert limit.allows(5 * SAVED_US, "a")


def test_a_new_rate_applies_at_once() -> None:
    limit = ReplicationThrottle(1)
    limit.take(0, SIZE, "a")
    assert not limit.allows(SAVED_US, "a")
    limit.limit(UNLIMITED)
    assert limit.allows(SAVED_US, "a")


def learner_behind(outbound: int, inbound: int) -> World:
    """A leads B and C. D, a learner, lacks COUNT entries of SIZE bytes."""
    world = World(TIMES)
    members = Configuration((rid("A"), rid("B"), rid("C")), (), (rid("D"),))
    for name in "ABCD":
        world.add(name, members)
        world[name].limit_learners(ReplicationThrottle(outbound), ReplicationThrottle(inbound))
    world.elect("A")
    world.isolate("D")
    for _ in range(COUNT):
        world.propose("A", bytes(SIZE))
    world.settle()
    return world


@pytest.mark.parametrize(("outbound", "inbound"), [(RATE, UNLIMITED), (UNLIMITED, RATE)])
def test_a_learner_is_filled_at_the_rate(outbound: int, inbound: int) -> None:
    world = learner_behind(outbound, inbound)
    world.heal()
    start = world.now
    window = SIZE * (1 + TIMES.max_inflight_messages) + RATE * SAVED_US // 1_000_000
    while world["D"].last_index < world["A"].last_index:
        world.advance(TIMES.heartbeat_us)
        allowed = RATE * (world.now - start) // 1_000_000 + window
        assert SIZE * len(world.payloads("D")) <= allowed
        assert world.now < start + 30_000_000
    expected_us = (SIZE * COUNT - window) * 1_000_000 // RATE
    assert expected_us <= world.now - start <= expected_us + 3 * SAVED_US


@pytest.mark.parametrize(("outbound", "inbound"), [(1, UNLIMITED), (UNLIMITED, 1)])
def test_writes_and_voters_do_not_wait(outbound: int, inbound: int) -> None:
    world = learner_behind(outbound, inbound)
    world.heal()
    world.advance(TIMES.heartbeat_us)
    for _ in range(20):
        written = world.propose("A", bytes(SIZE))
        world.settle()
        assert world["A"].commit == written.index
        assert world["B"].last_index == world["C"].last_index == written.index
    assert world["D"].last_index < COUNT // 2
    world.advance(10 * TIMES.election_max_us)
    assert world["A"].hears(rid("D"))


def test_voters_take_no_turns_of_learners() -> None:
    """Learners and voters of a node share its limit."""
    world, shared = learner_behind(UNLIMITED, UNLIMITED), ReplicationThrottle(RATE)
    world["B"].limit_learners(ReplicationThrottle(), shared)
    free_us = world.now + SAVED_US // 2
    shared.take(SAVED_US, RATE * free_us // 1_000_000, "a learner")
    world.propose("A", bytes(SIZE))
    world.settle()
    assert shared.allows(free_us, "another learner")


@pytest.mark.parametrize(("outbound", "inbound"), [(8, UNLIMITED), (UNLIMITED, 8)])
def test_snapshots_are_limited_too(outbound: int, inbound: int) -> None:
    """A snapshot of 80 bytes, in chunks of 4."""
    world = learner_behind(UNLIMITED, UNLIMITED)
    for name in "AD":
        world[name].limit_learners(ReplicationThrottle(outbound), ReplicationThrottle(inbound))
    state = bytes(range(80))
    world.compact("A", world["A"].commit, state)
    world.heal()
    start = world.now
    while world.hosts["D"].state != state:
        world.feed_snapshots("A")
        world.advance(TIMES.heartbeat_us)
        assert world.now < start + 40_000_000
    assert 8_000_000 <= world.now - start <= 14_000_000
