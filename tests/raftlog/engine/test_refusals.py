"""The engine refuses what it cannot do, changes nothing by that, and goes on."""

import pytest
from structlog.testing import capture_logs

from raftlog.engine import Outcome
from raftlog.engine.reconfiguration import Reconfiguration
from raftlog.errors import ChangeRefused, GroupOffline, Misconfigured, NotLeader
from raftlog.types import EntryKind, ReplicaId
from tests.raftlog.engine.kit import Writer
from tests.raftlog.engine.rig import Rig

STRANGER = ReplicaId(9, bytes(16))


def still_writes(rig: Rig, group: int = 1) -> None:
    writer = Writer(rig, group)
    writer.write(3)
    writer.wait()
    assert [node.failures for node in rig.nodes] == [[], [], []]


def test_only_a_leader_transfers_and_only_to_a_voter() -> None:
    rig = Rig(1)
    leader = rig.wait_leader()
    group = leader.group(1)
    voter, learner = [node for node in rig.nodes if node is not leader]
    assert group.try_change((leader.id, voter.id), (learner.id,)) is None
    rig.run(0.5)
    for target in (learner.id, STRANGER):
        assert isinstance(group.try_transfer(target), Misconfigured)
        with pytest.raises(Misconfigured, match="does not vote"):
            group.transfer(target)
    assert isinstance(voter.group(1).try_transfer(leader.id), NotLeader)
    assert not group.node.transferring
    still_writes(rig)
    assert group.try_transfer(voter.id) is None
    rig.run(0.5)
    assert rig.leader() is voter


def test_changes_that_are_not_possible() -> None:
    rig = Rig(2)
    leader = rig.wait_leader()
    group, follower = leader.group(1), next(node for node in rig.nodes if node is not leader)
    before = group.node.configuration
    duplicate = ReplicaId(leader.id.node, bytes(16))
    assert isinstance(group.try_change(()), Misconfigured)
    assert isinstance(group.try_change(before.voters), Misconfigured)
    assert isinstance(group.try_change(before.voters, (duplicate,)), Misconfigured)
    assert isinstance(group.try_change((*before.voters, STRANGER)), ChangeRefused)
    assert isinstance(follower.group(1).try_change((leader.id,)), NotLeader)
    assert group.node.configuration == before
    still_writes(rig)


def test_members_that_cannot_be_had_are_logged_once() -> None:
    rig = Rig(3)
    leader = rig.wait_leader()
    group = leader.group(1)
    steps = Reconfiguration(leader.engine.reactor, lambda: group)
    with capture_logs() as lines:
        steps.want(group.node.configuration.voters, [STRANGER, ReplicaId(9, b"x" * 16)])
        rig.run(3)
    assert ["one replica of a group" in line["reason"] for line in lines] == [True]
    still_writes(rig)


@pytest.mark.parametrize("is_removed", [True, False])
def test_a_group_that_is_gone_takes_no_request(is_removed: bool) -> None:
    rig = Rig(4, groups=2)
    leader = rig.wait_leader()
    group = leader.group(1)
    other = next(node.id for node in rig.nodes if node is not leader)
    if is_removed:
        leader.engine.remove_group(1)
    else:
        group.take_offline("test")
    last, error = group.node.last_index, NotLeader if is_removed else GroupOffline
    with pytest.raises(error):
        group.propose(EntryKind.DATA, 1, b"x")
    assert isinstance(group.try_change((leader.id, other)), error)
    assert isinstance(group.try_transfer(other), NotLeader)
    assert group.node.last_index == last and not group.node.transferring
    rig.wait_leader(2)
    still_writes(rig, 2)


def test_a_read_of_a_removed_group_is_answered() -> None:
    rig = Rig(5)
    leader = rig.wait_leader()
    group, outcomes = leader.group(1), list[Outcome]()
    leader.engine.remove_group(1)
    group.read(outcomes.append)
    assert outcomes == []
    rig.run(0.01)
    assert outcomes == [Outcome.UNKNOWN]
