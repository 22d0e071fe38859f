"""What a running holder can rely on, through every API, as a client and as a member."""

from contextlib import ExitStack
from uuid import uuid4

import pytest

from jepsen.clients.client import Failed
from jepsen.clients.lock_holders import EMBEDDABLE, PREFIX, connected, opened
from jepsen.live.fixture_store import store_cluster
from metadata import LeaseLost, Locked, blocking
from tests.kits.live.waiting import wait_for
from tests.kits.store.ways_to_hold import WAYS

pytestmark = pytest.mark.live

PATIENCE_S = 60
each_way = pytest.mark.parametrize(("api", "role"), WAYS)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with store_cluster(tmp_path_factory.mktemp("store")) as cluster:
        cluster.system.kill(3)  # The tests run this member in their own process.
        yield cluster


def direct(cluster, node):
    return cluster.system.links.listens_at(node, cluster.system.clients[node])


@pytest.fixture
def program(cluster, api, role):
    def third(module):
        directory = cluster.system.directory / "3"
        return module.open(directory, cluster.addresses[2], listen=direct(cluster, 3))

    def start(ttl):
        if role == "member":
            hold = stack.enter_context(opened(api, third, ttl))
        else:
            stack.enter_context(third(blocking))
            hold = stack.enter_context(connected(api, cluster.addresses, ttl))
        cluster.heal()
        return hold

    with ExitStack() as stack:
        yield start


def lost(api):
    return pytest.raises(LeaseLost if api in EMBEDDABLE else Failed)


@each_way
def test_a_holder_is_told_when_its_key_is_deleted(cluster, program, api):
    hold, name = program(ttl=600), uuid4().hex
    with lost(api), hold(name, PATIENCE_S) as holder:
        assert holder.works()
        with pytest.raises(Locked), cluster.client.lock(PREFIX + name, wait=0):
            pass
        cluster.client.delete(prefix=PREFIX + name)
        wait_for(lambda: not holder.works(), PATIENCE_S, "the holder's end")
    with hold(name, PATIENCE_S) as again:
        assert again.token > holder.token
    wait_for(lambda: not cluster.client.leader(PREFIX + name), PATIENCE_S, "the release")


@pytest.mark.guard
@each_way
def test_a_holder_that_is_cut_off_stops_before_the_next_begins(cluster, program, api):
    hold, name, seen = program(ttl=3), uuid4().hex, None
    with blocking.connect(direct(cluster, 1), timeout=PATIENCE_S) as rival:
        with lost(api), hold(name, PATIENCE_S) as holder:
            with cluster.cut_off_clients(), cluster.cut_off(cluster.addresses[2]):
                with rival.lock(PREFIX + name, ttl=600, wait=PATIENCE_S) as later:
                    seen = holder.works(), later.token > holder.token
    assert seen == (False, True), "it works beside its successor"


@pytest.mark.soak
@each_way
def test_a_holder_outlasts_the_freezing_of_another_member(cluster, program):
    """A client is connected to that member."""
    hold, name, ttl = program(ttl=5), uuid4().hex, 5
    with hold(name, PATIENCE_S) as holder:
        cluster.system.pause(1)
        try:
            client = cluster.client
            client.put(name, "", lease=client.grant(ttl))
            wait_for(lambda: not client.get(name), PATIENCE_S, "the end of an unrenewed lease")
        finally:
            cluster.system.resume(1)
        assert holder.works()


@pytest.mark.guard
@pytest.mark.parametrize(("api", "role"), [("asyncio", "client")])
def test_a_holder_that_is_not_told_is_caught(cluster, program, api, monkeypatch):
    monkeypatch.setattr("metadata.aio._Cancellation.request", lambda self: None)
    with pytest.raises(AssertionError, match="beside its successor"):
        test_a_holder_that_is_cut_off_stops_before_the_next_begins(cluster, program, api)
