"""Tells the other brokers what they cannot see of this one: that it is stopping, or that its disk
takes no writes. The leader of an idle partition would otherwise learn that from its next write.

    notice "status": the fields of `NodeStatus`; at every change, and to new connections

Earlier releases ignore it and send none, so their replicas are judged by connection and lag alone.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from metadata.rpc import Rpc
from raftlog.cbor_schema import BOOL, Struct
from raftlog.engine import Engine
from raftlog.engine.reachability import WELL, NodeStatus
from raftlog.types import ReplicaId

TOPIC: Final = "status"
_STATUS: Final = Struct(NodeStatus, tuple([(name, BOOL) for name in NodeStatus._fields]))


class StatusNotices:
    """Announces to the other brokers whether this one is shutting down or has disk trouble, and
    records their announcements in `PeerReachability.status`."""

    def __init__(self, rpc: Rpc, engine: Engine, changed: Callable[[], None]) -> None:
        """`changed` is called when a peer's status has changed, or the peer has disconnected."""
        self._rpc = rpc
        self._reach = engine.reachability
        self._node = engine.me.node
        self._changed = changed
        rpc.listen(TOPIC, _STATUS, self._notified)

    def stop(self) -> None:
        """Announce to the peers that this broker has begun to shut down."""
        self._announce(self._reach.status(self._node)._replace(is_stopping=True))

    def set_disk(self, *, hangs: bool, refuses_clients: bool, refuses_leaders: bool) -> None:
        """Announce the state of this broker's disk to the peers, if it has changed."""
        is_stopping = self._reach.status(self._node).is_stopping
        self._announce(NodeStatus(is_stopping, hangs, refuses_clients, refuses_leaders))

    def connected(self, node: int) -> None:
        """Send this broker's status to a newly connected peer, unless all is well, which the peer
        assumes."""
        if (status := self._reach.status(self._node)) != WELL:
            self._rpc.notify(node, TOPIC, list(status))

    def disconnected(self, node: int) -> None:
        """Forget a disconnected peer's status. The peer announces it again when it reconnects."""
        self._reach.set_status(node, WELL)
        self._changed()

    def _announce(self, status: NodeStatus) -> None:
        if status != self._reach.status(self._node):
            self._reach.set_status(self._node, status)
            for node in self._reach.connected_nodes():
                self._rpc.notify(node, TOPIC, list(status))

    def _notified(self, sender: ReplicaId, status: NodeStatus) -> None:
        self._reach.set_status(sender.node, status)
        self._changed()
