"""Locks and elections over etcd's API."""

from itertools import pairwise

import pytest

from metadata.store.etcd import errors
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient


@pytest.fixture(scope="module")
def client() -> EtcdClient:
    store = VirtualStore(7)
    store.leader()
    return EtcdClient(store)


def lease(client: EtcdClient, ttl: int = 100) -> int:
    granted: int = client.ask("LeaseGrant", TTL=ttl).ID
    return granted


def test_a_lock_passes_on_in_the_order_of_the_calls(client: EtcdClient) -> None:
    calls = []
    for member in (1, 2, 3):
        calls.append(client.call("Lock", member).request(name=b"l", lease=lease(client)))
        client.store.service.run(0.1)
    assert [call.ended for call in calls] == [True, False, False]
    for earlier, later in pairwise(calls):
        client.ask("Unlock", key=earlier.responses[0].key)
        client.store.run_until(lambda later=later: later.ended)  # type: ignore[misc]
    assert calls[0].responses[0].key.startswith(b"l/")


def test_who_gives_up_leaves_the_queue(client: EtcdClient) -> None:
    held = client.ask("Lock", name=b"q", lease=lease(client))
    waiting = client.call("Lock").request(name=b"q", lease=lease(client))
    last = client.call("Lock").request(name=b"q", lease=lease(client))
    client.store.service.run(0.1)
    waiting.cancel()
    client.store.service.run(0.1)
    assert client.ask("Range", key=b"q/", range_end=b"q0").count == 2
    client.ask("Unlock", key=held.key)
    client.store.run_until(lambda: last.ended)


def test_a_call_that_ends_before_its_key_exists_leaves_none(client: EtcdClient) -> None:
    owner = lease(client)
    client.call("Lock").request(name=b"early", lease=owner).cancel()
    client.store.service.run(1)
    assert client.ask("Range", key=b"early/", range_end=b"early0").count == 0


def test_a_lock_without_a_lease_gets_one(client: EtcdClient) -> None:
    key = client.ask("Lock", name=b"own").key
    assert client.ask("Range", key=key).kvs[0].lease
    assert client.ask("Lock", name=b"own", lease=404) == errors.LEASE_NOT_FOUND


def test_a_waiter_whose_lease_expires_does_not_get_the_lock(client: EtcdClient) -> None:
    held = client.ask("Lock", name=b"e", lease=lease(client))
    waiting = client.call("Lock").request(name=b"e", lease=lease(client, ttl=3))
    client.store.service.run(6)
    client.ask("Unlock", key=held.key)
    client.store.run_until(lambda: waiting.ended)
    assert waiting.status == errors.SESSION_EXPIRED


def test_an_election_is_observed(client: EtcdClient) -> None:
    assert client.ask("Leader", name=b"n") == errors.NO_ELECTED_LEADER
    observer = client.call("Observe", 3).request(name=b"n")
    first = client.ask("Campaign", name=b"n", value=b"1", lease=lease(client)).leader
    second = client.call("Campaign", 2).request(name=b"n", value=b"2", lease=lease(client))
    client.ask("Proclaim", leader=first, value=b"one")
    assert client.ask("Leader", member=2, name=b"n").kv.value == b"one"
    client.ask("Resign", leader=first)
    client.store.run_until(lambda: second.ended)
    assert client.ask("Proclaim", leader=first, value=b"late") == errors.NOT_ELECTED
    client.ask("Resign", leader=first)
    client.store.run_until(lambda: observer.responses[-1].kv.value == b"2")
    assert [each.kv.value for each in observer.responses] == [b"1", b"one", b"2"]
    assert client.ask("Resign") == errors.MISSING_LEADER_KEY
    observer.cancel()


@pytest.mark.parametrize("is_compacted", [False, True])
def test_an_observer_gets_every_proclamation_in_the_history(client, is_compacted) -> None:
    name = b"quick %d" % is_compacted
    leader = client.ask("Campaign", name=name, value=b"0", lease=lease(client)).leader
    observer = client.call("Observe").request(name=name)
    observer.reads = False
    client.store.run_until(lambda: bool(observer.responses))
    for number in range(1, 21):
        last = client.ask("Proclaim", leader=leader, value=b"%d" % number).header.revision
    if is_compacted:
        client.ask("Compact", revision=last)
    assert len(observer.responses) == 1
    observer.read_on()
    client.store.service.run(1)
    values = [int(each.kv.value) for each in observer.responses]
    assert values == ([0, 20] if is_compacted else list(range(21)))
    observer.cancel()
