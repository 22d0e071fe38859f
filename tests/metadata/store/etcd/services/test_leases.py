"""Leases over etcd's API."""

import pytest

from metadata.store.etcd import errors
from metadata.store.operations import TTL_SECONDS_MAX
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient


@pytest.fixture(scope="module")
def client() -> EtcdClient:
    store = VirtualStore(5)
    store.leader()
    return EtcdClient(store)


def test_keys_end_with_their_lease(client: EtcdClient) -> None:
    granted = client.ask("LeaseGrant", TTL=10)
    assert granted.TTL == 10
    client.ask("Put", key=b"a", value=b"", lease=granted.ID)
    left = client.ask("LeaseTimeToLive", member=2, ID=granted.ID, keys=True)
    assert (0 < left.TTL <= 10, left.grantedTTL, left.keys) == (True, 10, [b"a"])
    assert granted.ID in [lease.ID for lease in client.ask("LeaseLeases", member=3).leases]
    client.ask("LeaseRevoke", member=2, ID=granted.ID)
    assert client.ask("Range", key=b"a").count == 0
    gone = client.ask("LeaseTimeToLive", ID=granted.ID)
    assert (gone.TTL, gone.ID, gone.grantedTTL) == (-1, granted.ID, 0)


def test_a_lease_lives_while_it_is_renewed(client: EtcdClient) -> None:
    lease = client.ask("LeaseGrant", TTL=5, ID=77).ID
    call = client.call("LeaseKeepAlive", 2)
    for count in range(1, 5):
        client.store.service.run(3)
        call.request(ID=lease)
        client.store.run_until(lambda count=count: len(call.responses) == count)  # type: ignore[misc]
    assert {(response.ID, response.TTL) for response in call.responses} == {(77, 5)}
    client.store.service.run(8)
    call.request(ID=lease)
    call.on_last_request()
    client.store.run_until(lambda: call.ended)
    assert (call.responses[-1].TTL, call.status) == (0, (0, ""))


def test_invalid_leases_get_etcds_errors(client: EtcdClient) -> None:
    client.ask("LeaseGrant", TTL=100, ID=5)
    assert client.ask("LeaseGrant", TTL=100, ID=5) == errors.LEASE_EXISTS
    assert client.ask("LeaseGrant", TTL=TTL_SECONDS_MAX + 1) == errors.TTL_TOO_LARGE
    assert client.ask("LeaseRevoke", ID=6) == errors.LEASE_NOT_FOUND
    assert client.ask("LeaseRevoke", ID=-6) == errors.LEASE_NOT_FOUND
    assert client.ask("LeaseGrant", TTL=0).TTL > 0


def test_without_a_leader_keep_alives_end() -> None:
    store = VirtualStore(6)
    leader = store.leader()
    client = EtcdClient(store)
    follower = next(number for number in store.members if number != leader)
    for number in store.members:
        if number != follower:
            store.service.nodes[number].kill()
    store.run_until(lambda: store.members[follower].replica.state.leader is None)
    assert client.ask("LeaseKeepAlive", member=follower, ID=1) == errors.NO_LEADER
    assert client.ask("LeaseTimeToLive", member=follower, ID=1) == errors.NO_LEADER
    assert not store.members[follower].pending and not store.members[follower].reads


@pytest.mark.parametrize("seed", range(3))
def test_calls_on_leases_and_open_streams_outlast_an_election(seed: int) -> None:
    store = VirtualStore(seed)
    leader = store.leader()
    client = EtcdClient(store)
    follower = next(number for number in store.members if number != leader)
    client.ask("LeaseGrant", TTL=60, ID=1)
    store.service.run(4)
    stream = client.call("LeaseKeepAlive", follower)
    stream.requires_leader = True
    stream.request(ID=1)
    store.service.nodes[leader].kill()
    calls = []
    for _ in range(40):
        stream.request(ID=1)
        calls.append(client.call("LeaseTimeToLive", follower).request(ID=1))
        store.service.run(0.1)
    store.service.run(2)
    assert [each.TTL for each in stream.responses] == [60] * 41 and not stream.ended
    assert {call.responses[0].grantedTTL for call in calls} == {60}
    assert not store.members[follower].pending


def test_the_time_to_live_is_rounded_down_and_an_id_may_be_negative(client: EtcdClient) -> None:
    assert client.ask("LeaseGrant", TTL=10, ID=-5).ID == -5
    client.ask("Put", key=b"negative", lease=-5)
    left = client.ask("LeaseTimeToLive", member=2, ID=-5, keys=True)
    assert (left.TTL, left.keys) == (9, [b"negative"])
    assert client.ask("Range", member=3, key=b"negative").kvs[0].lease == -5
    client.ask("LeaseRevoke", ID=-5)
    assert client.ask("Range", key=b"negative").count == 0
