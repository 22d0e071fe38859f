"""Reads, writes and transactions over etcd's API."""

from typing import Any

import pytest

from metadata.store.etcd import errors
from metadata.store.etcd.messages import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from metadata.store.operations import KEY_BYTES_MAX, NESTED_MAX, VALUE_BYTES_MAX
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient


@pytest.fixture(scope="module")
def client() -> EtcdClient:
    store = VirtualStore(1)
    store.leader()
    return EtcdClient(store)


def test_a_value_is_read_back_with_its_revisions(client: EtcdClient) -> None:
    first = client.ask("Put", key=b"read", value=b"1").header.revision
    second = client.ask("Put", member=2, key=b"read", value=b"2", prev_kv=True)
    assert (second.prev_kv.value, second.header.revision) == (b"1", first + 1)
    answer = client.ask("Range", member=3, key=b"read")
    (found,) = answer.kvs
    assert (found.value, found.create_revision, found.mod_revision) == (b"2", first, first + 1)
    assert (found.version, answer.count, answer.header.revision) == (2, 1, first + 1)
    assert client.ask("Range", key=b"read", revision=first).kvs[0].value == b"1"


def test_headers_name_the_member_and_the_term(client: EtcdClient) -> None:
    headers = [client.ask("Range", member=number, key=b"a").header for number in (1, 2, 3)]
    assert len({header.member_id for header in headers}) == 3
    assert len({(header.cluster_id, header.raft_term) for header in headers}) == 1
    assert headers[0].raft_term > 0


def test_without_an_order_the_limit_applies_before_sorting(client: EtcdClient) -> None:
    for number in (3, 1, 2):
        client.ask("Put", key=b"sort-%d" % number, value=b"%d" % -number)
    span: dict[str, Any] = {
        "key": b"sort-",
        "range_end": b"sort.",
        "limit": 2,
        "sort_target": "CREATE",
    }
    answer = client.ask("Range", **span)
    assert [kv.key for kv in answer.kvs] == [b"sort-3", b"sort-1"], "etcd takes one more"
    assert answer.more
    ordered = client.ask("Range", sort_order="DESCEND", **span)
    assert [kv.key for kv in ordered.kvs] == [b"sort-2", b"sort-1"]


def test_no_revision_is_below_a_negative_one(client: EtcdClient) -> None:
    client.ask("Put", key=b"bound", value=b"")
    for name in ("max_mod_revision", "max_create_revision"):
        answer = client.ask("Range", key=b"bound", **{name: -1})
        assert (len(answer.kvs), answer.count) == (0, 1)
    assert len(client.ask("Range", key=b"bound", min_mod_revision=-1).kvs) == 1


def test_a_zero_byte_as_the_end_means_all_later_keys(client: EtcdClient) -> None:
    client.ask("Put", key=b"\xff\xff", value=b"")
    answer = client.ask("Range", key=b"\xff", range_end=b"\0", count_only=True)
    assert (answer.count, len(answer.kvs)) == (1, 0)


def test_parts_of_a_transaction_have_the_revision_at_their_turn(client: EtcdClient) -> None:
    before = client.ask("Put", key=b"txn", value=b"").header.revision
    answer = client.ask(
        "Txn",
        compare=[Compare(key=b"txn", target="MOD", result="EQUAL", mod_revision=before)],
        success=[
            RequestOp(request_range=RangeRequest(key=b"txn")),
            RequestOp(request_delete_range=DeleteRangeRequest(key=b"missing")),
            RequestOp(request_put=PutRequest(key=b"txn", value=b"new")),
            RequestOp(
                request_txn=TxnRequest(
                    success=[RequestOp(request_range=RangeRequest(key=b"txn"))],
                )
            ),
        ],
        failure=[RequestOp(request_put=PutRequest(key=b"other", value=b""))],
    )
    assert answer.succeeded
    read, deleted, put, nested = answer.responses
    assert read.response_range.header.revision == before
    assert deleted.response_delete_range.header.revision == before
    assert put.response_put.header.revision == before + 1
    inner = nested.response_txn
    assert (inner.succeeded, inner.header.revision) == (True, 0)
    assert inner.responses[0].response_range.kvs[0].value == b"new"
    assert answer.header.revision == before + 1


