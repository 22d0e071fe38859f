"""In a large cluster, a leader's row reaches every broker, and none of them very often."""

from collections import Counter
from functools import partial
from itertools import combinations

from metadata.cluster.image import MetadataImage
from metadata.cluster.leaders import Leader
from metadata.cluster.quorum.leader_notices import RELAYS, LeaderNotices
from metadata.rpc import Rpc
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import ReplicaId

NODES = range(1, 21)
GROUP, TERM = 7, 3


class Rig:
    def __init__(self) -> None:
        self.reactor = VirtualReactor(1)
        self.process = self.reactor.process("brokers")
        self.ids = {node: ReplicaId(node, bytes([node]) * 16) for node in NODES}
        self.rpcs, self.notices, self.received = {}, {}, Counter()
        for node, me in self.ids.items():
            rpc = self.rpcs[node] = Rpc(self.process, me, partial(self._send, me))
            self.notices[node] = LeaderNotices(self.process, rpc, me, MetadataImage)
        for one, other in combinations(NODES, 2):
            self.notices[one].connected(other)
            self.notices[other].connected(one)
        self.settle()
        self.received.clear()

    def _send(self, sender, node, body) -> None:
        self.received[node] += 1
        frame = memoryview(b"".join(body))
        self.process.call_soon(lambda: self.rpcs[node].receive(sender, frame))

    def cut(self, one, others) -> None:
        for other in others:
            self.notices[one].disconnected(other)
            self.notices[other].disconnected(one)

    def settle(self) -> None:
        self.reactor.run_until(lambda: False, limit_us=1_000_000)

    def elect(self, node) -> None:
        self.notices[node].local(GROUP, TERM, True)

    def uninformed(self, leader) -> list[int]:
        self.settle()
        wanted = Leader(TERM, leader)
        return [node for node, each in self.notices.items() if each.table.leader(GROUP) != wanted]


def test_a_row_comes_from_its_leader_and_from_the_relays_only() -> None:
    rig = Rig()
    rig.elect(1)
    assert not rig.uninformed(1)
    assert max(rig.received.values()) == 1 + RELAYS


def test_a_leader_gets_its_own_rows_only_on_a_new_connection() -> None:
    rig = Rig()
    rig.elect(1)
    rig.notices[1].local_out_of_sync(GROUP, TERM, (2,))
    assert not rig.uninformed(1)
    assert not rig.received[1]
    rig.notices[1].table.forget([GROUP])  # as after a restart
    rig.notices[2].connected(1)
    assert not rig.uninformed(1)
    assert rig.notices[1].table.out_of_sync(GROUP) == (2,)


def test_a_leader_with_one_link_becomes_known_to_all() -> None:
    rig = Rig()
    rig.cut(1, set(NODES) - {1, 12})
    rig.elect(1)
    assert not rig.uninformed(1)


def test_a_new_relay_sends_the_rows_that_it_has_held_back() -> None:
    rig = Rig()
    lost = [1, *range(6, 6 + RELAYS)]
    for node in lost:  # broker 5 has not noticed it yet
        rig.notices[node].disconnected(5)
    rig.elect(1)
    assert rig.uninformed(1) == [5]
    rig.cut(5, lost)
    assert not rig.uninformed(1)
