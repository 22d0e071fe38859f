"""Tells which replicas are reachable: connected, recently heard from, and in service."""

from collections.abc import Callable
from typing import Final, NamedTuple

from raftlog.core import Timing
from raftlog.core.quorum import agreed
from raftlog.engine.group import Group
from raftlog.engine.network.peer import Peer
from raftlog.types import Configuration, ReplicaId

SILENCE_ELECTIONS = 2.5
"""A connection is closed after the peer has been silent for this many times the longest election
timeout."""


class NodeStatus(NamedTuple):
    """A node's application announces this status to its peers. The engine does not act on it."""

    is_stopping: bool
    disk_hangs: bool
    refuses_clients: bool
    """The node's disk is too full for clients' writes."""
    refuses_leaders: bool
    """True if the disk is so full that the node refuses entries from leaders, not only writes from
    clients."""


WELL: Final = NodeStatus(False, False, False, False)


class PeerReachability:
    """Answers questions about the liveness of all peers. `PeerLinks` updates it; other code only
    reads it, or sets a node's status."""

    def __init__(self, me: ReplicaId, timing: Timing) -> None:
        self.peers: dict[int, Peer] = {}
        """By node id, including those that are disconnected now."""
        self.offline: dict[int, str] = {}
        """The reason for each group that is out of service on this node."""
        self.version = 0
        """Rises whenever a group's membership changes, or a peer's reachability, offline groups or
        announced status. Callers can cache results for as long as it stays the same."""
        self.drains: Callable[[int], bool] = lambda node: False
        """Tells whether a node is draining, and so must not become a leader."""
        self.heard_until_us = 0
        """Until this time, no other replica can have been elected in a group that this node leads,
        because all peers have answered its heartbeats recently. See `hears_all`."""
        self.called: set[int] = set()
        """The groups led here that have sent TimeoutNow, so that another replica may take over at
        any moment."""
        self.unheard_max = int(SILENCE_ELECTIONS * timing.election_max_us / timing.heartbeat_us)
        """A peer counts as silent once this node has sent it more than this many heartbeats without
        receiving a frame. Heartbeats are counted instead of time, so that a node that was itself
        stalled does not blame its peers: it reads all pending input between two heartbeats."""
        self.alone_after_us = timing.election_min_us - timing.heartbeat_us
        """A peer that has not answered for this long may have voted for another leader.

        It is `election_min_us`, for which a voter stays loyal after hearing its leader, minus one
        heartbeat interval: the voter may have heard a group's leader that much earlier than the
        node's last heartbeat.
        """
        self._unanswered_max = max(1, timing.election_min_us // timing.heartbeat_us // 2)
        self._election_beats = timing.election_max_us // timing.heartbeat_us
        self._me = me
        self._statuses: dict[int, NodeStatus] = {}

    def status(self, node: int) -> NodeStatus:
        """Return the status that `node` has last announced, or `WELL` if it has announced none."""
        return self._statuses.get(node, WELL)

    def set_status(self, node: int, status: NodeStatus) -> None:
        """Record the status that `node` has announced: whether it is stopping, or its disk hangs or
        is full."""
        self.version += status != self.status(node)
        self._statuses[node] = status

    def is_up(self, replica: ReplicaId) -> bool:
        """Return whether `replica` is connected. This node's own replica always is."""
        peer = self.peers.get(replica.node)
        return replica == self._me or (peer is not None and peer.up and peer.replica == replica)

    def is_up_node(self, node: int) -> bool:
        """Return whether `node` is connected, with whichever data directory. This node always
        is."""
        peer = self.peers.get(node)
        return node == self._me.node or (peer is not None and peer.up)

    def hears(self, replica: ReplicaId) -> bool:
        """Return whether `replica` is connected and has not fallen silent. This node's own replica
        always counts."""
        peer = self.peers.get(replica.node)
        return self.is_up(replica) and (peer is None or peer.unheard <= self.unheard_max)

    def answers(self, replica: ReplicaId) -> bool:
        """Return whether the peer `replica` is connected, and was heard from within an election
        timeout."""
        peer = self.peers.get(replica.node)
        return peer is not None and self.is_up(replica) and peer.unheard <= self._election_beats

    def keeps_up(self, replica: ReplicaId) -> bool:
        """Return whether the peer `replica` has answered a heartbeat that was sent within the last
        half election timeout."""
        peer = self.peers.get(replica.node)
        if peer is None or not self.is_up(replica):
            return False
        return peer.sequence - peer.answered_last <= self._unanswered_max

    def fell_silent(self, replica: ReplicaId) -> bool:
        """Return whether `replica` has long been silent on its connection, or had been when that
        closed."""
        peer = self.peers.get(replica.node)
        return peer is not None and peer.replica == replica and peer.unheard > self.unheard_max

    def back_us(self, replica: ReplicaId) -> int | None:
        """Return when the peer `replica` last came back, or None if it was never away."""
        peer = self.peers.get(replica.node)
        return None if peer is None or peer.replica != replica else peer.back_us

    def connected_nodes(self) -> list[int]:
        """Return the node ids of all connected peers, sorted."""
        return sorted([node for node, peer in self.peers.items() if peer.up])

    def is_offline(self, replica: ReplicaId, group_id: int) -> bool:
        """Return whether `replica` is known to have this group out of service."""
        if replica == self._me:
            return group_id in self.offline
        peer = self.peers.get(replica.node)
        return peer is not None and peer.replica == replica and group_id in peer.offline

    def serves(self, replica: ReplicaId, group_id: int) -> bool:
        """Return whether `replica` is connected, is not silent, and has this group in service."""
        return self.hears(replica) and not self.is_offline(replica, group_id)

    def may_lead(self, replica: ReplicaId, group_id: int) -> bool:
        """Return whether `replica` could lead the group: it is reachable, has the group in service,
        and its node is not draining."""
        return self.serves(replica, group_id) and not self.drains(replica.node)

    def hears_all(self, now_us: int) -> bool:
        """Return whether every peer has heard this process so recently that none can have elected
        another leader.

        The result relies on clocks. Use `Group.read` to be certain.
        """
        return now_us < self.heard_until_us and not self.called

    def hears_majority(self, group: Group, now_us: int) -> bool:
        """Return whether a majority of the group's voters has heard this process so recently that
        it cannot have elected another leader. The result relies on clocks."""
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
        """Return the ids of those `groups` that may have elected another leader by now, because no
        majority of their voters has heard from this node recently (see `hears_majority`).

        While a peer is down, this is called for every client read, so it computes the result only
        once for groups with the same members.
        """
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
        """Return whether enough of the group's voters respond, and are in service, to elect a
        leader."""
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
        """Return the other voter that has most of this leader's log and could lead the group, or
        None if there is none."""
        progress = group.node.progress
        voters = [
            replica
            for replica in group.node.configuration.voters
            if replica != self._me and replica in progress and self.may_lead(replica, group.id)
        ]
        return max(voters, key=lambda replica: progress[replica].match, default=None)
