"""The store behind the fixture `metadata_store`: new for each test, and unavailable on request."""

import pytest

from jepsen.live.fixture_store import new_store, store_members
from metadata import Unavailable, blocking

pytestmark = pytest.mark.live

PATIENCE_S = 60


@pytest.fixture(scope="module")
def members(tmp_path_factory):
    with store_members(tmp_path_factory.mktemp("store")) as members:
        yield members


def test_a_store_inherits_nothing_but_the_processes(members):
    with new_store(members) as cluster:
        for _ in range(3):  # Each is larger than a segment of the write-ahead log.
            cluster.client.put("key", b"x" * 1_400_000, lease=cluster.client.grant(600))
        cluster.client.add_user("root", "password")
        cluster.cut_off_clients()
        cluster.cut_off(cluster.addresses[0])
        cluster.unavailable()
        kept = members.pids[:2]
        members.kill(3)
    with (
        new_store(members) as cluster,
        blocking.connect(cluster.addresses[0], timeout=PATIENCE_S) as store,
    ):
        assert (store.count(), store.leases(), [*store.users()]) == (0, [], [])
        assert store.put("first", "") == 2
        assert cluster.leader() and members.pids[:2] == kept


def test_calls_fail_without_a_wait_while_it_is_unavailable(members):
    with (
        new_store(members) as cluster,
        blocking.connect(*cluster.addresses, timeout=PATIENCE_S) as store,
        store.watch("key", timeout=PATIENCE_S) as events,
    ):

        def lock():
            with store.lock("lock"):
                pass

        for value in (b"without a session", b"with one"):
            with cluster.unavailable():
                with cluster.unavailable():
                    assert store.status()
                for call in (
                    lambda: store.put("key", "refused"),
                    store.count,
                    lock,
                    cluster.client.count,
                ):
                    with pytest.raises(
                        Unavailable, match="the test has made the store unavailable"
                    ):
                        call()
            store.put("key", value)
            assert next(events).value == value
        cluster.unavailable()
        cluster.heal()
        lock()
