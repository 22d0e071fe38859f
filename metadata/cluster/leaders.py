"""The table of partitions' leaders: soft state that brokers exchange, never logged.

A row is (group, term, node): `node` leads `group` in `term`, confirmed by a committed no-op. Raft
has at most one leader per term, so rows merge without order: the higher term wins. A leader without
a majority resigns: then NOBODY leads that term, for good. Every change gets the table's next
version; a peer that holds version v is sent what changed after v. Versions are local to one table
and mean nothing to another.

A leader also says which followers are out of sync. Within its term, the higher revision wins.
"""

from collections.abc import Iterable
from typing import NamedTuple

from raftlog.cbor_schema import Int, Items, Struct
from raftlog.errors import PeerFault
from raftlog.types import MAX_TERM

ROWS_PER_MESSAGE_MAX = 4096
"""One message between brokers has the leaders of at most this many partitions. The rest follow in
later messages."""
NOBODY = -1
"""In place of a node id: the term's leader has resigned."""
_NODE_MAX = 2**31 - 1
_GROUP_MAX = 2**63 - 1


class Leader(NamedTuple):
    """The term and the node id of the newest known leader of a partition's Raft group."""

    term: int
    node: int


class LeaderRow(NamedTuple):
    """States that broker `node` leads the Raft group `group` in `term`. Brokers send each other
    these rows to spread the partitions' leaders."""

    group: int
    term: int
    node: int


_ROW = Struct(
    LeaderRow,
    (("group", Int(1, _GROUP_MAX)), ("term", Int(0, MAX_TERM)), ("node", Int(NOBODY, _NODE_MAX))),
)
ROWS = Items(_ROW, ROWS_PER_MESSAGE_MAX)


class OutOfSyncRow(NamedTuple):
    """The followers that a partition's leader has found to be outside the ISR. Within a term, the
    row with the higher revision wins."""

    leadership: LeaderRow
    revision: int
    nodes: tuple[int, ...]


OUT_OF_SYNC_ROWS = Items(
    Struct(
        OutOfSyncRow,
        (("leadership", _ROW), ("revision", Int(1)), ("nodes", Items(Int(0, _NODE_MAX), 256))),
    ),
    ROWS_PER_MESSAGE_MAX,
)


class LeaderDelta(NamedTuple):
    """The changes of a broker's table of partition leaders since some earlier version, oldest
    first. A peer that has received these rows knows the table up to `version`."""

    version: int
    rows: tuple[LeaderRow, ...]
    complete: bool
    """False if there were too many changed rows for one message. The caller then gets the rest by
    calling `LeaderTable.since` with `version`."""


class _Slot(NamedTuple):
    version: int
    leader: Leader
    revision: int = 0
    out_of_sync: tuple[int, ...] = ()


