"""The share coordinator, which stores the state of share groups for the leaders of their
partitions.

Three epochs keep a stale write from overwriting a newer state:

    epoch           rises when                        fences
    leader epoch    a new leader reads the state      earlier leaders of the partition
    state epoch     an administrator sets the offset  a leader that still has the old offset
    snapshot epoch  anything is written               a write that was delayed on its way

The last two would outgrow their 32 bits. Each restarts at 0 in a full snapshot that raises the
epoch above it in this table, so writes from before the restart stay fenced.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from itertools import count

from partitions.broker.coordinators.groups.share import state_records
from partitions.broker.coordinators.groups.share.share_partition import DurableState, RecordState
from partitions.broker.coordinators.groups.share.state_records import (
    EPOCH_RESTART,
    NO_OFFSET,
    ShareKey,
    ShareSnapshot,
    UpdateKey,
)
from partitions.broker.coordinators.runtime.coordinator import (
    CoordinatorState,
    PartitionCoordinator,
)
from partitions.broker.coordinators.runtime.guard import answers_later
from partitions.broker.coordinators.runtime.state import Done, StateChange
from partitions.broker.replicas.interface import Replica
from partitions.broker.storage.histories import LogHistory, is_later_history
from partitions.protocol.errors import ErrorCode
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.time_slices import slices

LIVE_BYTES_MAX = 64 * 1024 * 1024
"""When the current records (the latest value of each key) in one partition of `__share_group_state`
exceed this size, new share partitions are refused."""
SLICE_KEYS = 100
SLICE_UPDATES = 50

OnSnapshot = Callable[[ErrorCode, ShareSnapshot | None], None]


class ShareStateCoordinator(PartitionCoordinator):
    """Stores the share partitions whose keys hash to one partition of `__share_group_state`."""

    def __init__(
        self,
        replica: Replica,
        reactor: Reactor,
        later: Callable[[Callable[[], None]], None],
        know_topics: Callable[[Callable[[Container[bytes]], None]], None],
        remind: Callable[[ShareKey], None],
        present_epoch: Callable[[ShareKey], int],
    ) -> None:
        """The coordinator depends on these callbacks:

        - `know_topics` calls back with the ids of all topics, but only if the metadata is known to
          be current.
        - `remind` tells a topic partition's leader that a share group has dead letters to write
          there.
        - `present_epoch` returns a topic partition's leader epoch if a forced recovery or a restore
          from backup has ever truncated its log, and otherwise 0 (`Rewinds.present_epoch`).
        """
        self.committed: dict[ShareKey, ShareSnapshot] = {}
        """Each share partition's last full snapshot, with all later updates applied."""
        self._of_group: dict[str, dict[ShareKey, ShareSnapshot]] = {}
        """`committed`, by group id."""
        self._pending: dict[ShareKey, ShareSnapshot | None] = {}
        """Each share partition's latest state that is written but not committed; None for a
        deletion.

        Epochs are checked against these states too. That is safe even if such a write is lost,
        because the newer partition leader that sent it exists all the same.
        """
        self._updates: dict[ShareKey, dict[int, ShareSnapshot]] = {}
        """The updates in the log since each share partition's last full snapshot, by
        `UpdateKey.slot`."""
        self._live_bytes = 0
        self._know_topics = know_topics
        self._remind = remind
        self._present_epoch = present_epoch
        super().__init__(replica, reactor, state_records, self._apply, later)

    def _apply(self, change: StateChange) -> None:
        if isinstance(change.key, UpdateKey):
            self._apply_update(ShareKey(*change.key[:3]), change.key.slot, change.value)
            return
        before = self.committed.pop(change.key, None)
        if before is not None:
            self._live_bytes -= state_records.size_of(StateChange(change.key, before))
        of_group = self._of_group.setdefault(change.key.group_id, {})
        if change.value is not None:
            self.committed[change.key] = of_group[change.key] = change.value
            self._live_bytes += state_records.size_of(change)
        else:
            of_group.pop(change.key, None)
            if not of_group:
                del self._of_group[change.key.group_id]

    def _apply_update(self, key: ShareKey, slot: int, update: ShareSnapshot | None) -> None:
        slots = self._updates.setdefault(key, {})
        if update is None:
            slots.pop(slot, None)
            if not slots:
                del self._updates[key]
            return
        slots[slot] = update
        if self.state is not CoordinatorState.LOADING:
            self._merge(key, update)

    def _merge(self, key: ShareKey, update: ShareSnapshot) -> None:
        known = self.committed.get(key)
        if known is not None and update.snapshot_epoch == known.snapshot_epoch + 1:
            self._apply(StateChange(key, known.updated(update)))

    def _restore(self) -> Iterator[None]:
        """After the log is loaded, apply each share partition's incremental updates to its
        snapshot. The updates are sorted by snapshot epoch first, because the loader supplies
        records in any order."""
        for key, slots in self._updates.items():
            ordered = sorted(slots.values(), key=lambda update: update.snapshot_epoch)
            for some in slices(ordered, SLICE_UPDATES):
                for update in some:
                    self._merge(key, update)
                yield

    def _free_slot(self, key: ShareKey) -> UpdateKey:
        slots = self._updates.get(key, {})
        return UpdateKey(*key, next(slot for slot in count(len(slots)) if slot not in slots))

    def _replacement(self, key: ShareKey, value: ShareSnapshot | None) -> list[StateChange]:
        """Return the log records that replace a share partition's stored state: a full snapshot (or
        a tombstone if `value` is None), and a tombstone for each of its incremental updates.

        After a failover the log may have only a prefix of these records, so their order matters. If
        a state exists, the snapshot comes first, so that the old snapshot is never left without its
        updates. If none exists, the updates' tombstones come first, so that a new state never
        inherits the updates of a deleted one.
        """
        outdated = [UpdateKey(*key, slot) for slot in self._updates.get(key, ())]
        if self._appender.is_pending(newest := self._free_slot(key)):
            outdated.append(newest)
        snapshot, deletions = (
            [StateChange(key, value)],
            [StateChange(each, None) for each in outdated],
        )
        return deletions + snapshot if self.get(key) is None else snapshot + deletions

    @only_reads
    def get(self, key: ShareKey) -> ShareSnapshot | None:
        """Return the share partition's latest state, including an uncommitted write, or None if it
        has none."""
        return self._pending[key] if key in self._pending else self.committed.get(key)

    @only_reads
    def of_group(self, group_id: str) -> dict[ShareKey, ShareSnapshot]:
        """Return a copy of the committed delivery states that this partition of
        `__share_group_state` has for a share group, one for each topic partition."""
        return dict(self._of_group.get(group_id, {}))

    def _write(
        self,
        key: ShareKey,
        value: ShareSnapshot | None,
        done: Done,
        update: ShareSnapshot | None = None,
    ) -> None:
        """Store `value` as a share partition's state, or delete the state if it is None.

        `update` is the difference from the previous state, if known. Then only that difference is
        appended to the log, unless another write for this share partition is still uncommitted.
        """
        if state_records.size_of(StateChange(key, value)) > self._replica.max_message_bytes:
            self._reactor.call_soon(lambda: done(ErrorCode.MESSAGE_TOO_LARGE))
            return
        if update is None or key in self._pending:
            changes = self._replacement(key, value)
        else:
            changes = [StateChange(self._free_slot(key), update)]
        self._pending[key] = value

        def written(error: ErrorCode) -> None:
            if key in self._pending and self._pending[key] is value:
                del self._pending[key]
            done(error)

        self._submit(changes, written)

    def _next(self, known: ShareSnapshot | None, value: ShareSnapshot) -> ShareSnapshot:
        now_ms = self._reactor.wall_ms()
        epoch, created_ms = (
            (0, now_ms) if known is None else (known.snapshot_epoch + 1, known.created_ms)
        )
        return value._replace(
            snapshot_epoch=max(epoch, value.snapshot_epoch),
            created_ms=created_ms,
            written_ms=now_ms,
        ).restarted_if_due()

    @property
    def is_full(self) -> bool:
        """Return whether this coordinator holds so much state that it refuses new share
        partitions."""
        return self._live_bytes > LIVE_BYTES_MAX

    # --- requests

    @answers_later(None)
    def look(self, key: ShareKey, done: OnSnapshot) -> None:
        """Call `done` with a share partition's committed state, or None if it has none. Unlike
        `read`, this stores no leader epoch, and so fences no partition leader.

        The error is POLICY_VIOLATION if there is no state and this coordinator is too full to
        create one.
        """

        def confirmed(error: ErrorCode) -> None:
            known = None if error else self.committed.get(key)
            is_refused = not error and known is None and self.is_full
            done(ErrorCode.POLICY_VIOLATION if is_refused else error, known)

        self.confirm(confirmed)

    @answers_later(None)
    def read(
        self,
        key: ShareKey,
        leader_epoch: int,
        done: OnSnapshot,
        histories: Sequence[LogHistory] = (),
    ) -> None:
        """Give a partition's new leader the share partition's state. `leader_epoch` is first
        committed with the state, which fences earlier leaders, and then `done` is called.

        If a forced recovery or a restore from backup has truncated the partition's log (`histories`
        says where), the same write removes the lost offsets from the state. That cannot be done
        later: only the old leader epoch, which is overwritten here, shows whether the state
        predates the truncation.
        """
        known = self.get(key)
        if known is None and self.is_full:
            done(ErrorCode.POLICY_VIOLATION, None)
            return
        value = known or ShareSnapshot(DurableState(NO_OFFSET))
        if leader_epoch < value.leader_epoch:
            done(ErrorCode.FENCED_LEADER_EPOCH, None)
            return
        if leader_epoch > value.leader_epoch and value.state_epoch >= EPOCH_RESTART:
            value = value._replace(state_epoch=0)
        value = self._next(known, value.surviving(histories)._replace(leader_epoch=leader_epoch))
        self._write(key, value, lambda error: done(error, None if error else value))

    @answers_later()
    def write(
        self, key: ShareKey, value: ShareSnapshot, done: Done, *, is_update: bool = False
    ) -> None:
        """Store the delivery state that a topic partition's leader sends for the share partition
        `key`, unless a newer leader or an administrator's reset has fenced that leader.

        The snapshot epoch in `value`, a counter that rises with each write, must be higher than the
        stored one, so that a delayed earlier write is refused. For an incremental update
        (`is_update`) it must be exactly one higher. What is stored has the epochs of
        `value.restarted_if_due()`.
        """
        known = self.get(key)
        if known is None:
            done(ErrorCode.INVALID_REQUEST)  # it was deleted, or the leader has not read it
        elif value.leader_epoch < known.leader_epoch:
            done(ErrorCode.FENCED_LEADER_EPOCH)
        elif known.fences(value.state_epoch):
            done(ErrorCode.FENCED_STATE_EPOCH)
        elif value.snapshot_epoch <= known.snapshot_epoch:
            done(ErrorCode.INVALID_REQUEST)
        elif not is_update:
            self._write(key, self._next(known, value), done)
        elif value.snapshot_epoch == known.snapshot_epoch + 1:
            update = self._next(known, value)
            # The loader only applies an update that follows its predecessor's snapshot epoch.
            follows = update.snapshot_epoch == value.snapshot_epoch
            self._write(key, known.updated(update), done, update if follows else None)
        else:
            done(ErrorCode.INVALID_REQUEST)

    @answers_later()
    def begin_at(self, key: ShareKey, start: int, done: Done) -> None:
        """Reset the start offset of the share partition `key` to `start`, on behalf of an
        administrator. This raises the state epoch (KIP-932), so that writes are refused from a
        partition leader that still has the old state."""
        known = self.get(key)
        state_epoch, leader_epoch = 0, state_records.NO_EPOCH
        if known is not None:
            state_epoch, leader_epoch = known.next_state_epoch, known.leader_epoch
        # Store an epoch from after the partition's last rewind. With an older one, the next read
        # would take `start` for an offset from before the rewind, and lower it.
        if is_later_history(present := self._present_epoch(key), than=max(leader_epoch, 0)):
            leader_epoch = present
        deleted = 0 if known is None else min(known.deleted, start)
        value = ShareSnapshot(DurableState(start), 0, state_epoch, leader_epoch, deleted=deleted)
        self._write(key, self._next(known, value), done)

    @answers_later()
    def delete(self, key: ShareKey, done: Done) -> None:
        """Delete a share partition's state, and call `done` when that is committed. A missing state
        is no error."""
        if self.get(key) is None:
            self.confirm(done)
        else:
            self._write(key, None, done)

    # --- expiry

    def expire(self) -> None:
        """Do the periodic cleanup: delete the share states of deleted topics, and incremental
        updates whose snapshot no longer exists. Also remind partition leaders of failed records
        that they still have to write to a dead-letter topic."""
        for key in [each for each in self._updates if self.get(each) is None]:
            self._write(key, None, lambda error: None)
        keys = list(self.committed)  # later ones may be of topics that are not in the answer
        self._know_topics(self.guard.callback(lambda ids: self._in_slices(self._keep(keys, ids))))

    def _keep(self, keys: list[ShareKey], topics: Container[bytes]) -> Iterator[None]:
        for some in slices(keys, SLICE_KEYS):
            for key in some:
                value = self.get(key)
                if value is None:
                    continue
                if key.topic_id not in topics:
                    self._write(key, None, lambda error: None)
                elif any(each.state is RecordState.ARCHIVING for each in value.state.batches):
                    self._remind(key)
            yield