def test_a_transaction_that_only_reads_is_not_written(client: EtcdClient) -> None:
    machine, replica = client.store.members[1].machine, client.store.members[1].replica
    # A new store writes its feature level and its members by itself.
    client.store.run_until(lambda: machine.level > 1 and bool(machine.members.listed))
    client.ask("Range", key=b"a")  # the member applies all that is committed
    before = replica.applied
    reads = [RequestOp(request_range=RangeRequest(key=b"a"))]
    assert client.ask("Txn", success=reads).succeeded
    assert replica.applied == before


def test_deleted_keys_are_returned(client: EtcdClient) -> None:
    client.ask("Put", key=b"gone", value=b"1")
    answer = client.ask("DeleteRange", key=b"gone", prev_kv=True)
    assert (answer.deleted, answer.prev_kvs[0].value) == (1, b"1")


def test_compaction(client: EtcdClient) -> None:
    revision = client.ask("Put", key=b"compacted", value=b"").header.revision
    client.ask("Put", key=b"compacted", value=b"")
    assert client.ask("Compact", revision=revision + 1).header.revision == revision + 1
    assert client.ask("Compact", revision=revision + 1) == errors.COMPACTED
    assert client.ask("Compact", revision=revision + 100) == errors.FUTURE_REVISION
    assert client.ask("Range", key=b"compacted", revision=revision) == errors.COMPACTED
    assert client.ask("Range", key=b"a", revision=revision + 100) == errors.FUTURE_REVISION


def _nested(depth: int) -> TxnRequest:
    txn = TxnRequest(success=[RequestOp(request_put=PutRequest(key=b"deep"))])
    for _ in range(depth):
        txn = TxnRequest(success=[RequestOp(request_txn=txn)])
    return txn


PUT = RequestOp(request_put=PutRequest(key=b"a"))


@pytest.mark.parametrize(
    "method, fields, status",
    [
        ("Range", {}, errors.EMPTY_KEY),
        ("Range", {"key": b"a", "sort_order": 7}, errors.INVALID_SORT_OPTION),
        ("Range", {"key": b"a", "sort_target": 9}, errors.INVALID_SORT_OPTION),
        ("Put", {"value": b"1"}, errors.EMPTY_KEY),
        ("Put", {"key": bytes(KEY_BYTES_MAX + 1)}, errors.REQUEST_TOO_LARGE),
        ("Put", {"key": b"a", "value": bytes(VALUE_BYTES_MAX + 1)}, errors.REQUEST_TOO_LARGE),
        ("Put", {"key": b"a", "value": b"1", "ignore_value": True}, errors.VALUE_PROVIDED),
        ("Put", {"key": b"a", "lease": 1, "ignore_lease": True}, errors.LEASE_PROVIDED),
        ("Put", {"key": b"missing", "ignore_value": True}, errors.KEY_NOT_FOUND),
        ("Put", {"key": b"a", "lease": 99}, errors.LEASE_NOT_FOUND),
        ("Put", {"key": b"a", "lease": -1}, errors.LEASE_NOT_FOUND),
        ("DeleteRange", {}, errors.EMPTY_KEY),
        ("DeleteRange", {"key": b"a", "range_end": bytes(KEY_BYTES_MAX)}, errors.REQUEST_TOO_LARGE),
        ("Txn", {"compare": [Compare()]}, errors.EMPTY_KEY),
        ("Txn", {"compare": [Compare(key=b"a", target=9)]}, errors.INVALID_COMPARE),
        ("Txn", {"compare": [Compare(key=b"a", result=9)]}, errors.INVALID_COMPARE),
        ("Txn", {"success": [RequestOp()]}, errors.KEY_NOT_FOUND),
        ("Txn", {"success": [PUT, PUT]}, errors.DUPLICATE_KEY),
        ("Txn", {"success": [PUT] * 129}, errors.TOO_MANY_OPERATIONS),
        ("Txn", {"success": _nested(NESTED_MAX).success}, errors.TOO_MANY_OPERATIONS),
    ],
)
def test_invalid_requests_get_etcds_errors(
    client: EtcdClient, method: str, fields: dict[str, Any], status: object
) -> None:
    assert client.ask(method, **fields) == status


def test_without_a_majority_requests_time_out() -> None:
    store = VirtualStore(2)
    leader = store.leader()
    client = EtcdClient(store)
    for number in store.members:
        if number != leader:
            store.service.nodes[number].kill()
    assert client.ask("Put", member=leader, key=b"a", value=b"") == errors.TIMED_OUT
    assert client.ask("Range", member=leader, key=b"a") == errors.TIMED_OUT
    assert client.ask("Range", member=leader, key=b"a", serializable=True).count == 0
    assert not len(store.members[leader].pending)
