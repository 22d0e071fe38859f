"""Converts `KV` requests to the store's operations, or raises Rejected."""

from collections.abc import Callable
from typing import Any, Final

from metadata.store.etcd.errors import (
    EMPTY_KEY,
    INVALID_COMPARE,
    INVALID_SORT_OPTION,
    KEY_NOT_FOUND,
    LEASE_PROVIDED,
    REQUEST_TOO_LARGE,
    TOO_MANY_OPERATIONS,
    VALUE_PROVIDED,
)
from metadata.store.etcd.services.backend import Rejected
from metadata.store.operations import (
    EQUAL,
    NESTED_MAX,
    NOT_EQUAL,
    REQUEST_BYTES_MAX,
    Compare,
    Delete,
    Operation,
    Put,
    Range,
    Txn,
)
from metadata.store.state.rows import CREATED, KEY, LEASE, MODIFIED, VALUE, VERSION

REVISION_MAX: Final = 2**63 - 1
ENVELOPE_BYTES: Final = 17
"""etcd adds this many bytes to a request before it checks the size limit."""
SORTED_BY: Final = (KEY, VERSION, CREATED, MODIFIED, VALUE)
"""The field of a row for each `RangeRequest.SortTarget`."""
_COMPARED: Final = (
    (VERSION, "version"),
    (CREATED, "create_revision"),
    (MODIFIED, "mod_revision"),
    (VALUE, "value"),
    (LEASE, "lease"),
)
"""For each `Compare.CompareTarget`, the field of a row, and the operand's field in `Compare`."""
_NOT_SORTED, _ASCENDING, _DESCENDING = range(3)


def size_of(write: Any) -> int:
    """Return the size of a write request in bytes, or raise Rejected if it exceeds the limit."""
    size: int = write.ByteSize()
    if size + ENVELOPE_BYTES > REQUEST_BYTES_MAX:
        raise Rejected(REQUEST_TOO_LARGE)
    return size


def end_of(range_end: bytes) -> bytes | None:
    """Convert etcd's `range_end` to the end of a `Range`.

    Empty becomes None, for a single key. A zero byte becomes b"", for all keys from the first on.
    """
    if not range_end:
        return None
    return b"" if range_end == b"\0" else range_end


def _key_of(request: Any) -> bytes:
    key: bytes = request.key
    if not key:
        raise Rejected(EMPTY_KEY)
    return key


def limited_before_sorting(request: Any) -> bool:
    """Return whether the limit applies before the sort, as etcd does without a sort order.

    Then only the first `limit` + 1 keys are read and sorted.
    """
    bounds = (
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    )
    return request.sort_order == _NOT_SORTED and request.limit > 0 and not any(bounds)


def sorted_after_limit(request: Any) -> int:
    """Return the field by which the keys for a RangeRequest must be sorted after its limit was
    applied, as etcd does when a request has a sort target but no sort order. Return KEY if no such
    sort is needed."""
    return SORTED_BY[request.sort_target] if limited_before_sorting(request) else KEY


def range_of(request: Any) -> Range:
    """Convert etcd's RangeRequest to the store's `Range` operation. If etcd would apply the
    request's limit before its sort (`limited_before_sorting`), the operation reads in key order,
    and the caller must sort the result."""
    if not (0 <= request.sort_order <= _DESCENDING and 0 <= request.sort_target < len(SORTED_BY)):
        raise Rejected(INVALID_SORT_OPTION)
    return Range(
        _key_of(request),
        end_of(request.range_end),
        max(0, request.limit),
        max(0, request.revision),
        request.keys_only,
        request.count_only,
        KEY if limited_before_sorting(request) else SORTED_BY[request.sort_target],
        request.sort_order == _DESCENDING,
        _bounds(request.min_mod_revision, request.max_mod_revision),
        _bounds(request.min_create_revision, request.max_create_revision),
    )


def _bounds(low: int, high: int) -> tuple[int, int]:
    """Normalize a filter on revisions. 0 means no limit; a negative maximum matches nothing."""
    return (REVISION_MAX, 0) if high < 0 else (max(0, low), high)


def put_of(request: Any) -> Put:
    """Validate a PutRequest, and convert it to the store's operation."""
    key, value, lease = _key_of(request), request.value, request.lease
    if request.ignore_value and value:
        raise Rejected(VALUE_PROVIDED)
    if request.ignore_lease and lease:
        raise Rejected(LEASE_PROVIDED)
    return Put(key, value, lease, request.prev_kv, request.ignore_value, request.ignore_lease)


def delete_of(request: Any) -> Delete:
    """Validate a DeleteRangeRequest, and convert it to the store's operation."""
    return Delete(_key_of(request), end_of(request.range_end), request.prev_kv)


def txn_of(request: Any, nested: int = 0) -> Txn:
    """Validate a TxnRequest, and convert it to the store's transaction. `nested` is its depth."""
    if nested >= NESTED_MAX:
        raise Rejected(TOO_MANY_OPERATIONS)
    return Txn(
        tuple([_compare_of(each) for each in request.compare]),
        tuple([_operation_of(each, nested + 1) for each in request.success]),
        tuple([_operation_of(each, nested + 1) for each in request.failure]),
    )


def _compare_of(compare: Any) -> Compare:
    if not (0 <= compare.target < len(_COMPARED) and EQUAL <= compare.result <= NOT_EQUAL):
        raise Rejected(INVALID_COMPARE)
    field, name = _COMPARED[compare.target]
    operand = getattr(compare, name)
    return Compare(_key_of(compare), end_of(compare.range_end), field, compare.result, operand)


def _range_in_txn(request: Any) -> Range:
    """Convert a RangeRequest inside a transaction to the store's `Range` operation.

    If the result must be sorted after the limit is applied, read one key more than the limit, as
    etcd does. Also read the values, which may be the sort field.
    """
    wanted = range_of(request)
    if sorted_after_limit(request):
        return wanted._replace(limit=min(wanted.limit + 1, REVISION_MAX), keys_only=False)
    return wanted


def _operation_of(request: Any, nested: int) -> Operation:
    kind = request.WhichOneof("request")
    if kind == "request_txn":
        return txn_of(request.request_txn, nested)
    if kind is None:
        raise Rejected(KEY_NOT_FOUND)
    return _OPERATIONS[kind](getattr(request, kind))


_OPERATIONS: Final[dict[str, Callable[[Any], Operation]]] = {
    "request_range": _range_in_txn,
    "request_put": put_of,
    "request_delete_range": delete_of,
}
