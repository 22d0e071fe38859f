"""A log next to a list of the same entries, and a stand-in for the write-ahead log."""

from contextlib import suppress
from random import Random

from partitions.broker.storage import FileCache, FileLimits, PartitionLog, reading
from partitions.broker.storage.log.segment_times import SegmentTimes
from partitions.broker.storage.states.controls import encode_trim
from partitions.broker.storage.states.log_states import LogStates
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import (
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    parse_header,
    stamp,
)
from raftlog.core import encode_configuration
from raftlog.errors import CorruptLog
from raftlog.storage import Checkpoint
from raftlog.testing.disk import VirtualDisk
from raftlog.types import (
    ZERO_POSITION,
    Configuration,
    Entry,
    EntryKind,
    LogPosition,
    ReplicaId,
    SnapshotMeta,
)

PATH = "groups/7/orders-3"
CONFIGURATION = Configuration((ReplicaId(1, b"a" * 16), ReplicaId(2, b"b" * 16)))
CREATION = SnapshotMeta(ZERO_POSITION, CONFIGURATION)
TINY = LogConfig(
    segment_bytes=700, segment_ms=10**12, index_interval_bytes=150, producers_save_bytes=900
)


def batch(
    base: int,
    term: int,
    *,
    span: int = 1,
    value: bytes = b"v",
    timestamp: int = 1000,
    producer: tuple[int, int, int] = (-1, -1, -1),
    transactional: bool = False,
) -> bytes:
    """A stamped batch of `span` records; producer is (id, epoch, base sequence)."""
    records = [Record(value=value, timestamp=timestamp + at) for at in range(span)]
    return bytes(
        build_batch(
            records,
            base_timestamp=timestamp,
            producer_id=producer[0],
            producer_epoch=producer[1],
            base_sequence=producer[2],
            base_offset=base,
            leader_epoch=term,
            transactional=transactional,
        )
    )


def marker(base: int, term: int, producer_id: int, kind: ControlType) -> bytes:
    """A stamped marker that ends the producer's transaction."""
    end = EndTxnMarker(kind, 1)
    made = build_end_txn_marker(end, producer_id=producer_id, producer_epoch=0, timestamp=1000)
    stamp(made, base, term)
    return bytes(made)


def states_of(entries: list[Entry], config: LogConfig) -> tuple[LogStates, list[tuple[int, ...]]]:
    """The states by definition, all batches in order in empty ones; and the aborted transactions
    (producer, first offset, marker's offset)."""
    states, aborted = LogStates(config), list[tuple[int, ...]]()
    for entry in entries:
        if entry.kind is EntryKind.DATA:
            ended = states.batch_appended(parse_header(entry.payload), entry.payload)
            if ended is not None:
                aborted.append(ended[:3])
    return states, aborted


