"""A directory is marked, durably, before anything of a feature level is written to it."""

from random import Random

import pytest

from metadata.cluster.codec import encode_entry
from metadata.cluster.errors import UnknownRecord
from metadata.cluster.feature_levels import LEVEL_FEATURE, LEVEL_MAX, directory_version
from metadata.cluster.quorum import controller
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.records import ClusterCreated, FeatureLevelSet
from partitions.broker.assembly.level_marker import BrokerLevelMarker
from partitions.testing import SimCluster
from partitions.testing.broker import CLUSTER_ID
from raftlog.codec import decode
from raftlog.disk.fs import replace_file
from raftlog.disk.properties import FILE_NAME, VERSION_MAX, encode_properties, read_properties
from raftlog.engine import Engine
from raftlog.engine.network import frames
from raftlog.testing.disk import VirtualDisk, VirtualFile
from raftlog.types import METADATA_GROUP
from tests.kits.interruptions import files_of
from tests.kits.sim.clusters import batch_of

BETWEEN_SNAPSHOTS = "metadata.log.max.record.bytes.between.snapshots"


def started(patch, level, **options):
    with patch.context() as former:
        former.setattr(controller, "LEVEL_MAX", level)
        cluster = SimCluster(1, **options)
        cluster.start()
        cluster.run(cluster.all_alive())
    return cluster


def wait(cluster, seconds):
    cluster.reactor.run_until(lambda: False, limit_us=cluster.reactor.now_us() + seconds * 10**6)


def versions(cluster):
    return [read_properties(each.disk).format_version for each in cluster.brokers.values()]


def durable_versions_at(patch, content):
    """By node: the version that a power loss would leave when `content` is first written."""
    found, pwrite = {}, VirtualFile.pwrite

    def watched(file, buffers, offset):
        if content in b"".join(buffers):
            node = read_properties(file._disk).node_id
            found.setdefault(node, min(version_after_a_crash(file._disk, n) for n in range(5)))
        pwrite(file, buffers, offset)

    patch.setattr(VirtualFile, "pwrite", watched)
    return found


def version_after_a_crash(disk, seed):
    crashed = VirtualDisk(Random(seed))
    crashed.root = files_of(disk)
    crashed.crash()
    return read_properties(crashed).format_version


def test_a_voter_names_the_cause_when_it_meets_the_level_of_a_later_release(monkeypatch):
    cluster = started(monkeypatch, LEVEL_MAX)
    before, metadata = versions(cluster), cluster.brokers[1].broker.metadata
    with pytest.raises(UnknownRecord, match="run a later release"):
        metadata.before_command(encode_entry([FeatureLevelSet(LEVEL_MAX + 1)]))
    assert versions(cluster) == before


def record_of(record):
    return encode_entry([record])[3:]


def by_the_first_entry(patch):
    found = durable_versions_at(patch, record_of(ClusterCreated(CLUSTER_ID, 8)))
    started(patch, 8)
    return found


def by_an_entry(patch):
    cluster = started(patch, 7)
    assert versions(cluster) == [4, 4, 4], "the release of level 7 still reads them"
    found = durable_versions_at(patch, record_of(FeatureLevelSet(8)))
    cluster.run(cluster.client().update_features(LEVEL_FEATURE, 8))
    wait(cluster, 1)
    return found


def by_a_snapshot(patch):
    cluster = started(patch, 7, settings={BETWEEN_SNAPSHOTS: "1"})
    client = cluster.client()
    cluster.brokers[3].kill()
    patch.setattr(BrokerLevelMarker, "connected", lambda self, node: None)
    found = durable_versions_at(patch, record_of(ClusterCreated(CLUSTER_ID, 8)))
    cluster.run(client.update_features(LEVEL_FEATURE, 8))
    for name in "abc":
        wait(cluster, 2)
        cluster.run(client.create_topic(name, 1, 1))
    cluster.start()
    wait(cluster, 3)
    return found


