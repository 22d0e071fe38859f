"""The embedded store on the brokers' own engine and disks, beside partitions."""

from random import Random

import pytest

from metadata.cluster.quorum.groups import STORE_GROUP
from metadata.store.errors import Compacted, NoSpace
from metadata.store.operations import Delete, Grant, Put
from metadata.store.snapshots import GAP
from metadata.store.state.untrusted import restored
from metadata.store.values import StoreLimits
from metadata.store.writes import Writes
from partitions.broker import recover
from partitions.testing import SimCluster
from raftlog.disk.forced_recovery import TERM_JUMP
from raftlog.disk.properties import read_properties
from raftlog.types import HardState
from tests.kits.sim.scraping import told
from tests.kits.sim.store import SETTINGS, member, value, write
from tests.partitions.sim.forced_recovery import WAL_SEGMENT_BYTES, force_all


def test_what_was_written_survives_a_power_cut_and_a_forced_recovery() -> None:
    cluster = SimCluster(1, settings=SETTINGS)
    cluster.start()
    assert cluster.run(write(cluster, 1, Put(b"a", b"1"))) == 2
    for broker in cluster.running():
        broker.crash()
    cluster.start()
    assert cluster.run(value(cluster, 2, b"a")) == b"1"
    cluster.run(write(cluster, 3, Put(b"a", b"2")))

    cluster.run(value(cluster, 3, b"a"))
    for broker in cluster.running():
        broker.crash()
    names = [copy.name for copy in force_all(cluster.brokers[3].disk).copies]
    assert names == ["metadata", "store"]
    cluster.brokers[3].start()
    assert cluster.run(value(cluster, 3, b"a")) == b"2"
    assert cluster.run(write(cluster, 3, Put(b"a", b"3"))) > GAP


def raise_terms(disk) -> None:
    """Do to the store's group what a restore from volume snapshots does."""
    found = recover.opened(disk, read_properties(disk), WAL_SEGMENT_BYTES, (), Random(1))
    term = found.known[STORE_GROUP].hard_state.term + TERM_JUMP
    found.wal.stage_hard_state(STORE_GROUP, HardState(term, None))
    found.write()
    found.close(clean=True)


def test_revisions_jump_once_after_a_restore_from_volume_snapshots() -> None:
    cluster = SimCluster(1, settings=SETTINGS)
    cluster.start()
    cluster.run(write(cluster, 1, Grant(7, 600)))
    for operation in Put(b"a", b"0"), Put(b"a", b"1", 7), Put(b"b", b""), Delete(b"b"):
        seen = cluster.run(write(cluster, 1, operation))
    for is_restored in True, False:
        for broker in cluster.running():
            broker.crash()
            if is_restored:
                raise_terms(broker.disk)
        began_us = cluster.reactor.wall_ms() * 1000
        cluster.start()
        before, seen = seen, cluster.run(write(cluster, 2, Put(b"c", b"")))
        assert seen > began_us if is_restored else seen == before + 1, "repeated"
        for node in cluster.brokers:
            assert [cluster.run(value(cluster, node, key)) for key in (b"a", b"b")] == [b"1", None]
            machine = member(cluster, node).machine
            assert machine.keys.leases.keys(7) == [b"a"]
            assert restored(b"".join(machine.snapshot())).keys.revision == seen
    with pytest.raises(Compacted):
        member(cluster, 3).watchers.add(b"a", None, 5, lambda: None).take()


def test_and_would_be_repeated_without_that_entry(monkeypatch) -> None:
    monkeypatch.setattr(Writes, "skip_after_restore", lambda self: None)
    with pytest.raises(AssertionError, match=r"^repeated"):
        test_revisions_jump_once_after_a_restore_from_volume_snapshots()


def test_revisions_jump_on_request_through_any_member() -> None:
    cluster = SimCluster(1, settings=SETTINGS)
    cluster.start()
    cluster.run(write(cluster, 1, Put(b"a", b"1")))

    async def skip(node: int, revision: int) -> None:
        answers = []
        member(cluster, node).writes.skip_to(revision, answers.append)
        while not answers:
            await cluster.sleep(1_000)
        assert answers[0].error is None

    for node in cluster.brokers:
        assert cluster.run(value(cluster, node, b"a")) == b"1" and member(cluster, node).may_skip()
        for revision in (node * GAP, 5):  # It never goes back.
            cluster.run(skip(node, revision))
        assert cluster.run(write(cluster, node, Put(b"b", b""))) == node * GAP + 1


def test_writes_through_followers_do_not_wait_for_heartbeats() -> None:
    heartbeat_ms = 100
    cluster = SimCluster(1, settings=SETTINGS | {"raft.heartbeat.interval.ms": str(heartbeat_ms)})
    cluster.start()
    for node in cluster.brokers:
        cluster.run(write(cluster, node, Put(b"a", b"1")))
    begin_us = cluster.reactor.now_us()
    for node in [*cluster.brokers] * 2:
        cluster.run(write(cluster, node, Put(b"a", b"2")))
    assert cluster.reactor.now_us() - begin_us < 1000 * heartbeat_ms


def test_the_limits_are_settings() -> None:
    limits = {
        "store.history.revisions": "1",
        "store.quota.bytes": "2000",
        "store.max.transaction.keys": "3",
        "store.max.watches": "4",
        "store.max.pending.bytes": "5000",
    }
    cluster = SimCluster(1, settings=SETTINGS)
    cluster.start()
    assert member(cluster, 1).limits == StoreLimits()
    cluster.brokers[1].crash()
    cluster.brokers[1].settings |= limits
    cluster.start()
    assert member(cluster, 1).limits == StoreLimits(1, 2000, 3, 4, 5000)
    cluster.run(write(cluster, 1, Put(b"a", bytes(2000))))
    with pytest.raises(NoSpace):
        member(cluster, 1).check(Put(b"b", b""))


def test_without_its_setting_a_member_goes_on_for_the_others() -> None:
    cluster = SimCluster(2, settings=SETTINGS)
    cluster.start()
    cluster.run(write(cluster, 1, Put(b"a", b"1")))
    cluster.brokers[1].crash()
    cluster.brokers[1].settings["store.listener"] = ""
    cluster.start()
    cluster.brokers[2].crash()
    cluster.run(write(cluster, 3, Put(b"a", b"2")))
    assert cluster.run(value(cluster, 1, b"a")) == b"2"


def test_the_admin_port_has_the_metrics_of_the_store() -> None:
    cluster = SimCluster(1, settings=SETTINGS)
    cluster.start()
    cluster.run(write(cluster, 1, Put(b"a", b"1")))
    families = told(cluster.brokers[1])
    names = ("etcd_server_has_leader", "etcd_mvcc_put_total", "quorate_ready")
    assert [families[name].value() for name in names] == [1, 1, 1]
    assert len(families["etcd_network_active_peers"].samples) == 2
