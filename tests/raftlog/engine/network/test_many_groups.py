"""Many groups stay covered when a peer is late, or has another list."""

import pytest

from raftlog.engine.network import links, peer
from raftlog.types import EntryKind, Role
from tests.raftlog.engine.network.hearing import trusts_the_clock
from tests.raftlog.engine.rig import TIMING, Node, Rig

GROUPS = 12
PATIENCE_US = 1_200_000


@pytest.fixture
def rig(monkeypatch: pytest.MonkeyPatch) -> Rig:
    monkeypatch.setattr(links, "MANY_GROUPS", GROUPS)
    monkeypatch.setattr(links, "PATIENCE_US_EACH", PATIENCE_US // GROUPS)
    rig = Rig(1, groups=GROUPS)
    rig.run(3.0)
    return rig


def woken(rig: Rig, seconds: float) -> set[int]:
    """The groups that have a timer on some node in this time."""
    found = set()
    for _ in range(int(100 * seconds)):
        rig.run(0.01)
        found |= {each.id for node in rig.nodes for each in node.engine._schedule._deadlines.due}
    return found


def led_by(rig: Rig, node: Node) -> list[int]:
    return [each for each in rig.group_ids if rig.leader(each) is node]


def test_a_late_peer_wakes_no_group(rig: Rig) -> None:
    rig.leader().process.pause(rig.reactor.now_us() + TIMING.election_max_us + PATIENCE_US // 2)
    assert not woken(rig, 3.0)


def test_a_peer_that_stands_still_for_longer_loses_its_groups(rig: Rig) -> None:
    former = rig.leader()
    former.process.pause(rig.reactor.now_us() + 60_000_000)
    rig.run((2 * TIMING.election_max_us + PATIENCE_US) / 1e6)
    assert all(map(rig.leader, rig.group_ids)) and not led_by(rig, former)


def test_a_peer_that_is_cut_off_loses_them_without_that_wait(rig: Rig) -> None:
    former = rig.leader()
    rig.cut = {way for n in (1, 2, 3) for way in ((former.id.node, n), (n, former.id.node))}
    rig.run(2 * TIMING.election_max_us / 1e6)
    assert all(map(rig.leader, rig.group_ids)) and not led_by(rig, former)


def lose_from_list(rig: Rig, group: int) -> None:
    """A follower's list loses a group, and does not tell the leader."""
    leader = rig.leader(group)
    follower = next(node for node in rig.nodes if node is not leader)
    assert follower.engine.reachability.peers[leader.id.node].follows.discard(group)


def lists_agree(rig: Rig) -> bool:
    peers = {node.id.node: node.engine.reachability.peers for node in rig.nodes}
    return all(
        each.leads.terms == peers[other][node].follows.terms
        for node, known in peers.items()
        for other, each in known.items()
    )


@pytest.mark.parametrize("is_too_long", [False, True])
def test_a_list_that_differs_is_sent_again(rig: Rig, monkeypatch, is_too_long: bool) -> None:
    led = led_by(rig, rig.leader(1))
    assert len(led) > 1
    monkeypatch.setattr(peer, "ADDITIONS_MAX", len(led) - is_too_long)
    lose_from_list(rig, 1)
    assert woken(rig, 1.0) == (set(led) if is_too_long else set())
    assert lists_agree(rig)
    rig.leader(1).group(1).propose(EntryKind.DATA, 1, b"x")
    rig.run(1.0)
    assert [node.apps[1].payloads for node in rig.nodes] == [[b"x"]] * 3


def trusts_too_early(rig: Rig) -> bool:
    """A leader stands still and is replaced. The node that it reaches follows the other one."""
    former = rig.leader()
    groups = [former.group(each) for each in led_by(rig, former)]
    successor = next(node for node in rig.nodes if node is not former)
    rig.cut = {(former.id.node, successor.id.node), (successor.id.node, former.id.node)}
    former.process.pause(rig.reactor.now_us() + 4_000_000)
    rig.run(3.999)
    assert not led_by(rig, former)
    for _ in range(2000):
        for group in groups:
            if group.node.role is Role.LEADER and trusts_the_clock(former, group.id):
                return True
        rig.run(0.001)
    assert not any(group.node.role is Role.LEADER for group in groups)
    return False


@pytest.mark.parametrize("settling", [peer.SETTLING, 2])
def test_a_replaced_leader_trusts_no_clock_while_its_list_is_sent_again(
    rig: Rig, monkeypatch, settling: int
) -> None:
    """Also without a heartbeat to spare."""
    monkeypatch.setattr(peer, "SETTLING", settling)
    assert not trusts_too_early(rig)


def test_a_mutant_that_trusts_the_first_answer_is_noticed(rig: Rig, monkeypatch) -> None:
    monkeypatch.setattr(peer, "SETTLING", 0)
    assert trusts_too_early(rig)