def with_lagging_metadata(patch, *, restarts=False):
    """Broker 3 follows a partition, and gets no metadata."""
    cluster = started(patch, 7)
    client, receive = cluster.client(), Engine.receive
    cluster.run(client.create_topic("t", 3, 3))
    wait(cluster, 2)
    number = next(each for each in range(3) if cluster.leader("t", each).node == 1)

    def without_metadata(engine, sender, frame):
        is_metadata = frames.kind(frame) == frames.RAFT and decode(frame)[0] == METADATA_GROUP
        if not is_metadata or 3 not in (engine.me.node, sender.node):
            receive(engine, sender, frame)

    patch.setattr(Engine, "receive", without_metadata)
    if restarts:
        cluster.brokers[3].kill()
    wait(cluster, 3)
    found = durable_versions_at(patch, b"of the new level")
    cluster.run(client.update_features(LEVEL_FEATURE, 8))
    cluster.run(client.produce("t", number, batch_of(b"of the new level")))
    cluster.start()
    wait(cluster, 3)
    assert cluster.brokers[3].broker.metadata.image.feature_level < 8
    return found


def after_an_absence(patch):
    return with_lagging_metadata(patch, restarts=True)


@pytest.mark.parametrize(
    "story",
    [by_the_first_entry, by_an_entry, by_a_snapshot, with_lagging_metadata, after_an_absence],
)
def test_the_mark_is_durable_before_the_level_is_written(story, monkeypatch):
    assert story(monkeypatch) == {1: 5, 2: 5, 3: 5}


def marks_when_it_applies(patch):
    patch.setattr(MetadataReplica, "_note_level", lambda self, command: None)


def marks_after_the_snapshot(patch):
    def install(replica, meta, data):
        replica._snapshots.install(meta, data)
        right(replica, meta, data)

    right = MetadataReplica.install
    patch.setattr(MetadataReplica, "install", install)


def tells_no_peer(patch):
    patch.setattr(BrokerLevelMarker, "connected", lambda self, node: None)


@pytest.mark.parametrize(
    ("mutant", "story"),
    [
        (marks_when_it_applies, by_an_entry),
        (marks_after_the_snapshot, by_a_snapshot),
        (tells_no_peer, with_lagging_metadata),
    ],
)
def test_a_mutant_that_marks_later_is_caught(mutant, story, monkeypatch):
    mutant(monkeypatch)
    assert story(monkeypatch)[3] == 4


def test_every_level_has_a_version_that_this_release_reads():
    found = [directory_version(level) for level in range(1, LEVEL_MAX + 1)]
    assert found == [0, 0, 0, 0, 4, 4, 4, 5, 6, 7, 8, 9, 10]
    assert directory_version(LEVEL_MAX) == VERSION_MAX


def test_a_cluster_of_level_4_is_not_marked(monkeypatch):
    assert versions(started(monkeypatch, 4)) == [3, 3, 3]


@pytest.mark.parametrize("between", ["1", "1000000"], ids=["in a snapshot", "in the log"])
def test_an_existing_directory_is_marked_at_its_start_if_there_is_space(between, monkeypatch):
    cluster = started(monkeypatch, 7, settings={BETWEEN_SNAPSHOTS: between})
    wait(cluster, 1)
    for each in cluster.running():
        each.kill()
    broker = cluster.brokers[1]
    unmarked = read_properties(broker.disk)._replace(upgraded=0)
    replace_file(broker.disk, FILE_NAME, encode_properties(unmarked))
    pwrite = VirtualFile.pwrite

    def without_space(file, buffers, offset):
        if file.path.startswith(FILE_NAME):
            file._disk.fail_write(code=28)
        pwrite(file, buffers, offset)

    with monkeypatch.context() as full:
        full.setattr(VirtualFile, "pwrite", without_space)
        broker.start()
        wait(cluster, 1)
        assert (broker.running, versions(cluster)[0]) == (True, 3)
    broker.kill()
    broker.start()
    assert read_properties(broker.disk) == unmarked._replace(upgraded=1)
