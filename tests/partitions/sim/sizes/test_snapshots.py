"""A partition's snapshot can be saved, loaded and sent, wherever its chunks end."""

import pytest

from partitions.broker.storage.snapshot_manifest import (
    MANIFEST_BYTES_MAX,
    MANIFEST_NAME,
    SnapshotManifest,
    decode_manifest,
    encode_manifest,
    manifest_bytes,
)
from partitions.broker.storage.states.controls import CLOCK_SAMPLES_MAX
from partitions.broker.storage.states.expiry import ClockSample
from partitions.broker.storage.states.log_states import StatesSnapshot
from partitions.broker.storage.states.producers import BATCHES_KEPT, KeptBatch, ProducerState
from partitions.protocol.log_config import LogConfig
from raftlog.engine import snapshot_transfer
from raftlog.types import Configuration, LogPosition, ReplicaId, SnapshotMeta
from tests.partitions.sim.compacted_replicas import (
    caught_up,
    compact_on,
    one_away,
    records,
    replica_of,
    run,
)

pytestmark = pytest.mark.sim


@pytest.mark.parametrize("more", [-1, 0, 1])
@pytest.mark.parametrize("end", ["length", "manifest", "stream"])
def test_a_chunk_may_end_with_any_part(end, more, monkeypatch):
    cluster, _, leader, away = one_away()
    run(cluster, 5)
    compact_on(cluster, leader)
    replica = replica_of(cluster, leader)
    data, is_last = b"", False
    while not is_last:
        _, chunk, is_last = replica.read_snapshot(len(data), 1 << 20)
        data += chunk
    manifest, stream = manifest_bytes(data), len(data)
    assert stream > manifest
    size = {"length": 16, "manifest": manifest, "stream": stream}[end]
    monkeypatch.setattr(snapshot_transfer, "SNAPSHOT_CHUNK_BYTES", size + more)
    away.start()
    caught_up(cluster)
    assert replica_of(cluster, away).log.compacted.segments
    assert records(replica_of(cluster, away)) == records(replica)


def test_the_most_producers_with_the_largest_numbers_fit():
    most, count = 2**63 - 1, LogConfig().producers_max
    batches = (KeptBatch(2**31 - 1, 2**31 - 1, most, most, -most),) * BATCHES_KEPT
    state = ProducerState(2**15 - 1, batches, -most, most, 2**31 - 1, True)
    producers = dict.fromkeys(range(most - count, most), state)
    states = StatesSnapshot(
        most,
        producers,
        dict.fromkeys(producers, most),
        (ClockSample(most, most),) * CLOCK_SAMPLES_MAX,
    )
    meta = SnapshotMeta(LogPosition(most, most, most), Configuration((ReplicaId(1, bytes(16)),)))
    manifest = SnapshotManifest((most, most), meta, most, ((1, most),), states)
    data = encode_manifest(manifest)
    assert len(data) < MANIFEST_BYTES_MAX // 16
    assert decode_manifest(data, MANIFEST_NAME) == manifest