class LeaderTable:
    """Maps each partition's Raft group to its newest known leader. Each change gets a version
    number, so that peers can be sent only what is new to them.

    To keep the table bounded, its user must call `forget` for the groups of deleted topics, and
    must not add groups that are missing in the cluster's metadata.
    """

    __slots__ = ("_slots", "_version")

    def __init__(self) -> None:
        """An empty table at version 0."""
        self._slots: dict[int, _Slot] = {}  # insertion order is version order
        self._version = 0

    @property
    def version(self) -> int:
        """Return the number of changes so far. Caches of anything derived from the table use it as
        a key."""
        return self._version

    def __len__(self) -> int:
        """Return the number of Raft groups in the table, including those whose leader has
        resigned."""
        return len(self._slots)

    def leader(self, group: int) -> Leader | None:
        """Return the term and node id of the Raft group's newest known leader, or None if no leader
        is known or the last one has resigned."""
        slot = self._slots.get(group)
        return None if slot is None or slot.leader.node == NOBODY else slot.leader

    def term(self, group: int) -> int:
        """The term of the last known leader, also if that has resigned; 0 if there was none."""
        slot = self._slots.get(group)
        return 0 if slot is None else slot.leader.term

    def update(self, group: int, term: int, node: int) -> bool:
        """Record that `node` (or NOBODY) leads `group` in `term`; True if that is new.

        Raises PeerFault when another node is known to lead in the same term: Raft rules it out, so
        one of the two senders is broken.
        """
        known = self._slots.get(group)
        if known is not None:
            if term < known.leader.term:
                return False
            if term == known.leader.term and not _resigned(group, known.leader, node):
                return False
            del self._slots[group]  # so that it is reinserted at the end
        self._version += 1
        kept = known[2:] if known is not None and term == known.leader.term else (0, ())
        self._slots[group] = _Slot(self._version, Leader(term, node), *kept)
        return True

    def out_of_sync(self, group: int) -> tuple[int, ...]:
        """Return the followers outside the ISR, according to the Raft group's last known leader."""
        slot = self._slots.get(group)
        return () if slot is None else slot.out_of_sync

    def set_out_of_sync(
        self, group: int, term: int, nodes: tuple[int, ...], revision: int | None = None
    ) -> bool:
        """Record that the followers `nodes` are outside the partition's ISR, according to its
        leader in `term`, and return whether that is news.

        `revision` orders the reports of one term, and older ones are ignored. The leader itself
        passes None, and gets the next revision if the followers have changed.
        """
        known = self._slots.get(group)
        if known is None or known.leader.term != term:
            return False
        if revision is None:
            revision = known.revision + (nodes != known.out_of_sync)
        if revision <= known.revision:
            return False
        del self._slots[group]
        self._version += 1
        self._slots[group] = _Slot(self._version, known.leader, revision, nodes)
        return True

    def out_of_sync_rows(self, rows: Iterable[LeaderRow]) -> list[OutOfSyncRow]:
        """Return the followers that are outside the ISR, for the partitions in `rows`, to be sent
        to a peer along with those rows. Partitions whose leader has reported none in its term are
        left out."""
        slots = [(row, self._slots[row.group]) for row in rows]
        return [OutOfSyncRow(row, s.revision, s.out_of_sync) for row, s in slots if s.revision]

    def forget(self, groups: Iterable[int]) -> None:
        """Remove the Raft groups of deleted partitions from the table. Peers are not notified,
        because each learns of the deletion from the metadata log."""
        for group in groups:
            if self._slots.pop(group, None) is not None:
                self._version += 1

    def since(self, version: int, limit: int = ROWS_PER_MESSAGE_MAX) -> LeaderDelta:
        """Return at most `limit` rows that changed after `version`. Version 0 gives the whole
        table."""
        changed: list[tuple[int, _Slot]] = []
        for group, slot in reversed(self._slots.items()):
            if slot.version <= version:
                break
            changed.append((group, slot))
        changed.reverse()
        if len(changed) <= limit:
            return LeaderDelta(self._version, _rows(changed), complete=True)
        part = changed[:limit]
        return LeaderDelta(part[-1][1].version, _rows(part), complete=False)

    def apply(self, rows: Iterable[LeaderRow]) -> tuple[int, ...]:
        """Merge a peer's rows; returns the groups that changed, in the rows' order."""
        return tuple([row.group for row in rows if self.update(*row)])


def _resigned(group: int, known: Leader, node: int) -> bool:
    """Return whether a new report, `node`, for the term of the `known` leader says that this leader
    has just resigned (NOBODY). Raises PeerFault if it names a second leader for the term."""
    if node not in (known.node, NOBODY) and known.node != NOBODY:
        raise PeerFault(f"group {group}: nodes {known.node} and {node} both lead term {known.term}")
    return node == NOBODY != known.node


def _rows(changed: list[tuple[int, _Slot]]) -> tuple[LeaderRow, ...]:
    return tuple([LeaderRow(group, *slot.leader) for group, slot in changed])
