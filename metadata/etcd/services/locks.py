"""etcd's services `Lock` and `Election`."""

from __future__ import annotations

from functools import partial
from typing import Any

from metadata.etcd.call import EtcdCall
from metadata.etcd.errors import MISSING_LEADER_KEY, NO_ELECTED_LEADER, NOT_ELECTED
from metadata.etcd.messages import (
    CampaignResponse,
    LeaderKey,
    LeaderResponse,
    LockResponse,
    ProclaimResponse,
    ResignResponse,
    UnlockResponse,
)
from metadata.etcd.services.backend import EtcdBackend, Rejected, guarded
from metadata.etcd.services.responses import key_value
from metadata.etcd.services.waiting import WaitingCall, next_change
from metadata.store.locks import oldest
from metadata.store.operations import EQUAL, Compare, Delete, Operation, Put, Txn, prefix_end
from metadata.store.state.rows import CREATED, MODIFIED, Row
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
        row = self._find(call, request.name)
        if row is None:
            raise Rejected(NO_ELECTED_LEADER)
        call.reply(self._response(row))

    def _find(self, call: EtcdCall, name: bytes) -> Row | None:
        wanted = oldest(name)
        self._backend.check_read(call, wanted.key, wanted.end)
        found: list[Row] = read(self._backend.keys, wanted)[0]
        return found[0] if found else None

    def _response(self, row: Row) -> Any:
        return LeaderResponse(header=self._backend.header(), kv=key_value(row))

    def observe(self, call: EtcdCall, request: Any) -> None:
        """Send the leader, and every change of it or its value."""
        self._backend.confirmed(call, self._observe, request)

    def _observe(self, call: EtcdCall, request: Any, told: int = 0) -> None:
        if call.ended:
            return
        prefix = request.name + b"/"
        row = self._find(call, request.name)
        if row is not None and row[MODIFIED] != told:
            told = row[MODIFIED]
            call.send(self._response(row))

        def look() -> None:
            if call.queued_bytes:
                call.on_drained = look
            else:
                call.on_drained = lambda: None
                guarded(partial(self._observe, told=told))(call, request)

        call.on_ended = next_change(self._backend, call, prefix, prefix_end(prefix), look)
