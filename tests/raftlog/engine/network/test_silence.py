"""A peer that says nothing any more: its connection is closed, by whoever can tell."""

from raftlog.engine.network.links import STOPPED_FACTOR
from raftlog.engine.reachability import SILENCE_ELECTIONS
from tests.raftlog.engine.rig import TIMING, Rig

LIMIT_S = SILENCE_ELECTIONS * TIMING.election_max_us / 1e6


def test_a_silent_peer_is_disconnected_and_not_before_the_limit() -> None:
    rig = Rig(1)
    rig.run(1)
    rig.cut = {(1, 2)}
    rig.run(LIMIT_S * 0.9)
    assert rig.disconnected == []
    rig.run(LIMIT_S * 0.3)
    assert set(rig.disconnected) == {(2, 1)}, "two hears nothing of one, and one hears two"


def paused(rig: Rig, limits: int) -> None:
    """Stop node 1 for so many times the limit, and wait until it is back."""
    rig.run(1)
    process = rig.nodes[0].process
    assert process is not None
    process.pause(rig.reactor.now_us() + int(LIMIT_S * limits * 1e6))
    rig.run(LIMIT_S * (limits + 1))


def test_a_process_that_stands_still_keeps_its_connections_while_its_machine_answers() -> None:
    rig = Rig(3)
    paused(rig, STOPPED_FACTOR - 1)
    assert rig.disconnected == []


def test_a_process_that_stands_still_is_not_heard_until_it_goes_on() -> None:
    rig = Rig(4)
    rig.run(1)
    (stopped, reach) = rig.nodes[0], rig.nodes[1].engine.reachability
    assert stopped.process is not None
    stopped.process.pause(rig.reactor.now_us() + int(LIMIT_S * 2e6))
    rig.run(LIMIT_S * 0.9)
    version = reach.version
    assert reach.hears(stopped.id)
    rig.run(LIMIT_S * 0.3)
    assert not reach.hears(stopped.id)
    assert reach.is_up(stopped.id)
    assert reach.version != version
    rig.run(LIMIT_S)
    assert reach.hears(stopped.id)


def test_a_process_that_stood_still_blames_nobody() -> None:
    rig = Rig(2)
    paused(rig, STOPPED_FACTOR + 1)
    assert {asked for asked, _ in rig.disconnected} == {2, 3}, (
        "the one that was paused asks for none"
    )
