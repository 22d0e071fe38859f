"""A restarted member answers no stale read before it has caught up."""

from math import inf

import pytest

from metadata.store.errors import Unavailable
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.health import probes_of
from metadata.store.operations import Put, Range
from metadata.store.reads import Reads
from metadata.store.state.members import ListedMember
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient
from tests.metadata.store.security.users import Client


def restarted_alone(*values, snapshot=False):
    """Only member 1 runs. The key `a` got these values, and a snapshot may have the first."""
    store = VirtualStore(1)
    store.leader()
    replica = store.members[1].replica
    for value in values:
        store.do(1, Put(b"a", value))
        if snapshot and value == values[0]:
            store.run_until(lambda: replica.hasten_snapshot(replica.applied))
    store.service.run(2)
    for node in store.service.nodes.values():
        node.kill()
    store.start(1)
    return store


@pytest.mark.parametrize("snapshot", [False, True])
def test_stale_reads_of_clients_wait_until_the_member_has_caught_up(snapshot):
    store = restarted_alone(b"old", b"new", snapshot=snapshot)
    etcd = EtcdClient(store)
    own = Client(store, 1).send("read", [list(Range(b"a")), None])
    read = etcd.call("Range").request(key=b"a", serializable=True)
    hashed = etcd.call("HashKV").request()
    watch = etcd.call("Watch").request(create_request={"key": b"a"})
    pages = []
    for path in ("/livez", "/readyz/serializable_read"):
        probes_of(EtcdBackend(store.members[1], "cluster"))[path]({}, pages.append)
    store.service.run(1)
    assert not any([own, read.responses, hashed.responses, watch.responses])
    assert [page.status for page in pages] == [200, 503]
    store.start(2)
    store.run_until(lambda: all([own, read.ended, hashed.ended, watch.responses]))
    assert own[0].value[1][0][0][1] == read.responses[0].kvs[0].value == b"new"
    assert hashed.responses[0].hash_revision == 3
    store.do(1, Put(b"a", b"newer"))
    store.service.run(1)
    assert [event.kv.value for each in watch.responses for event in each.events] == [b"newer"]


def test_it_catches_up_without_a_read_and_then_needs_no_majority():
    store = restarted_alone(b"1")

    async def refused(nursery):
        with pytest.raises(Unavailable, match="has not caught up"):
            await virtual_hosts.local(store, 1, nursery).get("a", max_age=inf)

    async def served(nursery):
        assert (await virtual_hosts.local(store, 1, nursery).get("a", max_age=inf)).value == b"1"

    virtual_hosts.run(store, refused)
    store.service.nodes[1].kill()
    store.start(1)
    store.start(2)
    store.leader()
    store.service.run(2)
    store.service.nodes[2].kill()
    store.service.run(5)
    virtual_hosts.run(store, served)


def test_a_store_that_was_never_written_reads_as_empty():
    store = restarted_alone()
    assert store.members[1].replica.log.last().index
    assert EtcdClient(store).ask("Range", key=b"a", serializable=True).count == 0


def test_a_member_that_is_not_among_the_first_ones_catches_up_too(monkeypatch):
    monkeypatch.setattr(
        "tests.kits.store.virtual.listed",
        lambda each: ListedMember(each.node, b"x" * 16, "a:1"),
    )
    assert not VirtualStore(1).members[1].reads.need_not_ask(None)


def test_the_mutant_that_trusts_its_state_after_a_restart_is_noticed(monkeypatch):
    monkeypatch.setattr(Reads, "is_catching_up", lambda self: False)
    with pytest.raises(AssertionError, match=r"not any|not True"):
        test_stale_reads_of_clients_wait_until_the_member_has_caught_up(snapshot=False)