class Modelled:
    """A PartitionLog driven together with the entries it must hold."""

    def __init__(
        self,
        disk: VirtualDisk,
        config: LogConfig = TINY,
        limits: FileLimits | None = None,
        *,
        has_catalog: bool = False,
    ) -> None:
        self.has_catalog = has_catalog
        self.disk = disk
        self.limits = limits
        self.config = config
        disk.mkdir("groups/7")
        disk.sync_directory("groups")
        disk.sync_directory("")
        self.log = PartitionLog.create(disk, PATH, config, CREATION, files=self._files())
        self.entries: list[Entry] = []
        self.floor = ZERO_POSITION
        self.checkpoint: Checkpoint | None = None
        self.trusted = 0
        self.committed = 0
        self.term = 1
        self.sequences: dict[int, int] = {}

    def _files(self) -> FileCache:
        files = FileCache(self.disk, self.limits)
        files.tables.has_catalogs = lambda: self.has_catalog
        return files

    @property
    def last(self) -> LogPosition:
        """As the log must say."""
        if not self.entries:
            return self.floor
        entry = self.entries[-1]
        return LogPosition(entry.index, entry.term, entry.end)

    def make(
        self,
        kind: EntryKind = EntryKind.DATA,
        *,
        after: Entry | None = None,
        span: int = 1,
        size: int = 1,
        timestamp: int = 1000,
        producer: tuple[int, int, int] = (-1, -1, -1),
    ) -> Entry:
        """The entry that follows `after` (default: the last)."""
        position = self.last
        if after is not None:
            position = LogPosition(after.index, after.term, after.end)
        index, base = position.index + 1, position.offset
        if kind is EntryKind.DATA:
            payload = batch(
                base,
                self.term,
                span=span,
                value=b"v" * size,
                timestamp=timestamp,
                producer=producer,
            )
            return Entry(index, self.term, kind, base, span, payload)
        payload = encode_trim(0)
        if kind is EntryKind.CONFIG:
            voters = (*CONFIGURATION.voters, ReplicaId(index, b"c" * 16))
            payload = encode_configuration(Configuration(voters))
        elif kind is EntryKind.NOOP:
            payload = b""
        return Entry(index, self.term, kind, base, 0, payload)

    def append(self, *entries: Entry) -> None:
        """To both."""
        self.log.append(entries)
        self.entries += entries

    def truncate(self, first: int) -> None:
        """From both; the write-ahead log has made it durable."""
        self.trusted = min(self.trusted, first - 1)
        self.log.truncate(first)
        self.entries = [entry for entry in self.entries if entry.index < first]

    def save(self) -> None:
        """Sync, then record a checkpoint."""
        checkpoint = self.log.checkpoint()
        self.log.sync_job()()
        self.checkpoint, self.trusted = checkpoint, checkpoint.position.index

    def crash(self, *, kill: bool = False) -> None:
        """Lose what is not synced, open at the checkpoint, replay the rest."""
        if kill:
            self.disk.kill()
        else:
            self.disk.crash()
        self.reopen()

    def reopen(self) -> None:
        """Open as after a stop, and replay."""
        files = self._files()
        if self.checkpoint is None:
            self.disk.mkdir("groups/7")
            self.log = PartitionLog.create(self.disk, PATH, self.config, CREATION, files=files)
        else:
            self.log = PartitionLog.open(
                self.disk, PATH, self.config, self.checkpoint, self.trusted, files=files
            )
        reached = self.log.last().index
        self.log.append([entry for entry in self.entries if entry.index > reached])

    def check(self) -> None:
        """All that can be asked of the log agrees with the list."""
        log, floor = self.log, self.log.snapshot().position
        entries = [entry for entry in self.entries if entry.index > floor.index]
        assert log.last() == self.last
        assert log.read(floor.index + 1, self.last.index + 1, 1 << 30) == entries
        for entry in entries:
            assert log.term(entry.index) == entry.term
            assert log.end_offset(entry.index) == entry.end
            assert log.read(entry.index, entry.index + 1, 0) == [entry]
        configs = [entry.index for entry in entries if entry.kind is EntryKind.CONFIG]
        assert [index for index, _ in log.configurations()] == configs
        states, aborted = states_of(self.entries, self.config)
        assert log.states.snapshot(0) == states.snapshot(0)
        found = list(reading.aborted_transactions(log._segments, 0, self.last.offset))
        assert [each[:3] for each in found] == [each for each in aborted if each[2] >= floor.offset]
        assert list(reading.aborted_transactions(log._with_aborted, 0, self.last.offset)) == found
        self.check_totals()
        self.check_batches(entries)

    def check_totals(self) -> None:
        """What the log keeps up to date about its files is what a walk through them finds."""
        log, files = self.log, self.log.batch_files()
        assert log.size_bytes == sum(file.size for file in files)
        assert log._side_bytes == sum(segment.side_size for segment in log.segments)
        assert log._times._latest == SegmentTimes(log.segments)._latest
        middle = files[len(files) // 2].end_offset
        assert log.files_after(middle) == [file for file in files if file.end_offset > middle]
        sources = log.compactable(self.last.index, self.last.offset, 2**63 - 1).sources
        assert sources == tuple((x.log_path, x.base, x.end_offset, x.size) for x in files[:-1])

    def check_batches(self, entries: list[Entry]) -> None:
        """Reading from any offset gives the batches of one segment from there on."""
        data = [entry for entry in entries if entry.kind is EntryKind.DATA]
        for at, entry in enumerate(data):
            if entry.base < self.log.log_start_offset:
                continue
            for offset in {entry.base, entry.end - 1}:
                got = bytes(self.log.read_batches(offset, 400, self.last.offset))
                rest = b"".join(follower.payload for follower in data[at : at + 12])
                assert got
                assert rest.startswith(got)
                assert len(got) <= 400 or got == entry.payload
                assert entry.payload == got[: len(entry.payload)]


def random_step(model: Modelled, random: Random) -> None:
    """One of the things that happen to a log."""
    action = random.randrange(14)
    if action < 6:
        append_some(model, random, random.randint(1, 6))
    elif action < 7:
        model.term += 1
        model.append(model.make(EntryKind.NOOP))
    elif action < 8:
        model.append(model.make(random.choice((EntryKind.CONFIG, EntryKind.CONTROL))))
    elif action < 9:
        low = max(model.log.snapshot().position.index, model.committed)
        if model.last.index > low:
            model.truncate(random.randint(low + 1, model.last.index))
            model.term += 1
    elif action < 10:
        model.save()
    elif action < 11:
        model.crash(kill=random.random() < 0.5)
    elif action < 13:
        append_transaction(model, random)
    else:
        offset = random.randint(model.log.log_start_offset, model.last.offset)
        model.committed = model.last.index
        trim(model, offset)


def trim(model, offset):
    """As a replica does it, but without the background thread."""
    model.log.apply_trim(offset, model.last.index)
    if (check := model.log.trim_check) is not None:
        with suppress(CorruptLog):
            check.run()
        model.log.trim_checked(check, model.last.index)


def append_transaction(model: Modelled, random: Random) -> None:
    """Records of a transaction, or its end."""
    who = random.randint(4, 5)
    entry = model.make()
    if random.random() < 0.5:
        payload = marker(entry.base, entry.term, who, random.choice(list(ControlType)))
    else:
        sequence = model.sequences.get(who, 0)
        model.sequences[who] = sequence + 1
        payload = batch(entry.base, entry.term, producer=(who, 0, sequence), transactional=True)
    model.append(entry._replace(payload=payload))


def append_some(model: Modelled, random: Random, count: int) -> None:
    """A few data entries in one call."""
    made: list[Entry] = []
    for _ in range(count):
        producer = (-1, -1, -1)
        span = random.randint(1, 3)
        if random.random() < 0.5:
            who = random.randint(1, 3)
            sequence = model.sequences.get(who, 0)
            producer = (who, 0, sequence)
            model.sequences[who] = (sequence + span) & 0x7FFF_FFFF
        made.append(
            model.make(
                after=made[-1] if made else None,
                span=span,
                size=random.choice((1, 10, 60, 300)),
                timestamp=random.randint(1, 5000),
                producer=producer,
            )
        )
    model.append(*made)
