"""The state machine of the records that one share group has in flight in one partition.

These records form a *window* of the log: everything before `start` is done, and everything from
`end` on was never read for the group. A record in between is available, acquired by a member until
its lock expires, or done, which is called archived. The window advances when the records at its
start are done.

    state      event                                     next state
    available  a member fetches the record               acquired
    acquired   accepted                                  archived
    acquired   released or lost, with deliveries left    available
    acquired   rejected, or the last delivery failed     undecided
    undecided  the limit of deliveries has been raised   available (unless rejected)
    undecided  the group has no dead-letter topic        available (archived if rejected, or
                                                         without `keeps_unfinished`)
    undecided  the group has a dead-letter topic         archiving
    archiving  the dead letter is durable                archived

*Undecided* is represented as acquired by nobody. What becomes of such a record depends on the
group's settings, and cannot be undone. So it waits until `decide` is called with limits that are
known to be current.

With a backoff, a record whose delivery has failed pauses before it is delivered again. A pause is
not part of the durable state: the next leader restarts it for every record that has failed. The
mark of a record whose last delivery needs `isolation` is not durable either. Nor is a lock: the
next leader finds the record available, with the number of deliveries that have ended.

Offsets without a record (compacted, markers, aborted transactions) are archived when they are read.
Archived records do not count against the window's limit, so any number of records can overtake a
slow one.

Neighbours with the same state are one range, so the cost depends on the number of batches, not of
records. There are at most about twice as many ranges as records that count against the limit.
"""

from bisect import bisect_left, bisect_right, insort
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import Enum, IntEnum, auto
from functools import partial
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.traffic import ShareTraffic
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.redelivery_backoff import RedeliveryBackoff
from raftlog.only_reads import only_reads

FAILURES_MAX = 100
"""The delivery count of a record that is retried without end stops rising here. So it fits into 16
bits, and its backoff into a float."""
RETRY_US = 1_000_000
"""The least first pause from which the backoff of such a record grows, so that it is never retried
in a tight loop."""


class RecordState(IntEnum):
    """The delivery states of a record, with the numbers that Kafka stores."""

    AVAILABLE = 0
    ACQUIRED = 1
    ACKNOWLEDGED = 2
    """Earlier releases stored accepted records in this state. They are loaded as ARCHIVED."""
    ARCHIVING = 3
    ARCHIVED = 4

    @property
    def is_done(self) -> bool:
        """Return whether the group has finished with the record, including any dead letter."""
        return self in (RecordState.ACKNOWLEDGED, RecordState.ARCHIVED)


class AcknowledgeType(IntEnum):
    """The ways to acknowledge a record, with Kafka's numbers."""

    GAP = 0
    """The member found no record at this offset, because compaction has removed it."""
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4
    UNUSED = 113
    """Our extension for a record that the member never began to process: like RELEASE, but the
    delivery does not count."""


class IfIsolated(Enum):
    """What a fetch does when it reaches an isolated record.

    Such a record is suspected of crashing consumers, so it may go only to a member that holds no
    other record.
    """

    TAKE = auto()
    STOP = auto()
    SKIP = auto()


class ShareLimits(NamedTuple):
    """A share group's settings for deliveries, with Kafka's defaults."""

    record_locks: int = 2000
    """share.partition.max.record.locks: at most this many records of a partition may be in flight,
    which means read but not done."""
    deliveries: int = 5
    """share.delivery.count.limit: a record has failed for good after this many deliveries."""
    lock_us: int = 30_000_000
    """share.record.lock.duration.ms: a member must acknowledge or renew a record within this
    time."""
    dead_letters: bool = False
    """Whether the group has a dead-letter topic."""
    backoff: RedeliveryBackoff = RedeliveryBackoff()
    keeps_unfinished: bool = False
    """group.share.keep.unfinished.records."""

    @property
    def retries_for_ever(self) -> bool:
        """Return whether a record that has used up its deliveries is delivered again."""
        return self.keeps_unfinished and not self.dead_letters


class StateBatch(NamedTuple):
    """The stored state and delivery count of the offsets from `first` to `last`, inclusive."""

    first: int
    last: int
    state: RecordState
    deliveries: int


