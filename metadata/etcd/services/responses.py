"""Converts results of the store to responses for keys.

With `large`, a response is a `pieces.Large` that refers to the rows; else it has copies of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any

from metadata.etcd.messages import (
    DeleteRangeResponse,
    KeyValue,
    PutResponse,
    RangeResponse,
    ResponseHeader,
    ResponseOp,
    TxnResponse,
)
from metadata.etcd.pieces import Large
from metadata.etcd.services.requests import sorted_after_limit
from metadata.store.state.packing import VIEW_BYTES, row_of
from metadata.store.state.results import RangeRows
from metadata.store.state.rows import KEY, VALUE, Row


def one_key_response(packed: bytes | None, header: Any) -> Any:
    """The response to a read of one key. Setting fields takes half the time of constructors."""
    response = RangeResponse()
    response.header.CopyFrom(header)
    if packed is not None:
        response.count = 1
        kv = response.kvs.add()
        kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease = row_of(packed)
    return response


def key_value(row: Row) -> Any:
    """One version of a key."""
    key, value, created, modified, version, lease = row
    return KeyValue(
        key=key,
        value=value,
        create_revision=created,
        mod_revision=modified,
        version=version,
        lease=lease,
    )


def large_key_value(row: Row) -> Any:
    """Like `key_value`, without a copy of a large value. A view is one, whatever its length."""
    if type(row[VALUE]) is bytes and len(row[VALUE]) <= VIEW_BYTES:
        return key_value(row)
    return Large(key_value((row[KEY], b"", *row[2:])), ("value", [memoryview(row[VALUE])]))


class _KeyValues:
    """The items of a `Large` field."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self._rows = rows

    def __iter__(self) -> Iterator[Any]:
        return map(
            large_key_value, self._rows.views() if type(self._rows) is RangeRows else self._rows
        )


def _with_rows(message: Any, name: str, rows: Iterable[Row], large: bool) -> Any:
    if large:
        return Large(message, (name, _KeyValues(rows)))
    getattr(message, name).extend(map(key_value, rows))
    return message


def range_response(answer: Sequence[Any], header: Any, large: bool) -> Any:
    """The response to a read, from its result."""
    rows, more, count = answer
    return _with_rows(RangeResponse(header=header, more=more, count=count), "kvs", rows, large)


def put_response(previous: Row | None, header: Any, large: bool) -> Any:
    """The response to a put, from its result."""
    if previous is None:
        return PutResponse(header=header)
    if large:
        return Large(PutResponse(header=header), ("prev_kv", [large_key_value(previous)]))
    return PutResponse(header=header, prev_kv=key_value(previous))


def delete_response(answer: Sequence[Any], header: Any, large: bool) -> Any:
    """The response to a deletion, from its result."""
    count, rows = answer
    return _with_rows(DeleteRangeResponse(header=header, deleted=count), "prev_kvs", rows, large)


def txn_response(request: Any, answer: Sequence[Any], header: Any, large: bool) -> Any:
    """The response to a transaction, from its result.

    Parts have headers too. Their revision is that of the transaction from its first change on, and
    the one before it until then.
    """
    changed = _Changed(header.revision - _changes(request, answer))
    return _txn_response(request, answer, header, changed, large)


class _Changed:
    """The revision as the parts of a transaction see it."""

    def __init__(self, before: int) -> None:
        self._revision = before
        self._changes = False

    def header(self, changes: bool = False) -> Any:
        """The header of the next part."""
        if changes and not self._changes:
            self._changes = True
            self._revision += 1
        return ResponseHeader(revision=self._revision)


def _parts(request: Any, answer: Sequence[Any]) -> Iterable[tuple[str, Any, Any]]:
    """The parts that were applied: kind, request and result."""
    succeeded, answers = answer
    for part, result in zip(
        request.success if succeeded else request.failure, answers, strict=True
    ):
        kind = part.WhichOneof("request")
        yield kind, getattr(part, kind), result


def _changes(request: Any, answer: Sequence[Any]) -> bool:
    """Whether the transaction has changed a key."""
    return any(
        kind == "request_put"
        or (kind == "request_delete_range" and result[0])
        or (kind == "request_txn" and _changes(part, result))
        for kind, part, result in _parts(request, answer)
    )


def _txn_response(
    request: Any, answer: Sequence[Any], header: Any, changed: _Changed, large: bool
) -> Any:
    responses = []
    for kind, part, result in _parts(request, answer):
        name, response = (
            kind.replace("request", "response"),
            _part(kind, part, result, changed, large),
        )
        is_large = type(response) is Large
        responses.append(
            Large(ResponseOp(), (name, [response])) if is_large else ResponseOp(**{name: response})
        )
    if large:
        return Large(TxnResponse(header=header, succeeded=answer[0]), ("responses", responses))
    return TxnResponse(header=header, succeeded=answer[0], responses=responses)


def _part(kind: str, request: Any, result: Any, changed: _Changed, large: bool) -> Any:
    if kind == "request_put":
        return put_response(result, changed.header(changes=True), large)
    if kind == "request_delete_range":
        return delete_response(result, changed.header(changes=bool(result[0])), large)
    if kind == "request_txn":
        return _txn_response(request, result, ResponseHeader(), changed, large)
    if field := sorted_after_limit(request):
        rows = sorted(result[0], key=itemgetter(field))[: request.limit]
        if request.keys_only:
            rows = [(row[KEY], b"", *row[2:]) for row in rows]
        result = [rows, len(result[0]) > request.limit, result[2]]
    return range_response(result, changed.header(), large)
