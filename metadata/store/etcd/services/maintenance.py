"""etcd's service `Maintenance`: status, alarms, hashes, snapshots and MoveLeader."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Any, Final

import cbor2
from crc32c import crc32c

from metadata.store.auth.permissions import RequiredAccess
from metadata.store.etcd.alarms import CORRUPT_ALARM, DEACTIVATE, ID_MAX, Alarm
from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.errors import (
    BAD_TRANSFEREE,
    INVALID_ALARM,
    NO_LEADER,
    NOT_LEADER,
    TIMED_OUT,
    TOO_MANY_REQUESTS,
)
from metadata.store.etcd.messages import (
    AlarmMember,
    AlarmResponse,
    DefragmentResponse,
    HashKVResponse,
    HashResponse,
    MoveLeaderResponse,
    SnapshotResponse,
    StatusResponse,
)
from metadata.store.etcd.services.backend import EtcdBackend, Rejected, attempt
from metadata.store.etcd.snapshots import saved
from metadata.store.snapshots import IDLE_US, OPEN_MAX
from metadata.store.state.rows import MODIFIED, Row
from raftlog.core import voters_of

VERSION: Final = "3.5.13"
"""The store reports this etcd version, by which clients decide which features to use."""
HASHED_ROWS: Final = 1_000
"""One step of a hash covers this many rows, which takes about two milliseconds."""
HASHES_MAX: Final = 4
"""A member computes at most this many hashes at the same time."""


class MaintenanceService:
    """Serves `Maintenance`, whose requests mostly concern the member that receives them."""

    def __init__(self, backend: EtcdBackend) -> None:
        self._backend = backend
        self._hashes = 0
        self._snapshots = 0

    def status(self, call: EtcdCall, request: Any) -> None:
        """Reply with this member's status. That works without a majority."""
        member, backend = self._backend.member, self._backend
        status, node = member.status(), member.replica.group.node
        alarms = [
            f"memberID:{member} alarm:{'CORRUPT' if kind == CORRUPT_ALARM else 'NOSPACE'} "
            for member, kind in backend.alarms.present()
        ]
        call.reply(
            StatusResponse(
                header=backend.header(),
                version=VERSION,
                dbSize=status.bytes_used,
                dbSizeInUse=status.bytes_used,
                dbSizeQuota=status.quota_bytes,
                leader=0 if status.leader is None else backend.id_of(status.leader),
                raftIndex=node.commit,
                raftAppliedIndex=member.replica.applied,
                raftTerm=member.replica.state.term,
                errors=alarms if status.leader is not None else [NO_LEADER.text, *alarms],
                isLearner=member.me not in voters_of(node.configuration),
            )
        )

    def alarm(self, call: EtcdCall, request: Any) -> None:
        """List, raise or disarm alarms."""

        def told(found: list[Alarm]) -> None:
            alarms = [AlarmMember(memberID=member, alarm=kind) for member, kind in found]
            call.reply(AlarmResponse(header=self._backend.header(), alarms=alarms))

        if request.action:
            self._backend.permissions.check(self._backend.actor(call), RequiredAccess.ROOT)
        known = 0 <= request.action <= DEACTIVATE and 0 <= request.alarm <= CORRUPT_ALARM
        if not known or request.memberID > ID_MAX:
            raise Rejected(INVALID_ALARM)
        self._backend.alarms.ask(
            request.action, (request.memberID, request.alarm), partial(attempt, call, told)
        )

    def defragment(self, call: EtcdCall, request: Any) -> None:
        """Reply with success at once, because the store has no file that could be fragmented."""
        call.reply(DefragmentResponse(header=self._backend.header()))

    def move_leader(self, call: EtcdCall, request: Any) -> None:
        """Transfer the leadership from this member to another one."""
        replica = self._backend.member.replica
        node = replica.group.node
        if replica.state.leader != self._backend.member.me:
            raise Rejected(NOT_LEADER)
        for voter in node.configuration.voters:
            if self._backend.id_of(voter.node) == request.targetID:
                if replica.group.try_transfer(voter) is not None:
                    raise Rejected(NOT_LEADER)
                call.reply(MoveLeaderResponse(header=self._backend.header()))
                return
        raise Rejected(BAD_TRANSFEREE)

    # --- hashes

    def hash(self, call: EtcdCall, request: Any) -> None:
        """Reply with a hash of all keys and their history."""

        def reply(value: int, compacted: int, revision: int) -> None:
            call.reply(HashResponse(header=self._backend.header(revision), hash=value))

        self._hash(call, 0, reply)

    def hash_kv(self, call: EtcdCall, request: Any) -> None:
        """Reply with a hash of the history up to a revision.

        All members that were compacted to the same revision return the same hash.
        """

        def reply(value: int, compacted: int, revision: int) -> None:
            call.reply(
                HashKVResponse(
                    header=self._backend.header(),
                    hash=value,
                    compact_revision=compacted or -1,  # it was never compacted
                    hash_revision=revision,
                )
            )

        self._hash(call, max(0, request.revision), reply)

    def _hash(self, call: EtcdCall, revision: int, reply: Any) -> None:
        if self._backend.member.reads.is_catching_up():
            self._backend.confirmed(call, lambda *_: self._hash(call, revision, reply), None)
            return
        keys = self._backend.keys
        keys.check(revision or keys.revision)
        if self._hashes >= HASHES_MAX:
            raise Rejected(TOO_MANY_REQUESTS)
        last, compacted = revision or keys.revision, keys.compacted
        rows: Iterator[Row] = (row for row in keys.captured() if row[MODIFIED] <= last)
        value = 0

        def step() -> None:
            nonlocal value
            some = [] if call.ended else list(islice(rows, HASHED_ROWS))
            if some:
                value = crc32c(cbor2.dumps(some), value)
                self._backend.later(call, step)
            else:
                reply(value, compacted, last)

        if not call.ended:
            self._hashes += 1
            call.on_ended = self._hash_ended
            self._backend.later(call, step)

    def _hash_ended(self) -> None:
        self._hashes -= 1

    # --- snapshots

    def snapshot(self, call: EtcdCall, request: Any) -> None:
        """Stream the store as an etcd snapshot file.

        Unlike in etcd, this needs a majority: the protocol cannot flag a stale snapshot, so the
        client would replace its last good file.
        """
        self._backend.when_current(call, partial(self._snapshot, call))

    def _snapshot(self, call: EtcdCall) -> None:
        self._backend.admit(call)  # this member may have caught up
        if call.ended:
            return
        if self._snapshots >= OPEN_MAX:
            call.end(TOO_MANY_REQUESTS)
            return
        parts = saved(self._backend.keys, self._backend.auth)
        snapshot = _Snapshot(self._backend, call, parts, self._ended)
        self._snapshots += 1
        snapshot.send_soon()

    def _ended(self) -> None:
        self._snapshots -= 1


