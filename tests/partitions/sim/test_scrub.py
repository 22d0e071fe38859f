"""The scrub finds rot in data that nobody reads; indexes are rebuilt; catalogs are completed."""

import pytest

from metadata.cluster.feature_levels import LARGE_DATA, LEVEL_FEATURE
from metadata.cluster.quorum import controller
from partitions.broker.assembly import log_scrubbing
from partitions.broker.storage import sidecar
from partitions.broker.storage.snapshot_manifest import MANIFEST_NAME
from partitions.broker.storage.tables.catalog import CATALOG_NAME
from partitions.broker.storage.tables.pages import salvage
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from tests.partitions.sim.settings_kit import BROKER, succeed
from tests.partitions.sim.waiting import wait

RATE = "log.scrub.bytes.per.second"
BATCHES, BATCH_BYTES = 60, 20_000


def started(nodes=1, **settings):
    named = {"log.scrub.interval.ms": "1000", RATE: "0", **settings}
    cluster = SimCluster(1, nodes, settings=named)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 1, nodes, {"segment.bytes": "200000"}))
    records = [Record(value=bytes(BATCH_BYTES))]
    batch = bytes(build_batch(records, base_timestamp=cluster.reactor.wall_ms()))
    cluster.run(client.pipeline("t", 0, [batch] * BATCHES))
    return cluster, client


def log_of(cluster, node=1):
    return cluster.replicas("t", 0)[node].log


def test_rot_takes_its_replica_offline_and_a_damaged_index_is_rebuilt():
    cluster, client = started(3)
    rotten, indexed = log_of(cluster, 1).batch_files()[2], log_of(cluster, 2).batch_files()[2]
    cluster.brokers[1].disk.flip_bit(rotten.log_path, 30_000)
    disk = cluster.brokers[2].disk

    def records():
        data = disk.open(indexed.raft_path).pread(1 << 20, 0)
        return list(salvage(data, indexed.salt, len(sidecar.MAGIC)))

    start = next(start for start, _, each in records() if isinstance(each, sidecar.Points))
    disk.flip_bit(indexed.raft_path, start + 20)
    for broker in cluster.running():
        broker.disk.evict("partitions")
    wait(cluster, 3)
    assert not cluster.offline("t", 0), "the scrub is off"
    succeed(cluster, BROKER, "", ("set", RATE, "10000000"))
    wait(cluster, 2)
    assert cluster.offline("t", 0) == {1}
    brokers = [broker.broker for broker in cluster.running()]
    assert [each.upkeep.scrub.corrupt for each in brokers] == [1, 0, 0]
    assert [each.manager.files.tables.rebuilt for each in brokers] == [0, 1, 0]
    assert all(each is not None for _, _, each in records())
    assert cluster.run(client.list_offsets("t", 0)) == BATCHES


def test_a_pass_does_not_verify_what_an_earlier_one_left_in_memory():
    cluster, _ = started(3)
    broker = cluster.brokers[1]
    broker.disk.evict("partitions")
    succeed(cluster, BROKER, "", ("set", RATE, "10000000"))
    wait(cluster, 3)
    assert broker.broker.upkeep.scrub.passes
    broker.disk.flip_bit(log_of(cluster).batch_files()[2].log_path, 30_000)
    wait(cluster, 3)
    assert cluster.offline("t", 0) == {1}


def test_a_damaged_manifest_is_found_before_the_next_start_needs_it():
    cluster, client = started(3, **{"log.retention.check.interval.ms": "200"})
    cluster.run(client.delete_records("t", 0, BATCHES - 1))
    wait(cluster, 1)
    cluster.brokers[1].disk.flip_bit(f"{log_of(cluster).path}/{MANIFEST_NAME}", 30)
    for broker in cluster.running():
        broker.disk.evict("partitions")
    succeed(cluster, BROKER, "", ("set", RATE, "10000000"))
    wait(cluster, 2)
    assert cluster.offline("t", 0) == {1}
    assert all(each.broker.upkeep.scrub.passes for each in cluster.running())
    assert not any(each.waits_for_disk for each in cluster.running())


def test_the_scrub_keeps_its_rate_and_goes_on_after_a_restart(monkeypatch):
    monkeypatch.setattr(log_scrubbing, "SAVE_US", 1_000_000)
    cluster, _ = started(**{RATE: "100000"})
    broker = cluster.brokers[1]
    while broker.broker.upkeep.scrub.position.offset < BATCHES * 2 // 3:
        wait(cluster, 0.5)
    assert broker.broker.upkeep.scrub.read_bytes <= 100_000 * cluster.reactor.now_us() / 1e6
    broker.kill()
    cluster.start()
    scrub = broker.broker.upkeep.scrub
    while not scrub.passes:
        wait(cluster, 0.02)
    assert BATCH_BYTES < scrub.read_bytes < BATCHES * BATCH_BYTES * 2 // 3


@pytest.mark.soak
def test_new_files_come_with_the_feature_level_also_for_idle_partitions(monkeypatch):
    with monkeypatch.context() as former:
        former.setattr(controller, "LEVEL_MAX", LARGE_DATA - 1)
        cluster, client = started(**{RATE: "10000000"})
    disk = cluster.brokers[1].disk
    paths = log_scrubbing.POSITION_NAME, f"{log_of(cluster).path}/{CATALOG_NAME}"
    wait(cluster, 11)
    assert cluster.brokers[1].broker.upkeep.scrub.passes
    assert not any(map(disk.exists, paths))
    cluster.run(client.update_features(LEVEL_FEATURE, LARGE_DATA))
    wait(cluster, 11)
    assert all(map(disk.exists, paths))
    assert all(each.described for each in log_of(cluster).batch_files()[:-1])
