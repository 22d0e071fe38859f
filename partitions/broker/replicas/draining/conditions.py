"""The table of the brokers' conditions, and the notices that fill it.

    Notice      Body                           Sent                           Valid
    ---------   ----------------------------   ----------------------------   ------------------
    status      the fields of `NodeStatus`     at a change or a connection    until a disconnect
    draining    true or false                  at a change or a connection    until a disconnect
    slow_disk   whether the disk stalls        every second, while it holds   for 3 checks
    condition   a word of `WORDS`              every second; "well" once      for 29 checks
    bad_link    true or false                  every second; false once       for 29 checks
    stopped     a third broker's id and epoch  at its stop or a connection    until it is back

Validity is counted in this broker's checks, one a second, so that its own pauses do not make its
peers look well. A release that lacks a notice ignores it, and sends none. The status is stored in
`PeerReachability`, where `reliability` reads it for each replica.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from metadata.cluster.decisions.brokers import BROKERS_MAX
from metadata.cluster.decisions.topics import is_draining
from metadata.cluster.image import MetadataImage
from metadata.rpc import Rpc
from partitions.broker.replicas.draining.decision import PeerState, having
from raftlog.cbor_schema import ANYTHING, BOOL, Int, Struct, Text, tuple_of
from raftlog.engine import Engine
from raftlog.engine.reachability import WELL, NodeStatus
from raftlog.types import ReplicaId

STATUS, DRAINING, SLOW_DISK, CONDITION = "status", "draining", "slow_disk", "condition"
WORDS: Final = {"suspect": PeerState.SUSPECT, "recovering": PeerState.RECOVERING}
NO_SIGNS, STOPPED, BAD_LINK = "well", "stopped", "bad_link"
DISK_CHECKS, CONDITION_CHECKS = 3, 29
SLOW_NOTICES: Final = 11
"""A peer's disk is slow after this many notices in a row, which span `slow_disk.SLOW_AFTER_US`."""
_STATUS: Final = Struct(NodeStatus, tuple([(name, BOOL) for name in NodeStatus._fields]))