class DurableState(NamedTuple):
    """The part of a window that the share coordinator stores, and that survives a new leader.

    The group has finished all offsets before `start`. `batches` has the state and delivery count of
    later ones. An offset that they omit is available, with a delivery count of 0.
    """

    start: int
    batches: tuple[StateBatch, ...] = ()

    def updated(self, changes: DurableState) -> DurableState:
        """Return this state with an update from `SharePartition.take_changes` applied."""
        batches = list(self.batches)
        # Batches that are available and were never delivered are not stored. So overwriting all
        # offsets before the new start with such a batch removes them.
        before_start = StateBatch(-1, changes.start - 1, RecordState.AVAILABLE, 0)
        for new in (before_start, *changes.batches):
            low = bisect_left(batches, new.first - 1, key=attrgetter("last"))
            high = bisect_right(batches, new.last + 1, key=_FIRST)
            touched = batches[low:high]
            left = [x._replace(last=new.first - 1) for x in touched if x.first < new.first]
            right = [x._replace(first=new.last + 1) for x in touched if x.last > new.last]
            batches[low:high] = _merged(filter(_is_stored, [*left, new, *right]))
        return DurableState(changes.start, tuple(batches))

    def open_before(self, offset: int) -> int:
        """Count the offsets below `offset` that the group has not finished."""
        done = [each for each in self.batches if each.state.is_done and each.first < offset]
        return max(0, offset - self.start) - sum(min(x.last + 1, offset) - x.first for x in done)

    def first_open(self, offset: int) -> int:
        """Return the first offset from `offset` on that the group has not finished."""
        offset = max(offset, self.start)
        for each in self.batches:
            if each.state.is_done and each.first <= offset <= each.last:
                offset = each.last + 1
        return offset


class Acknowledgement(NamedTuple):
    """A member's acknowledgement of the offsets from `first` to `last`.

    `types` has either one `AcknowledgeType` for all offsets, or one for each.
    """

    first: int
    last: int
    types: Sequence[int]


class ShareRead(NamedTuple):
    """Which offsets hold a deliverable record, in one read from `offset` up to `end`, exclusive."""

    offset: int
    end: int
    batches: Sequence[tuple[int, int]]
    """The (first, last) offsets of the deliverable batches, in order. Between them lie control
    batches, aborted transactions or compacted records."""
    gaps: Sequence[tuple[int, int]] = ()
    """The (first, last) ranges inside `batches` that compaction has removed, in order."""

    @only_reads
    def missing(self) -> list[tuple[int, int]]:
        """Return the sorted (first, last) ranges of this read that have no deliverable record."""
        starts = [self.offset, *[last + 1 for _, last in self.batches]]
        ends = [*[first for first, _ in self.batches], self.end]
        between = zip(starts, ends, strict=True)
        return sorted([*[(first, end - 1) for first, end in between if first < end], *self.gaps])


class Acquired(NamedTuple):
    """Offsets that a member has acquired in one ShareFetch, `last` included."""

    first: int
    last: int
    deliveries: int
    """The delivery count, including this delivery."""


class FailedRecords(NamedTuple):
    """Failed records, `last` included, whose dead letters are not written yet."""

    first: int
    last: int
    deliveries: int
    rejected: bool
    """False if the records used up their deliveries, or if a new leader has loaded them and cannot
    know."""


class _Range(NamedTuple):
    first: int
    last: int
    state: RecordState
    deliveries: int = 0
    member: str = ""
    """The holder of the acquisition lock, or empty. Records that are ACQUIRED without a member were
    rejected or have used up their deliveries, and wait for `SharePartition.decide`."""
    until_us: int = 0
    """For acquired records, the acquisition lock expires at this time. For available records, the
    delay before their redelivery ends then; 0 means that there is no delay."""
    rejected: bool = False
    isolated: bool = False
    """Whether the records are suspected of crashing consumers. Each is then delivered alone, to a
    member that holds no other record."""
    renewed: bool = False


_Part = tuple[int, int, Callable[[_Range], _Range]]
"""A change of state: first offset, last offset, and a function from the old state to the new."""
_TYPES = frozenset(AcknowledgeType)
_FIRST = attrgetter("first")


