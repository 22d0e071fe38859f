"""Watches over etcd's API."""

from typing import Any

import pytest

from metadata.store.etcd import errors
from metadata.store.etcd.messages import (
    PutRequest,
    RequestOp,
    WatchCancelRequest,
    WatchCreateRequest,
    WatchProgressRequest,
)
from metadata.store.etcd.services import watches
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.past_deletions import PREFIXES_MAX, PastDeletions
from metadata.store.values import StoreLimits
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient, VirtualCall


@pytest.fixture(scope="module")
def client() -> EtcdClient:
    store = VirtualStore(3)
    store.leader()
    return EtcdClient(store)


def watch(client: EtcdClient, call: VirtualCall | None = None, **fields: Any) -> VirtualCall:
    """Add a watch to a stream, or to a new one."""
    call = call or client.call("Watch", 2)
    return call.request(create_request=WatchCreateRequest(**fields))


def events(client: EtcdClient, call: VirtualCall, count: int) -> list[Any]:
    """The first events of a stream."""

    def found() -> list[Any]:
        return [event for response in call.responses for event in response.events]

    client.store.run_until(lambda: len(found()) >= count)
    return found()


def test_changes_arrive_once_and_in_order(client: EtcdClient) -> None:
    call = watch(client, key=b"a", range_end=b"b", prev_kv=True)
    assert call.responses[0].created
    client.ask("Put", key=b"a1", value=b"1")
    client.ask("Put", key=b"b", value=b"outside")
    client.ask("Put", key=b"a1", value=b"2")
    client.ask("DeleteRange", key=b"a1")
    first, second, third = events(client, call, 3)
    assert (first.kv.value, first.HasField("prev_kv")) == (b"1", False)
    assert (second.kv.value, second.prev_kv.value) == (b"2", b"1")
    assert (third.type, third.kv.key, third.kv.version, third.prev_kv.value) == (1, b"a1", 0, b"2")
    call.cancel()


def test_past_changes_are_sent_from_the_first_revision_on(client: EtcdClient) -> None:
    revision = client.ask("Put", key=b"past", value=b"1").header.revision
    client.ask("Put", key=b"past", value=b"2")
    call = watch(client, key=b"past", start_revision=revision)
    assert [event.kv.value for event in events(client, call, 2)] == [b"1", b"2"]
    later = watch(client, key=b"past", start_revision=revision + 3)
    client.ask("Put", key=b"past", value=b"3")
    client.ask("Put", key=b"past", value=b"4")
    assert [event.kv.value for event in events(client, later, 1)] == [b"4"]


def test_several_watches_share_a_stream(client: EtcdClient) -> None:
    call = watch(client, key=b"x")
    watch(client, call, key=b"y", watch_id=7)
    watch(client, call, key=b"z")
    watch(client, call, key=b"z", watch_id=7)
    assert [response.watch_id for response in call.responses] == [0, 7, 1, -1]
    assert call.responses[-1].canceled
    call.request(cancel_request=WatchCancelRequest(watch_id=7))
    assert (call.responses[-1].watch_id, call.responses[-1].canceled) == (7, True)
    client.ask("Put", key=b"y", value=b"")
    client.ask("Put", key=b"z", value=b"")
    assert [event.kv.key for event in events(client, call, 1)] == [b"z"]
    call.cancel()
    assert (b"z", None) not in client.store.members[2].watchers._of_spans


def test_unwanted_kinds_of_events_are_left_out(client: EtcdClient) -> None:
    call = watch(client, key=b"f", filters=["NOPUT"])
    client.ask("Put", key=b"f", value=b"")
    client.ask("DeleteRange", key=b"f")
    assert [event.type for event in events(client, call, 1)] == [1]


def test_a_watch_of_compacted_revisions_ends_with_the_oldest_one(client: EtcdClient) -> None:
    first = client.ask("Put", key=b"c", value=b"1").header.revision
    last = client.ask("Put", key=b"c", value=b"2").header.revision
    client.ask("Compact", member=2, revision=last)
    call = watch(client, key=b"c", start_revision=first)
    client.store.run_until(lambda: len(call.responses) > 1)
    assert (call.responses[1].canceled, call.responses[1].compact_revision) == (True, last)
    assert watch(client, key=b"c", start_revision=-1).responses[0].canceled


def test_a_slow_reader_gets_the_rest_when_it_has_read(client: EtcdClient) -> None:
    call = watch(client, key=b"s")
    call.reads = False
    value = bytes(600_000)
    for _ in range(6):
        client.ask("Put", member=2, key=b"s", value=value)
    assert 0 < call.unread < len(value)
    call.read_on()
    assert len(events(client, call, 6)) == 6


def test_progress_is_reported_after_all_changes_before_it(client: EtcdClient) -> None:
    call = watch(client, key=b"p")
    revision = client.ask("Put", member=2, key=b"p", value=b"").header.revision
    call.request(progress_request=WatchProgressRequest())
    client.store.run_until(lambda: call.responses[-1].watch_id == -1)
    assert [len(response.events) for response in call.responses] == [0, 1, 0]
    assert call.responses[-1].header.revision >= revision


