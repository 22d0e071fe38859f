"""An engine with partition logs on a virtual disk, and a scripted leader that notes its acks."""

from copy import copy
from random import Random

from partitions.broker.replicas.creation import Creation
from partitions.broker.storage import FileCache, FileLimits, PartitionLog
from partitions.broker.storage.states.controls import encode_trim
from partitions.protocol.log_config import LogConfig
from raftlog.codec import decode, encode
from raftlog.core import Timing
from raftlog.engine import Engine, open_groups
from raftlog.engine.network import frames
from raftlog.framing import FrameSplitter
from raftlog.messages import AppendReply, AppendRequest, SnapshotChunk, SnapshotReply
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import (
    NO_HARD_STATE,
    ZERO_POSITION,
    Entry,
    EntryKind,
    LogPosition,
    SnapshotMeta,
)
from raftlog.wal import Wal
from tests.kits.broker.storage import CONFIGURATION, batch
from tests.kits.interruptions import files_of

ME, LEADER = CONFIGURATION.voters
CREATION = Creation(b"t" * 16, "words", 0, CONFIGURATION.voters)
TIMING = Timing(heartbeat_us=10**7, election_min_us=10**8, election_max_us=2 * 10**8)
MIN_BYTES, SMALL, LARGE = 400, 10, 600
SETTLE_US = 100_000
AMPLE = {"segment_bytes": 1 << 30, "part_bytes": 1 << 18}
SEGMENT = f"{CREATION.path(1)}/{0:020d}.log"


class Partition:
    """One group: what its leader has sent and heard, and the follower's `Application`."""

    def __init__(self, follower, number):
        self.follower, self.number = follower, number
        self.term, self.commit = 1, 0
        self.positions = {0: ZERO_POSITION}
        """The leader's log."""
        self.last = ZERO_POSITION
        self.sent = {}
        self.promised = 0
        self.reason = ""

    def append(self, *sizes, trim=None):
        previous, entries = self.last, []
        for size in sizes:
            value = Random(len(self.sent)).randbytes(size)
            payload = batch(self.last.offset, self.term, value=value)
            entries.append(self._next(EntryKind.DATA, 1, payload))
        if trim is not None:
            entries.append(self._next(EntryKind.CONTROL, 0, encode_trim(trim)))
            self.commit = self.last.index
        self._send(AppendRequest(self.term, *previous[:2], self.commit, tuple(entries)))

    def _next(self, kind, span, payload):
        entry = Entry(self.last.index + 1, self.term, kind, self.last.offset, span, payload)
        self.sent[entry[:2]] = entry
        self.last = self.positions[entry.index] = LogPosition(*entry[:2], entry.end)
        return entry

    def overwrite(self, count, *sizes):
        """A leader of the next term replaces up to `count` uncommitted entries."""
        self.term += 1
        self.last = self.positions[max(self.commit, self.last.index - count)]
        self.promised = min(self.promised, self.last.index)
        self.append(*sizes)

    def send_snapshot(self):
        self.last = LogPosition(self.last.index + 3, self.term, self.last.offset + 3)
        self.commit, self.positions[self.last.index] = self.last.index, self.last
        meta = SnapshotMeta(self.last, CONFIGURATION)
        source = PartitionLog.create(VirtualDisk(Random(0)), "leader", LogConfig(), meta)
        self._send(SnapshotChunk(self.term, meta, 0, source.read_snapshot(0, 1 << 20)[1], True))

    def _send(self, message):
        for frame in FrameSplitter().feed(b"".join(encode(self.number, message))):
            self.follower.engine.receive(LEADER, frame)

    def hear(self, message):
        acknowledges = type(message) is AppendReply and message.accepted
        if acknowledges or (type(message) is SnapshotReply and message.installed):
            if message.term == self.term:
                self.promised = max(self.promised, message.index)

    def entries(self):
        first = self.log.snapshot().position.index + 1
        return self.log.read(first, self.log.last().index + 1, 1 << 30)

    def committed(self, index, offset):
        self.log.committed(index, offset)
        if self.log.snapshot() != self.snapshot:
            self.snapshot = self.log.snapshot()
            self.group.node.snapshot_taken(self.snapshot)
        if self.log.has_garbage:
            self.follower.engine.checkpoint(self.group)

    def receive_snapshot(self, meta):
        self.snapshot = meta
        return self.log.receive_snapshot(meta)

    def offline(self, reason):
        self.reason = reason

    def leadership(self, _):
        pass

    appended = truncated = leadership


