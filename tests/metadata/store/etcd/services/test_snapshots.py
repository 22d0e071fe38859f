"""Snapshots over etcd's API: one part at a time, and not for ever."""

import pytest

from metadata.store.etcd.errors import TIMED_OUT, TOO_MANY_REQUESTS
from metadata.store.etcd.snapshots import read
from metadata.store.snapshots import IDLE_US, OPEN_MAX
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient, VirtualCall


@pytest.fixture
def client() -> EtcdClient:
    client = EtcdClient(VirtualStore(10))
    for number in range(3):
        client.ask("Put", key=b"%d" % number, value=bytes(100_000))
    return client


def unread(client: EtcdClient) -> VirtualCall:
    """A snapshot whose first part has arrived."""
    call = client.call("Snapshot")
    call.reads = False
    call.request()
    client.store.run_until(lambda: call.unread > 0)
    return call


def test_the_next_part_follows_when_the_client_has_taken_the_last(client: EtcdClient) -> None:
    call = unread(client)
    parts = 0
    while not call.ended:
        client.store.run_until(lambda: call.unread > 0)
        parts += 1
        assert len(call.responses) == parts
        call.unread = 0
        call.on_drained()
    assert parts > 3
    file = b"".join([response.blob for response in call.responses])
    assert [row[0] for row in read(file).keys.rows(b"\0", b"")] == [b"0", b"1", b"2"]


def test_few_are_sent_at_a_time_and_none_for_ever(client: EtcdClient) -> None:
    calls = [unread(client) for _ in range(OPEN_MAX)]
    assert client.ask("Snapshot") == TOO_MANY_REQUESTS
    client.store.service.run(2 * IDLE_US / 1e6 + 1)
    assert {call.status for call in calls} == {TIMED_OUT}
    call = client.call("Snapshot").request()
    client.store.run_until(lambda: call.ended)
    assert call.responses[-1].remaining_bytes == 0


@pytest.mark.parametrize("restarted", [False, True])
def test_a_member_without_a_majority_sends_nothing(client: EtcdClient, restarted) -> None:
    for number in (1, 2, 3) if restarted else (2, 3):
        client.store.service.nodes[number].kill()
    if restarted:
        client.store.start(1)
        client.connect(1)
    call = client.call("Snapshot").request()
    client.store.run_until(lambda: call.ended)
    assert call.status == TIMED_OUT and not call.responses
