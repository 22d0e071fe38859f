"""What clients did that ended a member, or held it up."""

from typing import Any

import pytest

from metadata.store.etcd import errors
from metadata.store.etcd.call import OK, GrpcStatus
from metadata.store.etcd.messages import WatchCreateRequest
from metadata.store.etcd.services import watches
from metadata.store.values import StoreLimits
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient, VirtualCall


def test_a_lock_in_a_full_store_is_refused() -> None:
    store = VirtualStore(11, StoreLimits(quota_bytes=1_000))
    store.leader()
    client = EtcdClient(store)
    waiting = client.call("Lock").request(name=b"a")
    client.ask("Put", member=2, key=b"b", value=bytes(2_000))
    store.run_until(lambda: waiting.ended)
    assert waiting.status in (OK, errors.NO_SPACE)
    assert client.ask("Lock", name=b"c") == errors.NO_SPACE


def test_a_lock_with_a_huge_name_is_refused() -> None:
    store = VirtualStore(12)
    store.leader()
    client = EtcdClient(store)
    assert client.ask("Lock", name=bytes(2_000_000)) == errors.REQUEST_TOO_LARGE
    assert client.ask("Campaign", name=bytes(2_000_000)) == errors.REQUEST_TOO_LARGE
    assert not client.ask("LeaseLeases").leases, "none was granted for it"


class Full(VirtualCall):
    """The client does not read: the next response ends the call."""

    full = False

    def send(self, response: Any) -> None:
        if self.full:
            self.end(GrpcStatus(8, "the client does not read"))
        super().send(response)


def test_a_response_to_a_watch_may_end_its_call(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watches, "PROGRESS_US", 1_000_000)
    store = VirtualStore(13)
    store.leader()
    client = EtcdClient(store)
    call = Full(client.call("Watch").method)
    create = WatchCreateRequest(key=b"a", progress_notify=True)
    call.request(create_request=create).request(create_request=create)
    call.full = True
    store.service.run(3)
    assert call.ended
    late = Full(client.call("Watch").method)
    late.full = True
    late.request(create_request=create)
    assert late.ended
    assert not len(store.members[1].watchers)


def test_a_lagging_member_reports_the_leaders_leases() -> None:
    """The leader answers, and this member has not applied the grant yet."""
    store = VirtualStore(14)
    leader = store.leader()
    follower = leader % 3 + 1
    client = EtcdClient(store)
    for lease in range(1, 30):
        client.ask("LeaseGrant", member=leader, ID=lease, TTL=50)
        call = client.call("LeaseKeepAlive", follower).request(ID=lease)
        left = client.ask("LeaseTimeToLive", member=follower, ID=lease)
        store.run_until(lambda call=call: bool(call.responses))  # type: ignore[misc]
        assert (call.responses[0].TTL, left.grantedTTL) == (50, 50)
