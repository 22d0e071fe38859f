"""The table of the brokers' conditions, and the notices that fill it.

    Notice      Body                           Sent                           Valid
    ---------   ----------------------------   ----------------------------   ------------------
    status      the fields of `NodeStatus`     at a change or a connection    until a disconnect
    draining    true or false                  at a change or a connection    until a disconnect
    slow_disk   whether the disk stalls        every second, while it holds   for 3 checks
    condition   a word of `WORDS`              every second; "well" once      for 29 checks

Validity is counted in this broker's checks, one a second, so that its own pauses do not make its
peers look well. A release that lacks a notice ignores it, and sends none. The status is stored in
`PeerReachability`, where `reliability` reads it for each replica.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from metadata.rpc import Rpc
from partitions.replicas.draining.decision import PeerState
from raftlog.cbor_schema import ANYTHING, BOOL, Struct, Text
from raftlog.engine import Engine
from raftlog.engine.reachability import WELL, NodeStatus
from raftlog.types import ReplicaId

STATUS, DRAINING, SLOW_DISK, CONDITION = "status", "draining", "slow_disk", "condition"
WORDS: Final = {"suspect": PeerState.SUSPECT, "recovering": PeerState.RECOVERING}
NO_SIGNS: Final = "well"
DISK_CHECKS, CONDITION_CHECKS = 3, 29
_STATUS: Final = Struct(NodeStatus, tuple([(name, BOOL) for name in NodeStatus._fields]))


class BrokerConditions:
    """Announces this broker's condition, and records that of every broker, including this one."""

    def __init__(self, rpc: Rpc, engine: Engine, status_changed: Callable[[], None]) -> None:
        """`status_changed` is called when a peer has announced a status, or has disconnected."""
        self._rpc, self._reach, self._me = rpc, engine.reachability, engine.me
        self._status_changed = status_changed
        self._table: dict[int, PeerState] = {}
        self._checks_left: dict[tuple[int, PeerState], int] = {}
        self._word = NO_SIGNS
        self.on_undrained: list[Callable[[ReplicaId], None]] = []
        """Each is called with a peer that has stopped draining."""
        rpc.listen(STATUS, _STATUS, self._heard_status)
        rpc.listen(DRAINING, BOOL, self._heard_draining)
        rpc.listen(SLOW_DISK, ANYTHING, self._heard_slow_disk)
        rpc.listen(CONDITION, Text(100), self._heard_condition)

    def peers(self) -> dict[int, PeerState]:
        """Return the condition of each other broker that has ever connected."""
        return {node: each for node, each in self._table.items() if node != self._me.node}

    def has(self, condition: PeerState, node: int) -> bool:
        """Return whether any flag of `condition` holds for the broker `node`."""
        return bool(self._table.get(node, PeerState.NONE) & condition)

    def expire(self) -> None:
        """Count one check, and forget what has not been repeated in time."""
        self._checks_left = {key: left - 1 for key, left in self._checks_left.items() if left >= 0}
        for (node, condition), left in self._checks_left.items():
            if left < 0:
                self._set(node, condition, False)

    def _set(self, node: int, condition: PeerState, holds: bool, checks: int = 0) -> None:
        before = self._table.get(node, PeerState.NONE)
        self._table[node] = before | condition if holds else before & ~condition
        if checks:
            self._checks_left[node, condition] = checks

    # --- this broker

    def announce_status(self, **changes: bool) -> None:
        """Change fields of this broker's `NodeStatus`, and tell the peers if that is news."""
        before = self._reach.status(self._me.node)
        if (status := before._replace(**changes)) != before:
            self._reach.set_status(self._me.node, status)
            self._broadcast(STATUS, list(status))

    def announce_draining(self, drains: bool) -> None:
        """Tell the peers that this broker has begun or stopped to drain."""
        self._set(self._me.node, PeerState.DRAINING, drains)
        self._broadcast(DRAINING, drains)

    def announce(self, own: PeerState) -> None:
        """Tell the peers what the detectors have found. Call this at every check."""
        self._set(self._me.node, PeerState.DISK_STALLS, PeerState.DISK_STALLS in own)
        if PeerState.DISK_SUSPECT in own:
            self._broadcast(SLOW_DISK, PeerState.DISK_STALLS in own)
        before, self._word = self._word, next((w for w in WORDS if WORDS[w] in own), NO_SIGNS)
        if before in WORDS or self._word in WORDS:
            self._broadcast(CONDITION, self._word)

    def _broadcast(self, topic: str, body: object) -> None:
        for node in self._reach.connected_nodes():
            self._rpc.notify(node, topic, body)

    # --- peers

    def connected(self, node: int) -> None:
        """Bring a newly connected peer up to date. It assumes that all is well."""
        self._set(node, PeerState.CONNECTED, True)
        if (status := self._reach.status(self._me.node)) != WELL:
            self._rpc.notify(node, STATUS, list(status))
        if self.has(PeerState.DRAINING, self._me.node):
            self._rpc.notify(node, DRAINING, True)

    def disconnected(self, node: int) -> None:
        """Forget what a peer repeats when it reconnects.

        A suspicion stays, because starvation and bad links break connections.
        """
        self._set(node, PeerState.CONNECTED | PeerState.DRAINING | PeerState.DISK_SUSPECT, False)
        self._reach.set_status(node, WELL)
        self._status_changed()

    def _heard_status(self, sender: ReplicaId, status: NodeStatus) -> None:
        self._reach.set_status(sender.node, status)
        self._status_changed()

    def _heard_draining(self, sender: ReplicaId, drains: bool) -> None:
        self._set(sender.node, PeerState.DRAINING, drains)
        if not drains:
            for callback in self.on_undrained:
                callback(sender)

    def _heard_slow_disk(self, sender: ReplicaId, stalls: object) -> None:
        self._set(sender.node, PeerState.DISK_SUSPECT, True, DISK_CHECKS)
        self._set(sender.node, PeerState.DISK_STALLS, stalls is True, DISK_CHECKS)

    def _heard_condition(self, sender: ReplicaId, said: str) -> None:
        for word, condition in WORDS.items():
            self._set(sender.node, condition, word == said, CONDITION_CHECKS)
