"""What a leader shows clients without asking the others first: only while nobody else can lead."""

from raftlog.types import Role
from tests.raftlog.engine.network.hearing import trusts_the_clock
from tests.raftlog.engine.rig import Rig

SENT_S = 0.0001
"""A call to campaign has left, and has not arrived yet."""


def test_a_leader_that_called_on_another_and_is_cut_off_trusts_no_clock() -> None:
    rig = Rig(1, groups=2)
    former = rig.wait_leader()
    rig.run(1)
    assert trusts_the_clock(former)
    others = [node.id.node for node in rig.nodes if node is not former]
    former.group(1).node.transfer(next(node.id for node in rig.nodes if node is not former))
    former.group(1).mark_dirty()
    rig.run(SENT_S)
    rig.cut = {(former.id.node, other) for other in others}
    rig.cut |= {(other, former.id.node) for other in others}
    while rig.leader() is former:
        rig.run(SENT_S)
    assert former.group(1).node.role is Role.LEADER, "as far as it knows"
    assert not trusts_the_clock(former)
    reach, now = former.engine.reachability, former.engine.reactor.now_us()
    for order in (1, 2), (2, 1):
        assert reach.unheard([former.group(each) for each in order], now) == {1}


def test_a_leader_that_stood_still_is_sure_of_nothing_by_an_answer_alone() -> None:
    """The one that it reaches hears its process again, and follows the one that it does not."""
    rig = Rig(1)
    former = rig.wait_leader()
    rig.run(1)
    successor = next(node for node in rig.nodes if node is not former)
    rig.cut = {(former.id.node, successor.id.node), (successor.id.node, former.id.node)}
    process = former.process
    assert process is not None
    process.pause(rig.reactor.now_us() + 2_000_000)
    rig.run(2 - SENT_S)
    assert rig.leader() is successor
    while former.group(1).node.role is Role.LEADER:
        assert not trusts_the_clock(former)
        rig.run(SENT_S)
    rig.cut.clear()
    rig.run(1)
    assert trusts_the_clock(successor)
