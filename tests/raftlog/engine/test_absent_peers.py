"""Many groups whose follower has no connection: they hibernate, and miss nothing by that."""

import pytest

from raftlog.core import heartbeats
from raftlog.engine.network import links
from raftlog.types import EntryKind, Role

from .rig import Rig

GROUPS = 9


@pytest.fixture(autouse=True)
def few_are_many(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "MANY_GROUPS", GROUPS)


def without_the_last(nodes: int = 3) -> Rig:
    rig = Rig(1, nodes=nodes, groups=GROUPS)
    rig.run(3.0)
    rig.nodes[-1].crash()
    rig.run(4.0)
    assert all(map(rig.leader, rig.group_ids))
    return rig


def leads(node) -> int:
    return sum(group.node.role is Role.LEADER for group in node.engine.groups.values())


def test_old_and_new_leaders_have_no_timers_also_after_a_write() -> None:
    rig = without_the_last()
    assert [node.engine.statistics().scheduled for node in rig.nodes[:2]] == [0, 0]
    for group in rig.group_ids:
        rig.leader(group).group(group).propose(EntryKind.DATA, 1, b"x")
    rig.run(2.0)
    assert [node.engine.statistics().scheduled for node in rig.nodes[:2]] == [0, 0]
    assert all(app.payloads == [b"x"] for node in rig.nodes[:2] for app in node.apps.values())


def test_idle_leaders_neither_keep_a_timer_for_a_lost_follower_nor_wait_for_it() -> None:
    rig = Rig(1, nodes=3, groups=GROUPS)
    rig.run(3.0)
    first, lost = rig.nodes[0], rig.nodes[-1]
    led = [each for each in first.engine.groups.values() if each.node.role is Role.LEADER]
    lost.crash()
    rig.run(0.1)  # less than an election time-out
    assert led
    assert not set(led) & set(first.engine.awake_groups())
    for group in led:
        group.propose(EntryKind.DATA, 1, b"x")
    rig.run(2.0)
    assert all(each.node.slowest_live_match == each.node.last_index for each in led)


def test_the_follower_catches_up_when_it_returns_without_an_election() -> None:
    rig = without_the_last()
    for group in rig.group_ids[::2]:
        rig.leader(group).group(group).propose(EntryKind.DATA, 1, b"x")
    rig.run(2.0)
    back = rig.nodes[-1]
    back.start()
    rig.run(0.25)  # less than its election time-out
    assert all(back.group(each).node.leader == rig.leader(each).id for each in rig.group_ids)
    rig.run(1.0)
    assert [back.apps[each].payloads for each in rig.group_ids[::2]] == [[b"x"]] * 5
    assert [node.engine.statistics().scheduled for node in rig.nodes] == [0, 0, 0]


@pytest.mark.parametrize("how", ["crash", "silence"])
def test_a_hibernating_leader_steps_down_when_its_majority_ends(how: str) -> None:
    rig = without_the_last()
    assert leads(rig.nodes[0])
    if how == "crash":
        rig.nodes[1].crash()
    else:
        rig.cut |= {(1, 2), (2, 1)}
    rig.run(1.5)
    assert not leads(rig.nodes[0])


def leaders_left_in_a_minority() -> int:
    rig = without_the_last(nodes=5)
    rig.nodes[3].crash()
    rig.run(4.0)
    assert leads(rig.nodes[0]) + leads(rig.nodes[1])
    rig.nodes[2].crash()
    rig.run(1.5)
    return leads(rig.nodes[0]) + leads(rig.nodes[1])


def test_a_covered_minority_keeps_no_leader() -> None:
    assert not leaders_left_in_a_minority()


def test_a_mutant_that_rests_without_a_majority_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heartbeats, "_may_rest_without_absent", lambda leader: True)
    assert leaders_left_in_a_minority()
