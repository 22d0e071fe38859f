"""Bits flip in the indexes of a running broker. It must rebuild them, and keep its replicas."""

from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from random import Random
from typing import Final, NamedTuple

from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage import sidecar
from partitions.broker.storage.tables.pages import salvage
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem

FILES_MAX: Final = 2
"""The test corrupts up to this many index files of log segments, and as many of compacted files,
one after the other."""
CHECKPOINT_US: Final = 100_000


class _Index(NamedTuple):
    """A range of bytes in an index file, which the broker can rebuild from the batches."""

    replica: PartitionReplica
    path: str
    positions: range
    read: Callable[[], object]
    """Calling this reads and verifies the index, as the broker's periodic check for disk corruption
    does, so that the broker notices the damage."""


async def rot_indexes(
    cluster: SimCluster, broker: SimBroker, random: Random, findings: Findings
) -> None:
    """Flip bits in some index files of a running broker, both of log segments and of files written
    by compaction, and add a finding unless the broker rebuilds them."""
    kinds = {"repaired sidecars": _of_segments, "repaired compacted indexes": _of_compacted_files}
    manager = broker.broker.manager
    for name, indexes_of in [*kinds.items()] * FILES_MAX:
        for replica in manager.running():
            manager.checkpoint(replica)
        await cluster.sleep(CHECKPOINT_US)
        broker.disk.evict(share=0)
        indexes = [
            index
            for each in manager.running()
            if (broker.node, each.topic, each.partition) not in cluster.damaged
            for index in indexes_of(broker.disk, each)
            if broker.disk.is_synced(index.path)  # Otherwise its sync fails, and ends the broker.
        ]
        if indexes:
            index, before = random.choice(indexes), manager.files.tables.rebuilt
            broker.disk.flip_bit(index.path, random.choice(index.positions), random.randrange(8))
            if not await _is_repaired(cluster, broker, index):
                findings.add(
                    "offline-replica", f"broker {broker.node} does not repair {index.path}"
                )
            findings.checked[name] += manager.files.tables.rebuilt - before


async def _is_repaired(cluster: SimCluster, broker: SimBroker, index: _Index) -> bool:
    """Read a damaged index, and return whether the broker rebuilds it and keeps the replica online.

    It also counts as repaired if retention or a compaction removes the file meanwhile.
    """
    manager = broker.broker.manager
    tables, before = manager.files.tables, manager.files.tables.rebuilt
    manager.readers.drop(index.path)
    with suppress(CorruptLog):
        index.read()
    has_ended = await until(
        cluster, lambda: tables.rebuilt > before or not broker.disk.exists(index.path), SETTLE_US
    )
    return has_ended and index.replica.group not in manager.offline


def _of_segments(disk: FileSystem, replica: PartitionReplica) -> Iterator[_Index]:
    for segment in replica.log.segments[:-1]:
        with closing(disk.open(segment.raft_path)) as file:
            data = file.pread(segment.tables.paged_end, 0)
        for start, end, record in salvage(data, segment.salt, len(sidecar.MAGIC)):
            if isinstance(record, sidecar.Points):
                read = partial(segment.tables.verify, start, segment.side_size)
                yield _Index(replica, segment.raft_path, range(start, end), read)


def _of_compacted_files(disk: FileSystem, replica: PartitionReplica) -> Iterator[_Index]:
    for each in replica.log.compacted.files:
        with closing(disk.open(each.index_path)) as file:
            size = file.size()
        yield _Index(replica, each.index_path, range(size), each.read_index)