class _Snapshot:
    """Streams one snapshot, each part once the client has read the previous one."""

    def __init__(
        self,
        backend: EtcdBackend,
        call: EtcdCall,
        parts: Iterator[tuple[int, bytes]],
        on_ended: Callable[[], None],
    ) -> None:
        self._backend = backend
        self._call = call
        self._parts = parts
        self._scheduled = False
        self._on_ended = on_ended
        self._proceeded = True
        self._check_progress()
        call.on_drained = self.send_soon
        call.on_ended = self._end

    def _end(self) -> None:
        self._timer.cancel()
        self._parts = iter(())  # it refers to old versions
        self._on_ended()

    def _check_progress(self) -> None:
        """End the call if no part was sent for IDLE_US."""
        if not self._proceeded:
            self._call.end(TIMED_OUT)
            return
        self._proceeded = False
        self._timer = self._backend.after(IDLE_US, self._call, self._check_progress)

    def send_soon(self) -> None:
        """Schedule the sending of the snapshot's next part, after other work on the event loop has
        had its turn."""
        if not self._scheduled:
            self._scheduled = True
            self._backend.later(self._call, self._send)

    def _send(self) -> None:
        self._scheduled = False
        if self._call.ended or self._call.queued_bytes:
            return
        self._proceeded = True
        left, part = next(self._parts)
        if part:
            header = self._backend.header()
            self._call.send(SnapshotResponse(header=header, remaining_bytes=left, blob=part))
        if part and not left:
            self._call.end()
        else:
            self.send_soon()
