"""A voter with a real log."""

from collections.abc import Sequence
from random import Random

import pytest

from metadata.cluster import records as r
from metadata.cluster.codec import encode_entry
from metadata.cluster.quorum.replica import MetadataReplica
from raftlog.disk.segment_log import SegmentLog
from raftlog.testing.disk import VirtualDisk
from raftlog.types import (
    ZERO_POSITION,
    Configuration,
    Entry,
    EntryKind,
    SnapshotMeta,
)
from tests.kits.metadata.samples import CLUSTER, replica, uuid

Step = Sequence[r.Record] | None
"""The records of one entry; None: a new leader's no-op."""

INITIAL: list[Step] = [None, [r.ClusterCreated(CLUSTER, 1)]]


def topic(number: int) -> list[r.Record]:
    """A topic without partitions."""
    return [r.TopicCreated(uuid(number), f"topic-{number}")]


TEN: list[Step] = [*INITIAL, *[topic(number) for number in range(8)]]


def entries(steps: Sequence[Step]) -> list[Entry]:
    """The log of these steps, in term 1."""
    made: list[Entry] = []
    offset = 0
    for index, records in enumerate(steps, start=1):
        kind, payload = EntryKind.NOOP, b""
        if records is not None:
            kind, payload = EntryKind.DATA, encode_entry(records)
        entry = Entry(index, 1, kind, offset, int(kind is EntryKind.DATA), payload)
        offset = entry.end
        made.append(entry)
    return made


class Voter:
    """A voter's application, without a Raft group: the test says what is committed."""

    def __init__(self) -> None:
        self.me = me = replica(1)
        initial = SnapshotMeta(ZERO_POSITION, Configuration((me,)))
        disk = VirtualDisk(Random(me.node))
        self.app = MetadataReplica(pytest.fail)
        self.app.adopt(SegmentLog.create(disk, "metadata", initial))

    def commit(self, log: Sequence[Entry]) -> None:
        """Have everything up to the end of `log` committed here."""
        self.app.log.append(log[self.app.log.last().index :])
        self.app.committed(log[-1].index, log[-1].end)

    def compact(self) -> None:
        """Leave nothing of the log but a snapshot."""
        app = self.app
        meta = SnapshotMeta(app.log.position(app.applied), Configuration((self.me,)))
        app.log.snapshot_job(meta, list(app.save()))()
        app.log.compact(meta)
