"""Converts the results of the store's operations to the responses of `KV`.

With `large`, a response is a `pieces.Large` that refers to the rows; otherwise it has copies.
"""

from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any

from metadata.store.etcd.messages import (
    DeleteRangeResponse,
    KeyValue,
    PutResponse,
    RangeResponse,
    ResponseHeader,
    ResponseOp,
    TxnResponse,
)
from metadata.store.etcd.pieces import Large
from metadata.store.etcd.services.requests import sorted_after_limit
from metadata.store.state.packing import VIEW_BYTES, row_of
from metadata.store.state.results import RangeRows
from metadata.store.state.rows import KEY, VALUE, Row


def one_key_response(packed: bytes | None, header: Any) -> Any:
    """Build the response to a read of one key. `packed` is None if the key does not exist.

    The fields are set one by one, which takes half the time of the constructors.
    """
    response = RangeResponse()
    response.header.CopyFrom(header)
    if packed is not None:
        response.count = 1
        kv = response.kvs.add()
        kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease = row_of(packed)
    return response


def key_value(row: Row) -> Any:
    """Convert a row, which is one version of a key, to etcd's `KeyValue`."""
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
    """Convert a row (one version of a key) to etcd's `KeyValue` message.

    If the value is long, or is a memoryview, return a `pieces.Large` wrapper instead. That refers
    to the value without copying it, and is encoded piece by piece.
    """
    if type(row[VALUE]) is bytes and len(row[VALUE]) <= VIEW_BYTES:
        return key_value(row)
    return Large(key_value((row[KEY], b"", *row[2:])), ("value", [memoryview(row[VALUE])]))


class _KeyValues:
    """Rows as the `KeyValue` items of a `Large` response, made anew for each iteration."""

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
    """Build a RangeResponse from a read's result: the rows, whether more follow, and the count."""
    rows, more, count = answer
    return _with_rows(RangeResponse(header=header, more=more, count=count), "kvs", rows, large)


def put_response(previous: Row | None, header: Any, large: bool) -> Any:
    """Build a PutResponse, with the key's previous version if the store returned one."""
    if previous is None:
        return PutResponse(header=header)
    if large:
        return Large(PutResponse(header=header), ("prev_kv", [large_key_value(previous)]))
    return PutResponse(header=header, prev_kv=key_value(previous))


def delete_response(answer: Sequence[Any], header: Any, large: bool) -> Any:
    """Build a DeleteRangeResponse from the count of deleted keys and their previous rows."""
    count, rows = answer
    return _with_rows(DeleteRangeResponse(header=header, deleted=count), "prev_kvs", rows, large)


def txn_response(request: Any, answer: Sequence[Any], header: Any, large: bool) -> Any:
    """Build a TxnResponse from a transaction's result.

    Each operation's response has a header too. As in etcd, it has the revision before the
    transaction until an operation changes a key. For example, if [get, put, get] commits as
    revision 8, the three headers have 7, 8 and 8.
    """
    changed = _Changed(header.revision - _changes(request, answer))
    return _txn_response(request, answer, header, changed, large)


class _Changed:
    """Tracks the revision that each operation of a transaction reports in its header."""

    def __init__(self, before: int) -> None:
        self._revision = before
        self._changes = False

    def header(self, changes: bool = False) -> Any:
        """Return the response header for the next operation of an etcd transaction. `changes` says
        whether that operation changed a key.

        Headers carry the store's revision from before the transaction until an operation changes a
        key, and that revision plus one from then on.
        """
        if changes and not self._changes:
            self._changes = True
            self._revision += 1
        return ResponseHeader(revision=self._revision)


def _parts(request: Any, answer: Sequence[Any]) -> Iterable[tuple[str, Any, Any]]:
    """Yield the kind, request and result of each operation in the branch that was applied."""
    succeeded, answers = answer
    for part, result in zip(
        request.success if succeeded else request.failure, answers, strict=True
    ):
        kind = part.WhichOneof("request")
        yield kind, getattr(part, kind), result


def _changes(request: Any, answer: Sequence[Any]) -> bool:
    """Return whether the transaction changed any key."""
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
