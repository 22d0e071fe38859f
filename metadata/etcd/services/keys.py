"""Reads, writes, transactions and compaction of keys: the service `KV`."""

from __future__ import annotations

from typing import Any

from metadata.etcd.call import Call
from metadata.etcd.messages import (
    CompactionResponse,
    DeleteRangeResponse,
    PutResponse,
    RangeResponse,
)
from metadata.etcd.services.backend import Backend
from metadata.etcd.services.long_reads import LongRead, is_long
from metadata.etcd.services.requests import delete_of, end_of, put_of, range_of, txn_of
from metadata.etcd.services.responses import key_value, key_values, range_response, txn_response
from metadata.store.operations import Compact, writes
from metadata.store.state.machine import refuse_invalid
from metadata.store.state.rows import Row
from metadata.store.state.transactions import perform, read


class KeyService:
    """Reads are answered from this member's state, once it is confirmed as current."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def range(self, call: Call, request: Any) -> None:
        """Read keys."""
        if request.serializable:
            self._range(call, request)
        else:
            self._backend.confirmed(call, self._range, request)

    def _range(self, call: Call, request: Any) -> None:
        keys = self._backend.keys
        if self._backend.auth.enabled and request.key:
            self._backend.check_read(call, request.key, end_of(request.range_end))
        if len(request.ListFields()) == 1 + request.serializable and request.key:
            # Most reads only have a key: this takes half the time of the rest.
            row = keys.get(request.key)
            found = [] if row is None else [key_value(row)]
            header = self._backend.header()
            call.reply(RangeResponse(header=header, kvs=found, count=len(found)))
            return
        wanted = range_of(request)
        if wanted.revision:
            keys.check(wanted.revision)
        if is_long(keys, wanted):
            LongRead(call, wanted, self._backend)
            return
        call.reply(range_response(request, read(keys, wanted), self._backend.header()))

    def put(self, call: Call, request: Any) -> None:
        """Write a key."""

        def written(revision: int, previous: Row | None) -> None:
            response = PutResponse(header=self._backend.header(revision))
            if previous is not None:
                response.prev_kv.CopyFrom(key_value(previous))
            call.reply(response)

        self._backend.refuse_if_alarmed()
        operation = put_of(request)
        size = len(operation.key) + len(operation.value)
        self._backend.write(call, operation, written, size)

    def delete(self, call: Call, request: Any) -> None:
        """Delete keys."""

        def deleted(revision: int, answer: Any) -> None:
            count, rows = answer
            header = self._backend.header(revision)
            call.reply(DeleteRangeResponse(header=header, deleted=count, prev_kvs=key_values(rows)))

        operation = delete_of(request)
        self._backend.member.check_answer(operation)
        self._backend.write(call, operation, deleted)

    def txn(self, call: Call, request: Any) -> None:
        """Apply a transaction. One that only reads is not written to the log."""
        operation = txn_of(request)
        refuse_invalid(operation)
        self._backend.member.check_answer(operation)

        def read_only(call: Call, request: Any) -> None:
            backend = self._backend
            backend.rights.check_operation(backend.actor(call), operation, backend.keys.leases)
            answer = perform(self._backend.keys, operation)
            call.reply(txn_response(request, answer, self._backend.header()))

        if not writes(operation):
            self._backend.confirmed(call, read_only, request)
            return
        self._backend.refuse_if_alarmed()

        def applied(revision: int, answer: Any) -> None:
            call.reply(txn_response(request, answer, self._backend.header(revision)))

        self._backend.write(call, operation, applied, request.ByteSize())

    def compact(self, call: Call, request: Any) -> None:
        """Delete the history before a revision."""

        def compacted(revision: int, answer: None) -> None:
            call.reply(CompactionResponse(header=self._backend.header(revision)))

        self._backend.write(call, Compact(max(0, request.revision)), compacted)