class _Index:
    """A window's ranges by delivery state, in sorted lists, so that no request scans them all."""

    def __init__(self) -> None:
        self.records = dict.fromkeys(RecordState, 0)
        self.ready: list[_Range] = []
        self.locked: list[_Range] = []
        self.archiving: list[_Range] = []
        self.deadlines: list[tuple[int, _Range]] = []
        """When each acquisition lock and redelivery backoff expires."""
        self.isolating: set[str] = set()
        """Ids of the members that hold an isolated record. No member holds two."""
        self.failures = Counter[int]()
        """How many available or acquired records have had each number of failed deliveries, from 1
        on."""

    def add(self, each: _Range) -> None:
        self.records[each.state] += each.last + 1 - each.first
        if (similar := self._list_of(each)) is not None:
            insort(similar, each)
        if each.until_us:
            insort(self.deadlines, (each.until_us, each))
        if each.isolated and each.member:
            self.isolating.add(each.member)
        if failures := _failures(each):
            self.failures[failures] += each.last + 1 - each.first

    def remove(self, each: _Range) -> None:
        self.records[each.state] -= each.last + 1 - each.first
        if (similar := self._list_of(each)) is not None:
            del similar[bisect_left(similar, each)]
        if each.until_us:
            del self.deadlines[bisect_left(self.deadlines, (each.until_us, each))]
        if each.isolated:
            self.isolating.discard(each.member)
        if failures := _failures(each):
            self.failures[failures] -= each.last + 1 - each.first

    def _list_of(self, each: _Range) -> list[_Range] | None:
        if each.state is RecordState.AVAILABLE:
            return None if each.until_us else self.ready
        if each.state is RecordState.ARCHIVING:
            return self.archiving
        return self.locked if each.member else None

    def due(self, now_us: int) -> list[_Range]:
        """Return the ranges of offsets whose acquisition lock or redelivery backoff has expired, in
        offset order."""
        count = bisect_right(self.deadlines, now_us, key=itemgetter(0))
        return sorted([each for _, each in self.deadlines[:count]])


