"""Sends snapshots to followers in chunks, and installs those received from a leader."""

from collections.abc import Callable
from functools import partial

from raftlog.disk.snapshot_file import SnapshotWriter
from raftlog.engine.group import BackgroundSink, Group, SnapshotSink
from raftlog.engine.pacing.log_reads import LogReads, nowait
from raftlog.engine.pauses import PauseEvent
from raftlog.errors import CorruptLog, PeerFault, WouldBlock
from raftlog.messages import SnapshotChunk
from raftlog.ready import SnapshotInstall, SnapshotWanted
from raftlog.seams import Reactor
from raftlog.thresholds import threshold
from raftlog.types import ReplicaId, SnapshotMeta
from raftlog.wal.wal import Wal

SNAPSHOT_CHUNK_BYTES = threshold(256 * 1024, tiny=(300,))
SPOOLED_BYTES = threshold(1024 * 1024, tiny=(600,))
"""Received snapshot chunks are buffered until they reach this size in bytes, and then written
together on a background thread."""
WAITING_BYTES_MAX = 8 * 1024 * 1024
"""No further snapshot chunks are accepted while this many bytes wait for the disk."""


class SnapshotTransfer:
    """Reads snapshot chunks for the leaders on this node, and stores and installs those that its
    followers receive."""

    def __init__(
        self,
        *,
        wal: Wal,
        reactor: Reactor,
        reads: LogReads,
        sync_now: Callable[[], None],
        after_durable: Callable[[Callable[[], None]], None],
        resume: Callable[[Group, ReplicaId], None],
        stored: Callable[[Group, int], None],
    ) -> None:
        """`sync_now` blocks until all records added to the write-ahead log so far are durable.
        `resume` tells a group's Raft core that a disk read has finished, and `stored` that a write
        is durable."""
        self._wal = wal
        self._reactor = reactor
        self._reads = reads
        self._sync_now = sync_now
        self._after_durable = after_durable
        self._resume = resume
        self._stored = stored
        self._paused: set[tuple[Group, ReplicaId]] = set()
        """For each of these (group, follower) pairs, a snapshot chunk is being read from the
        disk."""

    def send_chunk(self, group: Group, wanted: SnapshotWanted) -> None:
        """Read the chunk of the newest snapshot that a follower needs, for the core to send."""
        if (group, wanted.follower) in self._paused:
            return
        cursor = wanted.cursor
        try:
            self._reads.check_turn(group.id)
            with nowait(group.log):
                meta, data, done = group.app.read_snapshot(cursor, SNAPSHOT_CHUNK_BYTES)
                if wanted.index not in (0, meta.position.index):
                    meta, data, done = group.app.read_snapshot(0, SNAPSHOT_CHUNK_BYTES)
                    cursor = 0
        except WouldBlock as error:
            self._paused.add((group, wanted.follower))
            self._reads.wait(error, partial(self._has_read, group, wanted.follower))
            return
        self._reads.count(group.id, len(data))
        group.node.snapshot_chunk(wanted.follower, meta, cursor, data, done)
        group.mark_dirty()

    def _has_read(self, group: Group, follower: ReplicaId) -> None:
        self._paused.remove((group, follower))
        self._resume(group, follower)

    @staticmethod
    def must_wait(group: Group, chunk: SnapshotChunk) -> bool:
        """Return whether the disk is not ready for this snapshot chunk. The caller then drops it,
        and the leader sends it again."""
        sink = group.sink and group.sink[1]
        return type(sink) is SpooledSnapshot and sink.must_wait(chunk)

    def take_chunk(self, group: Group, chunk: SnapshotInstall, number: int) -> None:
        """Store a chunk of the leader's snapshot, which came in the batch of Raft output (`Ready`)
        `number`. The last chunk installs the snapshot.

        Raises CorruptLog if the snapshot cannot be used: the Raft core already relies on the new
        log, so this replica cannot continue.
        """
        try:
            self._take(group, chunk, number)
        except (PeerFault, ValueError) as error:
            raise CorruptLog(
                f"group {group.id}: the snapshot that {chunk.sender} sent cannot be used: {error}"
            ) from error

    def _take(self, group: Group, chunk: SnapshotInstall, number: int) -> None:
        # A stream that restarts may come from another leader. The same snapshot has different bytes
        # on different nodes, so chunks of two streams must not be mixed.
        if group.sink is None or group.sink[0] != chunk.meta or chunk.cursor == 0:
            group.sink = (chunk.meta, group.app.receive_snapshot(chunk.meta))
        sink = group.sink[1]
        sink.write(chunk.cursor, chunk.data)
        if chunk.done:
            group.sink = None
            group.pause.begin(PauseEvent.SNAPSHOT_STAGED, number)
            self._install(group, sink, chunk.meta)
        elif type(sink) is SpooledSnapshot:
            sink.spool()

    def _install(self, group: Group, sink: SnapshotSink, meta: SnapshotMeta) -> None:
        """Replace the group's log by a snapshot, so that a crash at any point leaves one or the
        other.

        1. The write-ahead log's entries from the snapshot's index on are truncated, durably. They
           differ from the committed ones, or the core would have kept them, and once the files are
           replaced, recovery must not look for them there. The same sync makes the term durable: a
           snapshot of a later term than the recorded one could not be opened again.
        2. The files are replaced, atomically.
        3. The write-ahead log records that the group's log now starts at the snapshot. Only when
           that is durable is the core told, and the leader gets its reply.
        """
        index = meta.position.index
        if self._wal.last_index(group.id) >= index:
            self._wal.stage_truncate(group.id, index)
        group.truncations += 1
        if isinstance(sink, BackgroundSink):
            job, done = sink.install_job(), partial(self._replaced, group, sink, meta)
            group.pause.change(PauseEvent.JOB_BEGUN)
            self._after_durable(lambda: self._reactor.offload(job, done, background=True))
            return
        self._sync_now()
        sink.install()
        self._wal.stage_reset(group.id, meta)

    def _replaced(
        self, group: Group, sink: SnapshotSink, meta: SnapshotMeta, error: BaseException | None
    ) -> None:
        """Finish installing a snapshot after the background job has replaced the group's files."""
        try:
            if error is not None:
                raise error
            if group.closed or group.offline:
                return
            sink.install()
        except CorruptLog as corrupt:
            group.take_offline(str(corrupt))
            return
        self._wal.stage_reset(group.id, meta)
        self._after_durable(partial(self._installed, group))

    def _installed(self, group: Group) -> None:
        group.pause.change(PauseEvent.JOB_RECORDED)
        self._stored(group, group.pause.durable)


