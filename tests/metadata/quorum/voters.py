"""A voter with a real log, on frames that arrive a little later in virtual time."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from metadata.cluster import records as r
from metadata.cluster.codec import encode_entry
from metadata.quorum.fetch import MetadataSource
from metadata.quorum.replica import MetadataReplica
from metadata.rpc import Rpc
from raftlog.disk.segment_log import SegmentLog
from raftlog.ready import SoftState
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualProcess, VirtualReactor
from raftlog.types import (
    ZERO_POSITION,
    Buffer,
    Configuration,
    Entry,
    EntryKind,
    ReplicaId,
    Role,
    SnapshotMeta,
)
from tests.metadata.cluster.samples import CLUSTER, replica, uuid

OBSERVER = replica(9)
DELAY_US = 500
Step = Sequence[r.Record] | None
"""The records of one entry; None: a new leader's no-op."""

INITIAL: list[Step] = [None, [r.ClusterCreated(CLUSTER, 1)]]


def topic(number: int) -> list[r.Record]:
    """A topic without partitions."""
    return [r.TopicCreated(uuid(number), f"topic-{number}")]


TEN: list[Step] = [*INITIAL, *[topic(number) for number in range(8)]]
TWENTY: list[Step] = [*TEN, *[topic(number) for number in range(8, 18)]]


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
    """A voter's application and source, without a Raft group: the test says what is committed."""

    def __init__(self, process: VirtualProcess, me: ReplicaId, net: Net) -> None:
        self.me = me
        initial = SnapshotMeta(ZERO_POSITION, Configuration((me,)))
        disk = VirtualDisk(Random(me.node))
        self.app = MetadataReplica(net.failures.append)
        self.app.adopt(SegmentLog.create(disk, "metadata", initial))
        self.rpc = Rpc(process, me, lambda node, body: net.send(me, node, body))
        self.source = MetadataSource(process, self.rpc, self.app)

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

    def leader(self, term: int, leader: ReplicaId | None, *, confirmed: bool = True) -> None:
        """Tell this voter who leads."""
        role = Role.LEADER if leader == self.me else Role.FOLLOWER
        self.app.leadership(SoftState(role, term, leader, confirmed))


class Net:
    """A voter, and a broker of the previous release, which fetches from it."""

    def __init__(self) -> None:
        self.reactor = VirtualReactor(1)
        process = self.reactor.process("all")
        self.failures: list[str] = []
        self.voter = Voter(process, replica(1), self)
        self.rpc = Rpc(process, OBSERVER, lambda node, body: self.send(OBSERVER, node, body))

    def send(self, sender: ReplicaId, node: int, body: list[Buffer]) -> None:
        """Deliver a little later."""
        frame = memoryview(b"".join(bytes(part) for part in body))
        receiver = self.rpc if node == OBSERVER.node else self.voter.rpc
        due_us = self.reactor.now_us() + DELAY_US
        self.reactor.call_at(due_us, lambda: receiver.receive(sender, frame))

    def run(self, duration_us: int) -> None:
        """Let time pass."""
        self.reactor.run_until(self.reactor.now_us() + duration_us)