class BrokerConditions:
    """Announces this broker's condition, and records that of every broker, including this one."""

    def __init__(
        self,
        rpc: Rpc,
        engine: Engine,
        image: Callable[[], MetadataImage],
        changed: Callable[[], None],
    ) -> None:
        """`changed` is called when a peer has announced a status, or has disconnected."""
        self._rpc, self._reach, self._me = rpc, engine.reachability, engine.me
        self._image, self._status_changed = image, changed
        self._table: dict[int, PeerState] = {}
        self._checks_left: dict[tuple[int, PeerState], int] = {}
        self._in_a_row: dict[int, int] = {}
        """How many notices of a slow disk each peer has sent without a gap."""
        self._stopped: dict[int, int] = {}
        """For each broker that has shut down in order, the epoch of its last registration."""
        self.on_undrained: list[Callable[[ReplicaId], None]] = []
        """Each is called with a peer that has stopped draining, or whose links work again."""
        rpc.listen(STATUS, _STATUS, self._heard_status)
        rpc.listen(DRAINING, BOOL, partial(self._heard_unfit, PeerState.DRAINING, 0))
        rpc.listen(BAD_LINK, BOOL, partial(self._heard_unfit, PeerState.BAD_LINK, CONDITION_CHECKS))
        rpc.listen(SLOW_DISK, ANYTHING, self._heard_slow_disk)
        rpc.listen(CONDITION, Text(100), self._heard_condition)
        rpc.listen(STOPPED, tuple_of(node=Int(0), epoch=Int(0)), self._heard_stopped)

    def peers(self) -> dict[int, PeerState]:
        """Return the condition of each other broker that has ever connected."""
        for node in having(self._table, PeerState.DRAINING):
            status = self._reach.status(node)
            if status.is_stopping or status.refuses_clients or is_draining(self._image(), node):
                # It lingers, because the end of the cause is known before the end of the draining.
                self._set(node, PeerState.MUST_DRAIN, True, DISK_CHECKS)
        return {node: each for node, each in self._table.items() if node != self._me.node}

    def has(self, condition: PeerState, node: int) -> bool:
        """Return whether any flag of `condition` holds for the broker `node`."""
        return bool(self._table.get(node, PeerState.NONE) & condition)

    def has_stopped(self, node: int) -> bool:
        """Return whether a broker has shut down in order, and not connected or registered since."""
        broker = self._image().brokers.get(node)
        is_same_run = broker is not None and self._stopped.get(node) == broker.epoch
        return is_same_run and not self._reach.is_up_node(node)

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
        before = self._table.get(self._me.node, PeerState.NONE)
        self._table[self._me.node] = own | (before & PeerState.DRAINING)
        if PeerState.DISK_SUSPECT in own:
            self._broadcast(SLOW_DISK, PeerState.DISK_STALLS in own)
        if (before | own) & PeerState.BAD_LINK:
            self._broadcast(BAD_LINK, PeerState.BAD_LINK in own)
        if (before | own) & (PeerState.SUSPECT | PeerState.RECOVERING):
            self._broadcast(CONDITION, next((w for w in WORDS if WORDS[w] in own), NO_SIGNS))

    def _broadcast(self, topic: str, body: object) -> None:
        for node in self._reach.connected_nodes():
            self._rpc.notify(node, topic, body)

    # --- peers

    def connected(self, node: int) -> None:
        """Bring a newly connected peer up to date. It assumes that all is well."""
        self._set(node, PeerState.CONNECTED, True)
        self._stopped.pop(node, None)
        for other in filter(self.has_stopped, self._stopped):
            self._rpc.notify(node, STOPPED, [other, self._stopped[other]])
        if (status := self._reach.status(self._me.node)) != WELL:
            self._rpc.notify(node, STATUS, list(status))
        if self.has(PeerState.DRAINING, self._me.node):
            self._rpc.notify(node, DRAINING, True)

    def disconnected(self, node: int) -> None:
        """Forget what a peer repeats when it reconnects.

        A suspicion stays, because starvation and bad links break connections.
        """
        self._set(node, PeerState.CONNECTED | PeerState.DRAINING | PeerState.DISK_SUSPECT, False)
        if self._reach.status(node).is_stopping and (broker := self._image().brokers.get(node)):
            self._stopped[node] = broker.epoch
            self._broadcast(STOPPED, [node, broker.epoch])  # Some may have missed its status.
        self._reach.set_status(node, WELL)
        self._status_changed()

    def _heard_stopped(self, sender: ReplicaId, stopped: tuple[int, int]) -> None:
        node, epoch = stopped
        if len(self._stopped) < BROKERS_MAX and epoch > self._stopped.get(node, -1):
            self._stopped[node] = epoch
            self._reach.version += 1  # Cached Metadata responses depend on it.

    def _heard_status(self, sender: ReplicaId, status: NodeStatus) -> None:
        self._reach.set_status(sender.node, status)
        self._status_changed()

    def _heard_unfit(self, state: PeerState, checks: int, sender: ReplicaId, holds: bool) -> None:
        self._set(sender.node, state, holds, checks)
        if not holds:
            for callback in self.on_undrained:
                callback(sender)

    def _heard_slow_disk(self, sender: ReplicaId, stalls: object) -> None:
        goes_on = self.has(PeerState.DISK_SUSPECT, sender.node)
        count = self._in_a_row[sender.node] = self._in_a_row[sender.node] + 1 if goes_on else 1
        self._set(sender.node, PeerState.DISK_SLOW, count >= SLOW_NOTICES, DISK_CHECKS)
        self._set(sender.node, PeerState.DISK_SUSPECT, True, DISK_CHECKS)
        self._set(sender.node, PeerState.DISK_STALLS, stalls is True, DISK_CHECKS)

    def _heard_condition(self, sender: ReplicaId, said: str) -> None:
        for word, condition in WORDS.items():
            self._set(sender.node, condition, word == said, CONDITION_CHECKS)