class SpooledSnapshot:
    """Writes a snapshot that a follower receives to a file, on a background thread. It implements
    `SnapshotSink`.

    Only the end of the snapshot is written on the event loop, when no background write is running.
    """

    def __init__(
        self,
        reactor: Reactor,
        writer: SnapshotWriter,
        install: Callable[[SnapshotWriter], None],
        on_corrupt: Callable[[str], None],
        before_write: Callable[[bytes], None],
    ) -> None:
        """`install(writer)` replaces the Raft log and the state machine's state by the completely
        received snapshot file. `before_write` is called with the snapshot's first chunk before it
        is written."""
        self._before_write = before_write
        self.received_bytes = 0
        self._reactor = reactor
        self._writer = writer
        self._install = install
        self._on_corrupt = on_corrupt
        self._chunks: list[bytes] = []
        self._waiting_bytes = 0
        self._writing = False

    def must_wait(self, chunk: SnapshotChunk) -> bool:
        """Return whether the leader's snapshot `chunk` must be dropped for now, because a
        background write is running. That applies if too much is already buffered, or the chunk is
        the last of this snapshot or the first of another.

        Another snapshot has to wait because only one snapshot of a group may be written at a time.
        """
        last_or_first = chunk.done or not chunk.cursor or chunk.meta != self._writer.meta
        return self._writing and (last_or_first or self._waiting_bytes >= WAITING_BYTES_MAX)

    def write(self, cursor: int, data: bytes) -> None:
        """Buffer the chunk `data`. Raises ValueError unless `cursor` is where the previous chunk
        ended."""
        if cursor != self.received_bytes:
            raise ValueError(
                f"snapshot chunk at byte {cursor} does not follow "
                f"{self.received_bytes} bytes received"
            )
        if not cursor:
            self._before_write(data)
        self._chunks.append(data)
        self._waiting_bytes += len(data)
        self.received_bytes += len(data)

    def spool(self) -> None:
        """Start writing the buffered chunks in the background, if they are large enough and no
        write is running."""
        if self._waiting_bytes >= SPOOLED_BYTES and not self._writing:
            job = partial(self._writer.write, self._chunks, last=False)
            self._chunks, self._waiting_bytes, self._writing = [], 0, True
            self._reactor.offload(job, self._wrote, background=True)

    def _wrote(self, error: BaseException | None) -> None:
        if isinstance(error, CorruptLog):
            self._on_corrupt(str(error))
        elif error is not None:
            raise error
        else:
            self._writing = False
            self.spool()

    def install(self) -> None:
        """Durably replace the Raft log and the state machine's state by the snapshot that was
        received."""
        assert not self._writing
        self._writer.write(self._chunks, last=True)
        self._install(self._writer)
