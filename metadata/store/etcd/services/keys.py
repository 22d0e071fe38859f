"""etcd's service `KV`: reads, writes, transactions and compaction."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.messages import CompactionResponse, PutResponse
from metadata.store.etcd.pieces import Large
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.requests import (
    delete_of,
    end_of,
    put_of,
    range_of,
    size_of,
    sorted_after_limit,
    txn_of,
)
from metadata.store.etcd.services.responses import (
    delete_response,
    one_key_response,
    put_response,
    range_response,
    txn_response,
)
from metadata.store.etcd.services.sending import CONGESTED_WHOLE_BYTES, reply_in_pieces, whole_bytes
from metadata.store.operations import Compact, Operation, writes
from metadata.store.state.machine import refuse_invalid
from metadata.store.state.ranges import Steps, select
from metadata.store.state.sessions import size
from metadata.store.state.transactions import ROW_BYTES, perform

Respond = Callable[[Any, Any, bool], Any]
"""Builds a response from a result, a header, and whether to send it in pieces."""


class KeyService:
    """Serves `KV`. Reads use this member's state, by default once it is confirmed current."""

    def __init__(self, backend: EtcdBackend) -> None:
        self._backend = backend

    def range(self, call: EtcdCall, request: Any) -> None:
        """Read keys."""
        if request.serializable and self._backend.member.reads.need_not_ask(None):
            self._range(call, request)
        else:
            self._backend.confirmed(call, self._range, request)

    def _range(self, call: EtcdCall, request: Any) -> None:
        keys, key = self._backend.keys, request.key
        if self._backend.auth.enabled and key:
            self._backend.check_read(call, key, end_of(request.range_end))
        if len(request.ListFields()) == 1 + request.serializable and key:
            # Most reads only have a key: this takes half the time of the rest.
            packed = keys.packed(key)
            if packed is None or len(packed) <= CONGESTED_WHOLE_BYTES:
                keys.operations.ranges += 1
                call.reply(one_key_response(packed, self._backend.header()))
                return
        wanted = range_of(request)
        if wanted.revision:
            keys.check(wanted.revision)
        steps, header = select(keys, wanted, sorted_after_limit(request)), self._backend.header()
        try:
            next(steps)
        except StopIteration as stop:
            most = whole_bytes(call)
            large = stop.value[0].size(most, ROW_BYTES) > most
            self._reply(call, range_response(stop.value, header, large))
        else:
            reply_in_pieces(self._backend, call, _long_read(steps, header))

    def _reply(self, call: EtcdCall, response: Any) -> None:
        if type(response) is Large:
            reply_in_pieces(self._backend, call, [response])
        else:
            call.reply(response)

    def _answer(self, call: EtcdCall, respond: Respond, revision: int, result: Any) -> None:
        large = result is not None and size([result]) > whole_bytes(call)
        self._reply(call, respond(result, self._backend.header(revision), large))

    def _write(self, call: EtcdCall, request: Any, operation: Operation, respond: Respond) -> None:
        self._backend.write(call, operation, partial(self._answer, call, respond), size_of(request))

    def put(self, call: EtcdCall, request: Any) -> None:
        """Write a key."""
        if request.prev_kv:
            self._write(call, request, put_of(request), put_response)
        else:
            self._backend.write(
                call,
                put_of(request),
                lambda revision, _: self._written(call, revision),
                size_of(request),
            )

    def _written(self, call: EtcdCall, revision: int) -> None:
        response = PutResponse()  # this takes half the time of a header for the constructor
        self._backend.fill_header(response.header, revision)
        call.reply(response)

    def delete(self, call: EtcdCall, request: Any) -> None:
        """Delete keys."""
        self._write(call, request, delete_of(request), delete_response)

    def txn(self, call: EtcdCall, request: Any) -> None:
        """Apply a transaction. One that only reads is not written to the log."""
        operation, respond = txn_of(request), partial(txn_response, request)
        if writes(operation):
            self._write(call, request, operation, respond)
        else:
            refuse_invalid(operation)
            self._backend.member.check_ranges(operation)
            if _is_serializable(request) and self._backend.member.reads.need_not_ask(None):
                self._read_only(respond, call, operation)
            else:
                self._backend.confirmed(call, partial(self._read_only, respond), operation)

    def _read_only(self, respond: Respond, call: EtcdCall, operation: Operation) -> None:
        backend = self._backend
        backend.permissions.check_operation(backend.actor(call), operation, backend.keys.leases)
        self._answer(call, respond, 0, perform(backend.keys, operation))

    def compact(self, call: EtcdCall, request: Any) -> None:
        """Delete the history before a revision."""

        def compacted(revision: int, answer: None) -> None:
            call.reply(CompactionResponse(header=self._backend.header(revision)))

        self._backend.write(call, Compact(max(0, request.revision)), compacted)


def _is_serializable(txn: Any) -> bool:
    """Return whether a transaction has reads, and all of them accept stale data."""
    parts = [*txn.success, *txn.failure]
    return bool(parts) and all(part.request_range.serializable for part in parts)


def _long_read(steps: Steps[list[Any]], header: Any) -> Iterator[Large | None]:
    result = yield from steps
    yield range_response(result, header, large=True)
