"""Which replicas are reachable: connected, heard from lately, and in service."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from raftlog.core import Timing
from raftlog.core.quorum import agreed
from raftlog.engine.group import Group
from raftlog.engine.network.peer import Peer
from raftlog.types import Configuration, ReplicaId

SILENCE_ELECTIONS = 2.5
"""A connection is closed after a silence of this many (longest) election time-outs."""


class NodeStatus(NamedTuple):
    """What a node's application has announced about it. The engine does not act on it."""

    is_stopping: bool
    disk_hangs: bool
    refuses_clients: bool
    """Its disk is too full for the writes of clients."""
    refuses_leaders: bool
    """Its disk is too full even for the entries of other leaders."""


WELL: Final = NodeStatus(False, False, False, False)


class PeerReachability:
    """The state of all peers. `PeerLinks` updates it; other code only reads it, or sets a
    status."""

    def __init__(self, me: ReplicaId, timing: Timing) -> None:
        self.peers: dict[int, Peer] = {}
        """By node id; includes peers that are disconnected now."""
        self.offline: dict[int, str] = {}
        """The groups that are out of service on this node -> the reason."""
        self.version = 0
        """Changes with every result of `serves`, `hears` and `status`, and every configuration."""
        self.drains: Callable[[int], bool] = lambda node: False
        """True for a node that is draining, which means that it must not become leader."""
        self.heard_until_us = 0
        """Until this time no other replica can lead a group that is led here; see `hears_all`."""
        self.called: set[int] = set()
        """Groups led here that sent TimeoutNow to another replica; see `hears_majority`."""
        self.unheard_max = int(SILENCE_ELECTIONS * timing.election_max_us / timing.heartbeat_us)
        """Own heartbeats without an answer after which a peer counts as silent. All input is read
        between two heartbeats, so a process that was late or stopped does not blame its peers."""
        self.alone_after_us = timing.election_min_us - timing.heartbeat_us
        """After this time without an answer, a peer may follow another leader. A voter votes for no
        other replica for `election_min_us` after it heard its leader, which may have been up to a
        heartbeat interval before it last heard the leader's process."""
        self._unanswered_max = max(1, timing.election_min_us // timing.heartbeat_us // 2)
        self._election_beats = timing.election_max_us // timing.heartbeat_us
        self._me = me
        self._statuses: dict[int, NodeStatus] = {}

    def status(self, node: int) -> NodeStatus:
        """The last announcement of this node or of a connected one."""
        return self._statuses.get(node, WELL)

    def set_status(self, node: int, status: NodeStatus) -> None:
        """Record what a node has announced."""
        self.version += status != self.status(node)
        self._statuses[node] = status

    def is_up(self, replica: ReplicaId) -> bool:
        """`replica` is connected (this one always is)."""
        peer = self.peers.get(replica.node)
        return replica == self._me or (peer is not None and peer.up and peer.replica == replica)

    def is_up_node(self, node: int) -> bool:
        """`node` is connected, whichever directory it has."""
        peer = self.peers.get(node)
        return node == self._me.node or (peer is not None and peer.up)

    def hears(self, replica: ReplicaId) -> bool:
        """`replica` is connected and was heard from lately (this one always is)."""
        peer = self.peers.get(replica.node)
        return self.is_up(replica) and (peer is None or peer.unheard <= self.unheard_max)

    def answers(self, replica: ReplicaId) -> bool:
        """The peer `replica` is connected, and was heard from within an election time-out."""
        peer = self.peers.get(replica.node)
        return peer is not None and self.is_up(replica) and peer.unheard <= self._election_beats

    def keeps_up(self, replica: ReplicaId) -> bool:
        """`replica` has answered a heartbeat of the last half election time-out."""
        peer = self.peers.get(replica.node)
        if peer is None or not self.is_up(replica):
            return False
        return peer.sequence - peer.answered_last <= self._unanswered_max

    def fell_silent(self, replica: ReplicaId) -> bool:
        """`replica` has long been silent on its connection, or was when that ended."""
        peer = self.peers.get(replica.node)
        return peer is not None and peer.replica == replica and peer.unheard > self.unheard_max

    def back_us(self, replica: ReplicaId) -> int | None:
        """When the peer `replica` last reconnected; None if it never did."""
        peer = self.peers.get(replica.node)
        return None if peer is None or peer.replica != replica else peer.back_us

    def connected_nodes(self) -> list[int]:
        """The node ids of all connected peers, in order."""
        return sorted([node for node, peer in self.peers.items() if peer.up])

    def is_offline(self, replica: ReplicaId, group_id: int) -> bool:
        """True if `replica`'s copy of the group is known to be out of service."""
        if replica == self._me:
            return group_id in self.offline
        peer = self.peers.get(replica.node)
        return peer is not None and peer.replica == replica and group_id in peer.offline

    def serves(self, replica: ReplicaId, group_id: int) -> bool:
        """True if `replica` is heard from and its copy of the group is in service."""
        return self.hears(replica) and not self.is_offline(replica, group_id)

    def may_lead(self, replica: ReplicaId, group_id: int) -> bool:
        """True if `replica` serves the group and its node is not draining."""
        return self.serves(replica, group_id) and not self.drains(replica.node)

    def hears_all(self, now_us: int) -> bool:
        """True if every peer heard this process so lately that it cannot have elected another
        leader. This relies on clocks; use `Group.read` to be certain."""
        return now_us < self.heard_until_us and not self.called

    def hears_majority(self, group: Group, now_us: int) -> bool:
        """Like `hears_all`, for a majority of one group's voters."""
        if group.id in self.called:
            return False  # after TimeoutNow the target may lead at once
        configuration = group.node.configuration
        oldest_us = now_us - self.alone_after_us
        return all(
            agreed([self._proven_us(voter, now_us) for voter in voters]) > oldest_us
            for voters in (configuration.voters, configuration.outgoing)
            if voters
        )

    def unheard(self, groups: list[Group], now_us: int) -> set[int]:
        """The ids of the groups for which `hears_majority` is false. While a peer is down, every
        read asks this, so groups with the same members share the work."""
        heard: dict[Configuration, bool] = {}
        found: set[int] = set()
        for group in groups:
            is_heard = False if group.id in self.called else heard.get(group.node.configuration)
            if is_heard is None:
                is_heard = heard[group.node.configuration] = self.hears_majority(group, now_us)
            if not is_heard:
                found.add(group.id)
        return found

    def _proven_us(self, replica: ReplicaId, now_us: int) -> int:
        if replica == self._me:
            return now_us
        peer = self.peers.get(replica.node)
        return 0 if peer is None or peer.replica != replica else peer.proven_us

    def reaches_majority(self, group: Group) -> bool:
        """True if enough of the group's voters answer, and are in service, to elect a leader."""
        configuration = group.node.configuration
        for voters in (configuration.voters, configuration.outgoing):
            votes = 0
            for voter in voters:
                if voter == self._me or (
                    self.answers(voter) and not self.is_offline(voter, group.id)
                ):
                    votes += 1
            if voters and 2 * votes <= len(voters):
                return False
        return True

    def best_successor(self, group: Group) -> ReplicaId | None:
        """The connected voter that matches most of the group's log; None if there is none."""
        progress = group.node.progress
        voters = [
            replica
            for replica in group.node.configuration.voters
            if replica != self._me and replica in progress and self.may_lead(replica, group.id)
        ]
        return max(voters, key=lambda replica: progress[replica].match, default=None)
