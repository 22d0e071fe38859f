"""Responses that are sent in pieces are those that would be sent at once."""

import json
import tracemalloc
from typing import Any

import pytest

from metadata.store.etcd import errors
from metadata.store.etcd.gateway.json_messages import write, write_pieces
from metadata.store.etcd.messages import TxnRequest, TxnResponse
from metadata.store.etcd.pieces import as_protobuf
from metadata.store.etcd.services import sending
from metadata.store.etcd.services.requests import txn_of
from metadata.store.etcd.services.responses import txn_response
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.transactions import perform
from tests.kits.own_process import in_own_process
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient

ALL: dict[str, Any] = {"key": b"k", "range_end": b"l"}


def filled(count: int, size: int) -> EtcdClient:
    store = VirtualStore(1, nodes=1, snapshot_entries=1_000)
    store.leader()
    client = EtcdClient(store)
    step = 100 if size < 1_000 else 1
    for first in range(0, count, step):
        puts = [{"key": b"k%05d" % n, "value": bytes(size)} for n in range(first, first + step)]
        client.ask("Txn", success=[{"request_put": put} for put in puts])
    return client


@pytest.mark.parametrize("size", [0, 5, 100_001])
def test_both_encodings_have_the_content_of_the_whole_message(size: int) -> None:
    keys = Keyspace()
    for name in (b"k1", b"k2", b"k3", b"m"):
        keys.put(name, bytes(range(256)) * (size // 256) + bytes(size % 256), 0)
    keys.commit()
    inner = [{"request_range": {"key": b"x"}}, {"request_delete_range": {**ALL, "prev_kv": True}}]
    request = TxnRequest(
        success=[
            {"request_range": {**ALL, "limit": 2, "sort_target": "VALUE"}},
            {"request_range": {**ALL, "keys_only": True}},
            {"request_put": {"key": b"m", "prev_kv": True}},
            {"request_put": {"key": b"n", "prev_kv": True}},
            {"request_txn": {"success": inner}},
            {"request_txn": {}},
        ]
    )
    answer, header = perform(keys, txn_of(request)), TxnResponse(header={"revision": 3}).header
    whole, large = (txn_response(request, answer, header, each) for each in (False, True))
    assert TxnResponse.FromString(b"".join(as_protobuf(large))) == whole
    assert json.loads(b"".join(write_pieces(large))) == json.loads(write(whole))


@in_own_process
def test_readers_that_wait_have_no_copy_and_get_the_keys_as_they_were() -> None:
    client = filled(20, 200_000)
    tracemalloc.start()
    try:
        calls = [client.call("Range") for _ in range(5)]
        for call in calls:
            call.reads = False
            call.request(**ALL)
        client.store.service.run(1)
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used < 2_000_000, "what was sent, of 20 MB"
    client.ask("DeleteRange", **ALL)
    client.ask("Compact", revision=client.ask("Put", key=b"a").header.revision)
    calls[0].read_on()
    client.store.run_until(lambda: calls[0].ended)
    assert [len(each.value) for each in calls[0].responses[0].kvs] == [200_000] * 20
    client.store.service.run(2.1 * sending.STALLED_US / 1e6)
    assert calls[1].status == errors.TIMED_OUT, "it keeps what was compacted"


def test_others_are_answered_during_a_long_read() -> None:
    client = filled(1_000, 1)
    call = client.call("Range").request(**ALL, serializable=True, sort_order="DESCEND")
    other = client.call("Range").request(key=b"k00001", serializable=True)
    assert (call.ended, other.ended) == (False, True)
    client.store.run_until(lambda: call.ended)
    assert [each.key for each in call.responses[0].kvs] == [b"k%05d" % n for n in range(1_000)][
        ::-1
    ]


@pytest.mark.parametrize(("count", "size"), [(1_000, 1), (5, 400_000)])
def test_a_large_deletion_is_one_response_and_others_follow_it(count: int, size: int) -> None:
    client = filled(count, size)
    call, filtered = client.call("Watch"), client.call("Watch")
    call.request(create_request={**ALL, "prev_kv": True})
    filtered.request(create_request={**ALL, "prev_kv": True, "filters": ["NODELETE"]})
    call.reads = False
    deleted = client.ask("DeleteRange", **ALL, prev_kv=True)
    client.store.run_until(lambda: call.unread > 0)
    call.request(cancel_request={"watch_id": 0})
    call.read_on()
    client.store.run_until(lambda: call.responses[-1].canceled)
    _, changes, _ = call.responses
    assert [event.prev_kv for event in changes.events] == list(deleted.prev_kvs)
    assert deleted.deleted == len(deleted.prev_kvs) == count
    assert len(filtered.responses) == 1
