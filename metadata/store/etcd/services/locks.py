"""etcd's services `Lock` and `Election`."""

from collections import deque
from typing import Any

from metadata.store.errors import Compacted
from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.errors import MISSING_LEADER_KEY, NO_ELECTED_LEADER, NOT_ELECTED
from metadata.store.etcd.messages import (
    CampaignResponse,
    LeaderKey,
    LeaderResponse,
    LockResponse,
    ProclaimResponse,
    ResignResponse,
    UnlockResponse,
)
from metadata.store.etcd.services.backend import EtcdBackend, Rejected
from metadata.store.etcd.services.responses import key_value
from metadata.store.etcd.services.waiting import WaitingCall
from metadata.store.locks import oldest
from metadata.store.operations import EQUAL, Compare, Delete, Operation, Put, Range, Txn
from metadata.store.state.rows import CREATED, KEY, MODIFIED, Row
from metadata.store.state.transactions import read


class LockService:
    """Serves `Lock`. A client holds an acquired lock for as long as its key exists."""

    def __init__(self, backend: EtcdBackend) -> None:
        self._backend = backend

    def lock(self, call: EtcdCall, request: Any) -> None:
        """Acquire a lock, after every client that asked for it earlier has released it."""

        def held(waiting: WaitingCall) -> None:
            call.reply(LockResponse(header=self._backend.header(), key=waiting.key))

        WaitingCall(self._backend, call, request.name, held).begin(request.lease)

    def unlock(self, call: EtcdCall, request: Any) -> None:
        """Release a lock."""

        def deleted(revision: int, answer: Any) -> None:
            call.reply(UnlockResponse(header=self._backend.header(revision)))

        self._backend.write(call, Delete(request.key), deleted)


class ElectionService:
    """Serves `Election`. The owner of the oldest key leads, and proclaims that key's value."""

    def __init__(self, backend: EtcdBackend) -> None:
        self._backend = backend

    def campaign(self, call: EtcdCall, request: Any) -> None:
        """Wait to become the leader."""

        def elected(waiting: WaitingCall) -> None:
            leader = LeaderKey(
                name=request.name, key=waiting.key, rev=waiting.created, lease=waiting.lease
            )
            header = self._backend.header()
            call.reply(CampaignResponse(header=header, leader=leader))

        WaitingCall(self._backend, call, request.name, elected).begin(request.lease, request.value)

    def proclaim(self, call: EtcdCall, request: Any) -> None:
        """Change the leader's value."""
        leader = request.leader
        put = Put(leader.key, request.value, leader.lease)
        self._as_leader(call, request, put, ProclaimResponse, NOT_ELECTED)

    def resign(self, call: EtcdCall, request: Any) -> None:
        """Give up the leadership, if it is still held."""
        self._as_leader(call, request, Delete(request.leader.key), ResignResponse)

    def _as_leader(
        self,
        call: EtcdCall,
        request: Any,
        operation: Operation,
        response: Any,
        otherwise: Any = None,
    ) -> None:
        """Apply the operation only if the client still leads the election.

        If it does not, the call fails with the status `otherwise`, or succeeds if that is None.
        """
        if not request.HasField("leader"):
            raise Rejected(MISSING_LEADER_KEY)
        leader = request.leader
        txn = Txn((Compare(leader.key, None, CREATED, EQUAL, leader.rev),), (operation,))

        def applied(revision: int, answer: Any) -> None:
            if answer[0] or otherwise is None:
                call.reply(response(header=self._backend.header(revision)))
            else:
                call.end(otherwise)

        self._backend.write(call, txn, applied)

    def leader(self, call: EtcdCall, request: Any) -> None:
        """Reply with the key and value of the election's current leader."""
        self._backend.confirmed(call, self._leader, request)

    def _leader(self, call: EtcdCall, request: Any) -> None:
        row = _find_leader(self._backend, call, request.name)
        if row is None:
            raise Rejected(NO_ELECTED_LEADER)
        call.reply(LeaderResponse(header=self._backend.header(), kv=key_value(row)))

    def observe(self, call: EtcdCall, request: Any) -> None:
        """Send the leader, and every change of it or its value."""
        self._backend.confirmed(call, self._observe, request)

    def _observe(self, call: EtcdCall, request: Any) -> None:
        _Observer(self._backend, call, request.name).step()


def _find_leader(
    backend: EtcdBackend, call: EtcdCall, name: bytes, revision: int = 0
) -> Row | None:
    wanted = oldest(name)._replace(revision=revision)
    backend.check_read(call, wanted.key, wanted.end)
    found: list[Row] = read(backend.keys, wanted)[0]
    return found[0] if found else None


class _Observer:
    """An `Observe` call, which reads the leader at each revision that may have changed it.

    A client that falls behind the history continues with the current leader.
    """

    def __init__(self, backend: EtcdBackend, call: EtcdCall, name: bytes) -> None:
        self._backend = backend
        self._call = call
        self._name = name
        self._leader: Row | None = None
        self._is_scheduled = False
        self._start()
        call.on_drained = self._schedule
        call.on_ended = self._stop

    def _start(self) -> None:
        keys = oldest(self._name)
        current = self._backend.keys.revision
        self._revisions = deque([current])
        self._watcher = self._backend.member.watchers.add(
            keys.key, keys.end, current, self._schedule
        )

    def _stop(self) -> None:
        self._backend.member.watchers.remove(self._watcher)

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._backend.later(self._call, self.step)

    def step(self) -> None:
        """Handle one revision, unless the client has yet to read earlier responses."""
        self._is_scheduled = False
        if self._call.ended or self._call.queued_bytes:
            return
        try:
            if not self._revisions:
                self._revisions += [changes.revision for changes in self._watcher.take()]
            if not self._revisions:
                return
            self._send_if_changed(self._revisions.popleft())
        except Compacted:
            self._stop()
            self._start()
        self._schedule()

    def _send_if_changed(self, revision: int) -> None:
        backend = self._backend
        backend.keys.check(revision)
        if self._leader is not None:
            # While the leader's key is unchanged, the other candidates need not be sorted.
            same = read(backend.keys, Range(self._leader[KEY], revision=revision))[0]
            if same and same[0][MODIFIED] == self._leader[MODIFIED]:
                return
        row = self._leader = _find_leader(backend, self._call, self._name, revision)
        if row is not None:
            self._call.send(LeaderResponse(header=backend.header(revision), kv=key_value(row)))