def test_silent_watches_are_told_how_far_they_are(
    client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watches, "PROGRESS_US", 2_000_000)
    call = watch(client, key=b"silent", progress_notify=True)
    client.store.service.run(6)
    assert [response.watch_id for response in call.responses[1:]].count(0) in (2, 3)
    call.cancel()


def test_large_changes_come_in_fragments_if_the_client_wants_that(client: EtcdClient) -> None:
    whole = watch(client, key=b"l", range_end=b"m")
    parts = watch(client, key=b"l", range_end=b"m", fragment=True, prev_kv=True)
    value = bytes(900_000)
    for key in (b"l1", b"l2", b"l3"):
        client.ask("Put", member=2, key=key, value=value)
    deletes: dict[str, Any] = {"key": b"l", "range_end": b"m"}
    client.ask("DeleteRange", member=2, **deletes)
    assert len(events(client, parts, 6)) == 6
    assert [response.fragment for response in parts.responses[-3:]] == [True, True, False]
    assert not any(response.fragment for response in whole.responses)


def test_streams_that_require_a_leader_end_without_one() -> None:
    store = VirtualStore(4)
    leader = store.leader()
    client = EtcdClient(store)
    follower = next(number for number in store.members if number != leader)
    calls = [client.call("Watch", follower) for _ in range(2)]
    calls[0].requires_leader = True
    for call in calls:
        watch(client, call, key=b"a")
    for number in store.members:
        if number != follower:
            store.service.nodes[number].kill()
    store.run_until(lambda: calls[0].ended)
    assert calls[0].status == errors.NO_LEADER
    assert not calls[1].ended


def test_a_transaction_is_one_response(client: EtcdClient) -> None:
    call = watch(client, key=b"t", range_end=b"u")
    puts = [RequestOp(request_put=PutRequest(key=key)) for key in (b"t1", b"t2")]
    client.ask("Txn", success=puts)
    events(client, call, 2)
    assert [event.kv.key for event in call.responses[1].events] == [b"t1", b"t2"]


def test_there_is_no_progress_before_the_start_of_a_watch(
    client: EtcdClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watches, "PROGRESS_US", 1_000_000)
    start = client.ask("Put", member=2, key=b"other").header.revision + 2
    call = watch(client, key=b"later", start_revision=start, progress_notify=True)
    for _ in range(2):
        call.request(progress_request=WatchProgressRequest())
        client.store.service.run(3)
        assert len(call.responses) == 1
        client.ask("Put", member=2, key=b"other")
    call.request(progress_request=WatchProgressRequest())
    client.store.service.run(3)
    assert {(each.watch_id, each.header.revision) for each in call.responses[1:]} == {
        (-1, start),
        (0, start),
    }
    call.cancel()


def test_a_quiet_watch_is_told_its_progress_before_that_is_compacted() -> None:
    store = VirtualStore(3, StoreLimits(history_revisions=20))
    store.leader()
    client = EtcdClient(store)
    quiet, unasked = watch(client, key=b"quiet", progress_notify=True), watch(client, key=b"quiet")
    for _ in range(60):
        client.ask("Put", member=2, key=b"other")
        assert quiet.responses[-1].header.revision >= store.members[2].machine.keys.compacted
    assert store.members[2].machine.keys.compacted > 20
    assert len(quiet.responses) < 15 and len(unasked.responses) == 1


def test_a_watch_resumes_in_compacted_history_if_it_has_missed_nothing() -> None:
    store = VirtualStore(3, StoreLimits(history_revisions=20))
    store.leader()
    client = EtcdClient(store)
    start = max(client.ask("Put", key=key).header.revision for key in (b"a", b"b", b"c")) + 1
    client.ask("Put", key=b"b")
    client.ask("DeleteRange", key=b"c")
    for _ in range(60):
        client.ask("Put", key=b"other")
    for key in (b"a", b"b", b"c", b"d"):
        client.ask("Put", member=2, key=key)

    def resumes(key: bytes, end: bytes) -> bool:
        call = watch(client, key=key, range_end=end, start_revision=start)
        store.run_until(lambda: len(call.responses) > 1)
        assert bool(call.responses[1].events) != bool(call.responses[1].compact_revision)
        return not call.responses[1].canceled

    spans = [(key, end) for key in (b"a", b"b", b"c", b"d") for end in (b"", key + b"z")]
    assert [span for span in spans if resumes(*span)] == spans[:2] + spans[6:]
    machine, restored = store.members[2].machine, Keyspace()
    restored.restore(machine.keys.revision, machine.keys.compacted, machine.keys.captured())
    machine.keys = restored
    assert [span for span in spans if resumes(*span)] == spans[:1]


def test_no_past_deletion_is_missed_among_very_many() -> None:
    past, keys = PastDeletions(), [b"locks/%d" % (number * 7919) for number in range(3000)]
    for revision, key in enumerate(keys, 1):
        past.add(key, revision)
    for revision, key in enumerate(keys, 1):
        assert past.may_have(key, None, revision) and past.may_have(key, key + b"\0", revision)
    assert len(past._last) <= PREFIXES_MAX and not past.may_have(b"config/", b"config0", 1)