class SharePartition:
    """The window of one share group in one partition: the state of its records in flight."""

    def __init__(
        self,
        durable: DurableState,
        limits: ShareLimits,
        traffic: ShareTraffic | None = None,
        *,
        now_us: int = 0,
        chance: Callable[[], float] = lambda: 0.0,
    ) -> None:
        """`chance` returns a random number from 0 to 1, for the jitter of redelivery backoffs."""
        self.limits = limits
        self._chance = chance
        self._traffic = traffic or ShareTraffic()
        self.start = self.end = durable.start
        self._log_start = 0
        self._ranges: list[_Range] = []
        """Each entry is the delivery state of some consecutive offsets. The entries are sorted, and
        cover all offsets from `start` up to `end` without gaps."""
        self._index = _Index()
        self._unwritten: set[tuple[int, int]] = set()
        """The (first, last) ranges that have changed since the last `take_changes`."""
        self._undecided: list[tuple[int, int]] = []
        if durable.batches:
            self._extend(durable.batches[-1].last + 1)
            loaded = [self._loaded(now_us, _Range(*batch)) for batch in durable.batches]
            self._change([(each.first, each.last, partial(_as, each)) for each in loaded])
        self._advance()

    def _loaded(self, now_us: int, records: _Range) -> _Range:
        """Convert the stored state of a range of offsets to its state in memory. Records that have
        had a failed delivery begin their redelivery backoff anew, because its end is not stored."""
        if records.state.is_done:
            return _archived(records)
        has_failed = records.state is RecordState.AVAILABLE and records.deliveries > 0
        return self._pausing(now_us, records) if has_failed else records

    @only_reads
    def __len__(self) -> int:
        """Return the number of ranges (consecutive offsets with the same delivery state), which
        determines how much memory the share partition takes."""
        return len(self._ranges)

    def durable(self) -> DurableState:
        """Return the whole state in the form that the share coordinator stores. Locks are not
        stored, so acquired records appear as available, with a delivery count that excludes the
        current delivery."""
        batches = filter(_is_stored, map(_durable, self._ranges))
        return DurableState(self.start, tuple(_merged(batches)))

    def take_changes(self) -> DurableState:
        """Return an incremental update for the share coordinator: the start offset, and the
        delivery state of the records for which it has changed since the last call."""
        changed: list[_Range] = []
        at = self.start
        for first, last in sorted(self._unwritten):
            if last >= at:
                changed += self._between(max(first, at), last)
                at = last + 1
        self._unwritten.clear()
        return DurableState(self.start, tuple(_merged(map(_durable, changed))))

    @property
    def done(self) -> int:
        """Return the number of offsets after the share group's start offset that need no further
        delivery, for example because they were accepted. The start offset cannot pass them yet,
        because an earlier record is unfinished."""
        return self._index.records[RecordState.ARCHIVED]

    @property
    @only_reads
    def size(self) -> int:
        """Return the number of records in flight, which count against
        share.partition.max.record.locks."""
        return self.end - self.start - self._index.records[RecordState.ARCHIVED]

    @property
    def locked(self) -> int:
        """Return the number of records that are currently acquired."""
        return self._index.records[RecordState.ACQUIRED]

    @property
    def archiving(self) -> int:
        """Return the number of failed records that wait for their dead letters to be written."""
        return self._index.records[RecordState.ARCHIVING]

    @property
    def redelivered(self) -> int:
        """Return the number of unfinished records that have had a failed delivery, whether or not
        they are acquired again."""
        return self._count(
            lambda each: (
                not each.state.is_done and each.deliveries > (each.state is RecordState.ACQUIRED)
            )
        )

    @only_reads
    def exhausted(self, deliveries: int) -> int:
        """Return the number of records that are still delivered, although at least this many of
        their deliveries have failed."""
        return sum([count for n, count in self._index.failures.items() if n >= deliveries])

    def in_backoff(self, now_us: int) -> int:
        """Return the number of records that are waiting out the backoff after a failed delivery."""
        return self._count(lambda each: _pauses(each) and each.until_us > now_us)

    def _count(self, chosen: Callable[[_Range], bool]) -> int:
        return sum(each.last + 1 - each.first for each in self._ranges if chosen(each))

    def next_offset(self, if_isolated: IfIsolated = IfIsolated.TAKE) -> int | None:
        """Return the offset from which to read the log for the next ShareFetch. Return None if the
        fetch could acquire no record, whatever the log has: too many records are in flight, or the
        next one must be delivered alone and `if_isolated` says to stop before it."""
        for each in self._index.ready:
            if not each.isolated or if_isolated is IfIsolated.TAKE:
                return each.first
            if if_isolated is IfIsolated.STOP:
                return None
        return self.end if self.size < self.limits.record_locks else None

    @only_reads
    def is_full(self, now_us: int, record_locks: int) -> bool:
        """Return whether a fetch would get no record because the limit `record_locks` on records in
        flight is reached, none of those is available for redelivery, and no lock or backoff has
        just expired."""
        is_due = self.deadline is not None and self.deadline <= now_us
        return self.size >= record_locks and not self._index.ready and not is_due

    # --- isolation

    @property
    def next_is_isolated(self) -> bool:
        """Return whether the first available record is isolated: it is suspected of crashing
        consumers, and so may go only to a member that holds no other record."""
        return bool(self._index.ready) and self._index.ready[0].isolated

    @property
    def has_isolated(self) -> bool:
        """Return whether any record is marked as isolated, which means that it is suspected of
        crashing consumers and must be delivered alone. That mark is kept only in memory."""
        return any(each.isolated for each in self._ranges)

    def isolates(self, member: str) -> bool:
        """Return whether the member holds an isolated record (one that is suspected of crashing
        consumers, and so was delivered alone). Such a member may get no other record."""
        return member in self._index.isolating

    def renewals_of(self, member: str) -> list[bool]:
        """Return, for each range of records that the member holds, whether it has renewed the
        lock."""
        return [each.renewed for each in self._index.locked if each.member == member]

    # --- deliveries

    def acquire(
        self,
        member: str,
        now_us: int,
        read: ShareRead,
        records_max: int,
        *,
        exactly: bool = False,
        if_isolated: IfIsolated = IfIsolated.TAKE,
    ) -> list[Acquired]:
        """Give the member acquisition locks on available records, and return the locked ranges of
        offsets. `read` describes the part of the log that the member's fetch has read.

        The member gets up to `records_max` records, and also the rest of the last batch unless
        `exactly` is set.
        """
        missing = read.missing()
        self._extend(min(read.end, self._end_of_space(missing)))
        self._archive_missing(missing)
        chosen = list(self._choose(read, records_max, exactly, if_isolated))
        until_us = now_us + self.limits.lock_us

        def lock(records: _Range) -> _Range:
            first, last, _, deliveries, *_ = records
            state, alone = RecordState.ACQUIRED, records.isolated
            return _Range(first, last, state, deliveries + 1, member, until_us, isolated=alone)

        self._change([(each.first, each.last, lock) for each in chosen])
        self._advance()
        self._traffic.delivered += sum([each.last + 1 - each.first for each in chosen])
        return chosen

    def _end_of_space(self, missing: Iterable[tuple[int, int]]) -> int:
        """Return the offset up to which new records can be put in flight without exceeding
        share.partition.max.record.locks. The `missing` ranges of offsets have no records, and do
        not count toward that limit."""
        end = self.end + max(0, self.limits.record_locks - self.size)
        for first, last in missing:
            if first > end:
                break
            end += max(0, last + 1 - max(first, self.end))
        return end

    def _archive_missing(self, missing: Iterable[tuple[int, int]]) -> None:
        def archive(records: _Range) -> _Range:
            return _archived(records) if records.state is RecordState.AVAILABLE else records

        self._change([(first, last, archive) for first, last in missing])

    def _choose(
        self, read: ShareRead, records_max: int, exactly: bool, if_isolated: IfIsolated
    ) -> Iterator[Acquired]:
        left, until = records_max, -1
        for each in self._between(read.offset, read.end - 1):
            if each.state is not RecordState.AVAILABLE or each.until_us:
                continue
            if each.isolated and if_isolated is IfIsolated.SKIP:
                continue
            if each.isolated and if_isolated is IfIsolated.STOP:
                return
            few = 1 if each.isolated else self._few(each)
            if (left <= 0 and each.first > until) or (few and left < records_max):
                return
            last = each.first + left - 1 if left > 0 else until
            if not exactly:
                last = until = _end_of_batch(read.batches, min(last, each.last))
            last = min(last, each.last, each.first + few - 1 if few else last)
            yield Acquired(each.first, last, each.deliveries + 1)
            if few:
                return
            left -= last + 1 - each.first

    def _few(self, records: _Range) -> int:
        """Return how many of these records one fetch may deliver, or 0 for no limit.

        Records that have often failed together may all be failing because of one bad record. So
        they are delivered in ever smaller parts, and the last time one by one. For a range of 100
        records and a limit of 5 deliveries:

            failed deliveries   0 to 2   3    4
            delivered at once   100      50   1
        """
        limit, deliveries = self.limits.deliveries, records.deliveries
        careful = max(2, (limit + 1) // 2)
        if deliveries < careful:
            return 0
        size = records.last + 1 - records.first
        return 1 if deliveries >= limit - 1 else max(1, size >> (deliveries + 1 - careful))

    # --- ends of deliveries

    def acknowledge(
        self, member: str, now_us: int, acknowledgements: Iterable[Acknowledgement]
    ) -> bool:
        """Apply all of a member's acknowledgements, or none, and return whether the durable state
        has changed.

        Raise KafkaError with INVALID_RECORD_STATE if the member has no lock on one of the records.
        Records that the log has deleted are ignored.
        """
        acknowledgements = list(acknowledgements)
        parts = [part for each in acknowledgements for part in _by_type(each)]
        for first, last, _ in acknowledgements:
            self._check_lock(member, first, last)
        self._change([(first, last, self._effect(kind, now_us)) for first, last, kind in parts])
        self._advance()
        for first, last, kind in parts:
            counted = AcknowledgeType.RELEASE if kind is AcknowledgeType.UNUSED else kind
            self._traffic.acknowledged[counted] += last + 1 - first
        return any(kind is not AcknowledgeType.RENEW for _, _, kind in parts)

    def _effect(self, kind: AcknowledgeType, now_us: int) -> Callable[[_Range], _Range]:
        if kind is AcknowledgeType.RENEW:
            until_us = now_us + self.limits.lock_us
            return lambda each: each._replace(until_us=until_us, renewed=True)
        if kind is AcknowledgeType.UNUSED:
            return lambda each: _available(each, each.deliveries - 1)
        if kind is AcknowledgeType.REJECT:
            return partial(self._leave_undecided, rejected=True)
        if kind is AcknowledgeType.RELEASE:
            return partial(self._returned, now_us)
        return _archived

    def _check_lock(self, member: str, first: int, last: int) -> None:
        first = max(first, self._log_start)
        if first > last:
            return
        if not self.start <= first <= last < self.end or not all(
            each.state is RecordState.ACQUIRED and each.member == member
            for each in self._between(first, last)
        ):
            raise KafkaError(
                ErrorCode.INVALID_RECORD_STATE,
                f"the member has no lock on all records from {first} to {last}",
            )

    def _returned(self, now_us: int, records: _Range) -> _Range:
        """Return the new state of records that a member has released. They become available again,
        unless they have used up their deliveries: then `decide` will later say what becomes of
        them."""
        if records.deliveries >= self.limits.deliveries:
            return self._leave_undecided(records)
        return self._pausing(now_us, records._replace(isolated=False))

    def _lost(self, now_us: int, records: _Range) -> _Range:
        """Return the new state of records whose member has left or let their lock expire.

        Without a dead-letter topic they are treated as released. With one, a record must not become
        a dead letter because another record crashed the member. So its last delivery is *isolated*:
        it goes to a member that holds no other record.

            deliveries left  was isolated  result
            2 or more        either        available again
            1                either        available, and its last delivery is isolated
            0                no            this delivery is repeated in isolation, and not counted
            0                yes           failed; `decide` will make it a dead letter
        """
        left = self.limits.deliveries - records.deliveries
        if not self.limits.dead_letters or left > 1 or (left < 1 and records.isolated):
            return self._returned(now_us, records)
        counted = records.deliveries if left == 1 else records.deliveries - 1
        return self._pausing(now_us, records._replace(deliveries=counted, isolated=True))

    def _pausing(self, now_us: int, records: _Range) -> _Range:
        """Return the new state of records whose delivery has failed: they are available again, but
        only after the redelivery backoff if the group has one."""
        backoff = self.limits.backoff
        if self.limits.retries_for_ever and records.deliveries >= self.limits.deliveries:
            backoff = backoff._replace(first_us=max(backoff.first_us, RETRY_US))
        if not backoff.first_us:
            return _ready(records)
        pause_us = backoff.pause_us(records.deliveries, self._chance())
        return _ready(records)._replace(until_us=now_us + pause_us)

    def _leave_undecided(self, records: _Range, *, rejected: bool = False) -> _Range:
        self._undecided.append((records.first, records.last))
        return _Range(*records[:4], rejected=rejected)

    def take_undecided(self) -> list[tuple[int, int]]:
        """Return the (first, last) ranges of the records that were rejected or have used up their
        deliveries since the last call. These records stay blocked until the caller passes the
        ranges to `decide`, which applies the group's settings to them."""
        found, self._undecided = self._undecided, []
        return sorted(found)

    def decide(self, undecided: Iterable[tuple[int, int]], now_us: int) -> None:
        """Decide what happens to records that were rejected or have used up their deliveries.
        `undecided` has their offsets, from `take_undecided`.

        They are queued for the dead-letter topic if the group has one, and otherwise marked as
        done. Records that were not rejected become available again instead if the delivery limit
        has been raised, or the group `retries_for_ever`. `self.limits` must include every change of
        settings made before `take_undecided` was called.
        """
        self._change([(first, last, partial(self._decided, now_us)) for first, last in undecided])
        self._advance()

    def _decided(self, now_us: int, records: _Range) -> _Range:
        first, last, _, deliveries, _, _, rejected, *_ = records
        if not rejected:
            if deliveries < self.limits.deliveries:
                return self._pausing(now_us, records)
            if self.limits.retries_for_ever:
                counted = min(deliveries, FAILURES_MAX)
                return self._pausing(now_us, _Range(first, last, RecordState.AVAILABLE, counted))
            self._traffic.given_up += last + 1 - first
        if not self.limits.dead_letters:
            return _archived(records)
        return _Range(first, last, RecordState.ARCHIVING, deliveries, rejected=rejected)

    @property
    def failed(self) -> list[FailedRecords]:
        """Return the ranges of failed records that still need their dead letters, in order."""
        return _failed_of(self._index.archiving)

    def still_failed(self, before: Iterable[FailedRecords]) -> list[FailedRecords]:
        """Return those of the failed records in `before` that still have to be written to the
        dead-letter topic. `before` is an earlier result of the property `failed`."""
        return [
            found for each in before for found in _failed_of(self._between(each.first, each.last))
        ]

    def archive(self, failed: Iterable[FailedRecords], end: int) -> None:
        """Mark the `failed` records before offset `end` as done, after the caller has written them
        durably to the dead-letter topic."""
        self._change(
            [
                (each.first, min(each.last, end - 1), _archived)
                for each in failed
                if each.first < end
            ]
        )
        self._advance()

    def release(self, member: str, now_us: int) -> bool:
        """Release the records that a member held when it left the group, and return whether it held
        any.

        These deliveries count toward share.delivery.count.limit, because a record may be the reason
        why the member crashed.
        """
        return self._change_locked(lambda each: each.member == member, partial(self._lost, now_us))

    def expire(self, now_us: int) -> bool:
        """Release the records whose acquisition lock has expired, and return whether there were
        any."""
        timed_out = partial(self._timed_out, now_us)
        return self._change_locked(lambda each: each.until_us <= now_us, timed_out)

    def _timed_out(self, now_us: int, records: _Range) -> _Range:
        self._traffic.timed_out += records.last + 1 - records.first
        return self._lost(now_us, records)

    def _change_locked(
        self, chosen: Callable[[_Range], bool], change: Callable[[_Range], _Range]
    ) -> bool:
        found = [each for each in self._index.locked if chosen(each)]
        self._change([(each.first, each.last, change) for each in found])
        self._advance()
        return bool(found)

    def end_pauses(self, now_us: int) -> bool:
        """Make the failed records whose redelivery backoff has expired available to members again,
        and return whether there were any."""
        over = [each for each in self._index.due(now_us) if _pauses(each)]
        self._change([(each.first, each.last, _ready) for each in over])
        return bool(over)

    def adopt(self, limits: ShareLimits, now_us: int) -> bool:
        """Switch to the group's new settings `limits`, and return whether a waiting record may now
        become available earlier.

        If the redelivery backoff has changed, records that are waiting it out wait no longer than
        they would if their delivery failed now.
        """
        before, self.limits = self.limits, limits
        if limits.backoff == before.backoff:
            return False

        def shortened(records: _Range) -> _Range:
            return min(records, self._pausing(now_us, records), key=attrgetter("until_us"))

        pausing = [each for each in self._ranges if _pauses(each)]
        self._change([(each.first, each.last, shortened) for each in pausing])
        return bool(pausing)

    @property
    def deadline(self) -> int | None:
        """Return when the next acquisition lock or redelivery backoff expires, or None if there is
        none."""
        return self._index.deadlines[0][0] if self._index.deadlines else None

    def trim(self, log_start: int) -> int:
        """Mark all offsets before `log_start` as done, because the log has deleted them. Return how
        many of them the group had not finished."""
        self._log_start = log_start
        if log_start <= self.start:
            return 0
        self._extend(log_start)
        done = self.done
        self._change([(self.start, log_start - 1, _archived)])
        deleted = self.done - done
        self._traffic.deleted += deleted
        self._advance()
        return deleted

    # --- ranges

    def _extend(self, end: int) -> None:
        if end > self.end:
            first, self.end = self.end, end
            self._ranges.append(_Range(first, end - 1, RecordState.AVAILABLE))
            self._index.add(self._ranges[-1])

    def _advance(self) -> None:
        """Move the share partition's start offset past the leading records that need no further
        delivery, and stop tracking them."""
        ranges = self._ranges
        count = next((i for i, each in enumerate(ranges) if not each.state.is_done), len(ranges))
        for each in ranges[:count]:
            self._index.remove(each)
        del ranges[:count]
        self.start = ranges[0].first if ranges else self.end

    def _span(self, first: int, last: int) -> tuple[int, int]:
        """Return the start and end index of those entries in `self._ranges` (the sorted list of
        offset ranges with their delivery states) that overlap the offsets from `first` to
        `last`."""
        low = max(0, bisect_right(self._ranges, first, key=_FIRST) - 1)
        return low, bisect_right(self._ranges, last, key=_FIRST)

    def _between(self, first: int, last: int) -> list[_Range]:
        """Return the delivery states of the offsets from `first` to `last`, as ranges of
        consecutive offsets. Ranges that extend beyond these bounds are clipped."""
        low, high = self._span(first, last)
        cut = [
            each._replace(first=max(each.first, first), last=min(each.last, last))
            for each in self._ranges[low:high]
        ]
        return [each for each in cut if each.first <= each.last]

    def _change(self, parts: Sequence[_Part]) -> None:
        """Change the delivery state of records, and then merge adjacent ranges with equal states.

        Each of `parts` is (first offset, last offset, function from the old state to the new one).
        The parts must be sorted. Offsets outside `self.start` to `self.end` are ignored.
        """
        if not parts:
            return
        low, high = self._span(parts[0][0], parts[-1][1])
        if len(parts) > 1 and high - low > 4 * len(parts):  # Most ranges between them stay.
            self._change(parts[: len(parts) // 2])
            self._change(parts[len(parts) // 2 :])
            return
        low, high = max(0, low - 1), high + 1  # the neighbours may have the same state now
        before = self._ranges[low:high]
        self._ranges[low:high] = after = _merged(_changed(before, parts))
        for each in before:
            self._index.remove(each)
        for each in after:
            self._index.add(each)
        self._unwritten.update([part[:2] for part in parts])


def _durable(records: _Range) -> StateBatch:
    first, last, state, deliveries = records[:4]
    if state is RecordState.ACQUIRED:
        return StateBatch(first, last, RecordState.AVAILABLE, deliveries - 1)
    return StateBatch(first, last, state, deliveries)


def _failures(records: _Range) -> int:
    if records.state is RecordState.ACQUIRED:
        return records.deliveries - 1
    return records.deliveries if records.state is RecordState.AVAILABLE else 0


def _is_stored(batch: StateBatch) -> bool:
    return batch.state is not RecordState.AVAILABLE or batch.deliveries > 0


def _changed(ranges: Iterable[_Range], parts: Iterable[_Part]) -> Iterator[_Range]:
    """Yield `ranges` with the state changes in `parts` applied. Each part is (first offset, last
    offset, function from the old state to the new one). A range that a part covers only partly is
    split."""
    following = iter(parts)
    part = next(following, None)
    for each in ranges:
        at = each.first
        while part is not None and part[0] <= each.last:
            first, last, change = part
            if last >= at:
                first, end = max(first, at), min(last, each.last)
                if at < first:
                    yield each._replace(first=at, last=first - 1)
                yield change(each._replace(first=first, last=end))
                at = end + 1
            if last > each.last:
                break  # it goes on in the next range
            part = next(following, None)
        if at <= each.last:
            yield each._replace(first=at)


def _merged[Records: (_Range, StateBatch)](ranges: Iterable[Records]) -> list[Records]:
    """Merge adjacent ranges of offsets that have the same delivery state."""
    found: list[Records] = []
    for each in ranges:
        if found and found[-1][2:] == each[2:] and found[-1].last + 1 == each.first:
            found[-1] = found[-1]._replace(last=each.last)
        else:
            found.append(each)
    return found


def _failed_of(ranges: Iterable[_Range]) -> list[FailedRecords]:
    return [
        FailedRecords(each.first, each.last, each.deliveries, each.rejected)
        for each in ranges
        if each.state is RecordState.ARCHIVING
    ]


def _as(new: _Range, records: _Range) -> _Range:
    return new._replace(first=records.first, last=records.last)


def _available(records: _Range, deliveries: int) -> _Range:
    state = RecordState.AVAILABLE
    return _Range(records.first, records.last, state, deliveries, isolated=records.isolated)


def _ready(records: _Range) -> _Range:
    return _available(records, records.deliveries)


def _pauses(records: _Range) -> bool:
    return records.state is RecordState.AVAILABLE and records.until_us > 0


def _archived(records: _Range) -> _Range:
    return _Range(records.first, records.last, RecordState.ARCHIVED)


def _end_of_batch(batches: Sequence[tuple[int, int]], offset: int) -> int:
    """Return the last offset of the batch that contains `offset`, or `offset` itself if no batch
    does."""
    at = bisect_left(batches, offset, key=lambda batch: batch[1])
    return batches[at][1] if at < len(batches) and batches[at][0] <= offset else offset


def _by_type(each: Acknowledgement) -> Iterator[tuple[int, int, AcknowledgeType]]:
    """Split an acknowledgement into (first, last, type) ranges of consecutive offsets with the same
    acknowledge type. Raise KafkaError with INVALID_REQUEST if it is malformed."""
    first, last, types = each
    if not _TYPES.issuperset(types):
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"unknown types of acknowledgement: {types}")
    if len(types) == 1:
        yield first, last, AcknowledgeType(types[0])
        return
    if len(types) != last + 1 - first:
        text = f"offsets {first} to {last} need one acknowledgement type, or one each, "
        text += f"but have {len(types)}"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    for kind, same in groupby(types):
        size = len(list(same))
        yield first, first + size - 1, AcknowledgeType(kind)
        first += size