class Follower:
    """The process, and its `Transport`."""

    def keeper(self):
        return Keeper(self, self._config, self._limits)

    def __init__(self, seed=1, groups=2, *, segment_bytes=2500, part_bytes=12_000, limits=None):
        self.disk = VirtualDisk(Random(seed), page_bytes=1024)
        self.disk.mkdir("partitions")
        self.disk.sync_directory("")
        self.partitions = {number: Partition(self, number) for number in range(1, groups + 1)}
        self._seed, self._part_bytes = seed, part_bytes
        self._config = LogConfig(segment_bytes=segment_bytes)
        self._limits = limits or FileLimits()

    def copy(self):
        """Its disk and the leader's knowledge as they are now."""
        other = copy(self)
        other.disk = VirtualDisk(self.disk.random, self.disk.page_bytes)
        other.disk.root = files_of(self.disk)
        other.partitions = {number: copy(each) for number, each in self.partitions.items()}
        for partition in other.partitions.values():
            partition.follower, partition.positions = other, dict(partition.positions)
        return other

    def start(self):
        self.reactor, self._failure = VirtualReactor(self._seed), None
        process = self.reactor.process("follower", incarnation=self.disk.incarnation)
        self.wal, recovered = Wal.open(
            self.disk, "wal", part_bytes=self._part_bytes, random=process.random
        )
        self.engine = Engine(ME, process, self.wal, self, TIMING, self._failed)
        self.engine.references.min_bytes = MIN_BYTES
        open_groups(self.engine, recovered, self.keeper())
        self.engine.peer_connected(LEADER)
        return self

    def run(self, microseconds=SETTLE_US):
        self.reactor.run_until(self.reactor.now_us() + microseconds)
        if self._failure is not None:
            raise self._failure

    def warm_up(self):
        """Give every log the checkpoint that references need."""
        self.start()
        for partition in self.partitions.values():
            partition.append(LARGE * 3)
        self.run()
        return self

    def _failed(self, error):
        self._failure = error

    def send(self, node, buffers, *, bulk):
        for frame in FrameSplitter().feed(b"".join(buffers)):
            if frames.kind(frame) == frames.RAFT:
                group, message = decode(frame)
                self.partitions[group].hear(message)

    def answers(self, node):
        return True


class Keeper:
    """Opens the logs as a broker does."""

    def __init__(self, follower, config, limits):
        self._partitions, self._disk = follower.partitions, follower.disk
        self._engine = follower.engine
        self._config, self._files = config, FileCache(follower.disk, limits)

    def keeps(self, group):
        return True

    def open(self, engine, known):
        logs = {}
        for group, partition in self._partitions.items():
            found = known.get(group)
            partition.reason = found.offline if found else ""
            if found is None:
                engine.wal.stage_create(group, CREATION.encode())
            if not partition.reason:
                log = CREATION.open_log(self._disk, group, found, self._config, self._files)
                logs[group] = partition.log = log
        return logs

    def replay(self, group, entries):
        self._partitions[group].log.append(entries)

    def lost(self, group, reason):
        self._partitions[group].reason = reason
        self._engine.add_offline(group, reason)

    def start(self, engine, known):
        for group, partition in self._partitions.items():
            if not partition.reason:
                state = known[group].hard_state if group in known else NO_HARD_STATE
                partition.snapshot = partition.log.snapshot()
                partition.group = engine.add_group(group, partition.log, partition, state)
