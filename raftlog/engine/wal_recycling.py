"""Frees old segments of the write-ahead log, once recovery no longer needs anything in them.

A *sweep* handles all segments that are complete when it begins, in this order:

1. It syncs the own files of each group with entries in these segments, and stages a checkpoint.
   Recovery then needs those entries no more.
2. It *carries forward* the other records that only these segments hold, such as votes and
   checkpoints, by writing them again.
3. It waits until all that is durable, and saves the entries of offline groups elsewhere.
4. It recycles the segments, oldest first, and reuses or removes their files after one more durable
   group commit.

So after a crash at any point, every record is still in an old segment or durable in its new place.
Each log gets one checkpoint per sweep, so the further the disk is behind, the more a sync frees.

While the write-ahead log is short and the disk has space, a sweep is postponed: a little, so that
the replicas of a group do not sync at the same moment, and longer if it has many logs. After a
start, their syncs would also compete with the elections for the disk and the interpreter.

An *erasure* gets all present entries off the write-ahead log's files. It overwrites the spares,
moves on to one of them, and lets a sweep recycle and overwrite all older segments.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from raftlog.disk.access import NO_SPACE
from raftlog.engine import checkpoints
from raftlog.engine.group import Group
from raftlog.seams import Reactor, Timer
from raftlog.thresholds import threshold
from raftlog.wal.wal import Wal

MANY_LOGS = threshold(256, tiny=(2,))
WAIT_US_EACH = 3_000
"""If `MANY_LOGS` or more groups' logs must be synced before old segments of the write-ahead log can
be recycled, the recycling is postponed by this time for each log."""
START_SEGMENTS_MAX = 2
PILED_UP_US_EACH = 1_000
"""If a start finds more than `START_SEGMENTS_MAX` old segments, their recycling waits only this
long for each log, which is about the time of its election. Otherwise a process that always exits
early would pile them up."""
TURNS = 5
TURN_US = 100_000
"""Each node delays the recycling of its write-ahead log by (node id % `TURNS`) times this, so that
a group's replicas do not all sync at once. Under load the unit shrinks, to keep every delay below a
quarter of the time in which a segment fills."""
GROUPS_PER_STEP = threshold(256, tiny=(1, 3))
"""Before old segments of the write-ahead log are recycled, the votes and checkpoints in them are
written again, for this many groups at a time. Tens of thousands at once would block the event loop
for longer than an election timeout."""
STEPS_AHEAD = 2
"""Before old segments of the write-ahead log are recycled, the groups' files are synced in batches.
This many batches are submitted at a time, so that the disk has the next one even if the event loop
is slow to notice that one has ended."""
SEGMENTS_PER_STEP = threshold(4, tiny=(1,))
SPARES_MAX = 8
SPARES_US = 10_000_000
"""Recycled segment files of the write-ahead log are kept for reuse. The surplus ones are deleted
once nothing has been recycled for this long, or for the time that `SPARES_MAX` segments took to
fill, if that is shorter."""
FIRST_SWEEP_US = 1_000_000
"""One round of recycling the write-ahead log's old segments is assumed to take this long, until the
first one has been measured."""
PAUSED_US = 10_000
NO_SPACE_US = 1_000_000
"""If a segment of the write-ahead log cannot be recycled yet, recycling is retried later: after
`NO_SPACE_US` if the disk is full, and after `PAUSED_US` if a Raft group's log files are being
truncated or replaced."""
ERASURE_DELAY_US = 5_000_000
ERASURE_INTERVAL_US = 60_000_000
"""An erasure writes every file of the write-ahead log. So it waits a little for further requests,
and two begin at least this far apart."""


@dataclass(slots=True)
class _Sweep:
    """The work that remains before some segments can be recycled."""

    segments: deque[int]
    dirty: list[tuple[int, int]]
    """The groups with entries in these segments, as (group id, index up to which its own files must
    be synced first)."""
    held: list[int]
    """The groups with other records in these segments, such as votes and checkpoints. Those records
    must first be written again at the end of the write-ahead log."""
    began_us: int
    steps: int
    begun: int = 0
    ended: int = 0


class WalRecycler:
    """Recycles old segments and allocates spare ones whenever the WAL moves to a new segment."""

    def __init__(
        self,
        wal: Wal,
        reactor: Reactor,
        groups: dict[int, Group],
        after_durable: Callable[[Callable[[], None]], None],
        checkpoint: Callable[[list[Group], Callable[[], None]], None],
        node: int,
    ) -> None:
        """`checkpoint(groups, done)` syncs the files of those groups and records their checkpoints
        (`Checkpoints.step`). `reactor` must stop the engine when a callback raises an exception."""
        self._wal = wal
        self._reactor = reactor
        self._groups = groups
        self._after_durable = after_durable
        self._checkpoint = checkpoint
        self._turn = node % TURNS
        self.is_busy = False
        """True during a sweep, and while spare files are prepared."""
        self._is_stopped = False
        self._is_starting = True
        self._active = -1
        self._rolled_us = self._tending_us = reactor.now_us()
        self._segment_us, self._sweep_us = 0, FIRST_SWEEP_US
        """How long the last segment took to fill, and how long the last sweep took."""
        self._due_us: int | None = None
        self._timer: Timer | None = None
        self._sweep: _Sweep | None = None
        self._spares = 0
        self._is_erasing = self._is_erasure_wanted = False
        self._erasure_us = 0
        """The next erasure does not begin before this time."""

    def erase(self) -> None:
        """Begin an erasure within `ERASURE_INTERVAL_US`, or after the next start."""
        if self._is_erasure_wanted or self._is_stopped:
            return
        self._is_erasure_wanted = True
        self._erasure_us = max(self._erasure_us, self._reactor.now_us() + ERASURE_DELAY_US)
        self._mark_erasure(is_due=True)
        self._reactor.call_at(self._erasure_us, partial(self._after_durable, self._work))

    def _mark_erasure(self, *, is_due: bool) -> None:
        self._reactor.offload(self._wal.mark_erasure_job(is_due), _raise_if_failed, background=True)

    def _begin_erasure(self) -> None:
        self._is_erasing, self._is_erasure_wanted = True, False
        self._erasure_us = self._reactor.now_us() + ERASURE_INTERVAL_US
        self._wal.begin_erasure()
        self._tend_files(self._leave_erased_segment, allocate=True)

    def _leave_erased_segment(self) -> None:
        self._wal.leave_erased_segment()
        self._after_durable(self._work)

    def check(self) -> None:
        """Start recycling old segments if the write-ahead log was just opened, or has moved to a
        new segment. The engine calls this after every group commit."""
        active = self._wal.active_sequence
        if active != self._active:
            if self._active < 0 and self._wal.was_erasing:
                self.erase()
            now_us = self._reactor.now_us()
            self._active, self._segment_us, self._rolled_us = (
                active,
                now_us - self._rolled_us,
                now_us,
            )
            self._after_durable(self._work)

    def stop(self) -> None:
        """Start no further recycling, because the engine has stopped."""
        self._is_stopped = True

    def horizon_us(self) -> int:
        """Estimate the time until recycling next frees space in the write-ahead log, so that
        writers can be throttled to make the free space last.

        The estimate is the rest of the recycling in progress at its speed so far, plus a margin
        that grows the longer it runs.
        """
        sweep = self._sweep
        if sweep is None:
            waited_us = self._reactor.now_us() - self._tending_us if self.is_busy else 0
            return self._sweep_us + 2 * waited_us
        age_us = self._reactor.now_us() - sweep.began_us
        whole_us = age_us * (sweep.steps + 1) // max(1, sweep.ended)
        return max(whole_us, 0 if sweep.ended else self._sweep_us) - age_us // 2

    def _later(self, delay_us: int, then: Callable[[], None]) -> None:
        if self._timer is not None:
            self._timer.cancel()
        due_us = self._reactor.now_us() + delay_us
        self._timer = self._reactor.call_at(due_us, partial(self._after_durable, then))

    def _work(self, *, allocate: bool = True) -> None:
        """Start or schedule the recycling of the write-ahead log's full segments. If there are
        none, preallocate any missing files for future segments."""
        if self.is_busy or self._is_stopped:
            return
        wal, now_us = self._wal, self._reactor.now_us()
        if self._is_erasure_wanted and now_us >= self._erasure_us:
            self._begin_erasure()
            return
        if self._is_erasing and not wal.is_erasing:
            self._is_erasing = False
            if not self._is_erasure_wanted:
                self._mark_erasure(is_due=False)
        segments = wal.surplus_parts()
        is_starting, self._is_starting = self._is_starting, False
        if not segments:
            if wal.spares > 1 and self._spares:
                self._later(min(SPARES_US, SPARES_MAX * self._segment_us), self._drop_spares)
            if allocate:
                self._tend_files(partial(self._work, allocate=False), allocate=True)
            return
        if self._due_us is None:
            is_piled_up = is_starting and len(segments) > START_SEGMENTS_MAX
            each_us = PILED_UP_US_EACH if is_piled_up else WAIT_US_EACH
            self._due_us = now_us + self._delay_us(segments[-1], each_us)
        if now_us < self._due_us and not wal.is_long and wal.may_grow():
            self._later(self._due_us - now_us, self._work)
        else:
            self._begin(segments)

    def _delay_us(self, last: int, each_us: int) -> int:
        logs = len(self._wal.dirty_through(last))
        turn_us = self._turn * min(TURN_US, self._segment_us // (4 * TURNS))
        return turn_us + (each_us * logs if logs >= MANY_LOGS else 0)

    def _drop_spares(self) -> None:
        if not self.is_busy:
            self._spares = 0
            self._work()

    def _tend_files(self, then: Callable[[], None], *, allocate: bool) -> None:
        """In the background, prepare the files of recycled segments for reuse or delete them, and
        then call `then`. With `allocate`, also preallocate a file for a future segment.

        After a failed allocation, the next is tried when the write-ahead log moves to another
        segment.
        """
        job = self._wal.prepare_spare_job(keep=self._spares, allocate=allocate)
        was_busy, self.is_busy = self.is_busy, True
        self._tending_us = self._reactor.now_us()

        def done(error: BaseException | None) -> None:
            _raise_if_failed(error)
            self.is_busy = was_busy
            if not self._is_stopped:
                then()

        if job is None:
            done(None)
        else:
            self._reactor.offload(job, done, background=True)

    def _begin(self, segments: list[int]) -> None:
        dirty, held = self._wal.dirty_through(segments[-1]), self._wal.held_through(segments[-1])
        syncing = -(-len(dirty) // checkpoints.LOGS_PER_STEP)
        steps = max(1, syncing, -(-len(held) // GROUPS_PER_STEP))
        sweep = self._sweep = _Sweep(deque(segments), dirty, held, self._reactor.now_us(), steps)
        self.is_busy, may_grow = True, self._wal.may_grow()
        self._spares = min(SPARES_MAX, max(len(segments), self._spares - 1)) if may_grow else 0
        for _ in range(min(STEPS_AHEAD, steps)):
            self._step(sweep)

    def _step(self, sweep: _Sweep) -> None:
        groups = [
            self._groups[group]
            for group, index in sweep.dirty[sweep.begun :: sweep.steps]
            if group in self._groups and not self._wal.has_checkpoint_at(group, index)
        ]
        sweep.begun += 1
        if groups:
            self._checkpoint(groups, partial(self._stepped, sweep))
        else:  # Carrying idle groups forward need not wait behind the disk's other work.
            self._after_durable(partial(self._stepped, sweep))

    def _stepped(self, sweep: _Sweep) -> None:
        if self._is_stopped:
            return
        self._wal.carry_forward(sweep.segments[-1], sweep.held[sweep.ended :: sweep.steps])
        sweep.ended += 1
        is_last = sweep.ended == sweep.steps
        # Segments may be recycled only when the checkpoints and copied records of all steps are
        # durable. After the other steps, the empty callback just gets those records written.
        self._after_durable(partial(self._recycle, sweep) if is_last else lambda: None)
        if sweep.begun < sweep.steps:
            self._step(sweep)

    def _recycle(self, sweep: _Sweep) -> None:
        """Recycle the next few segments of the write-ahead log that are listed in `sweep`, now that
        crash recovery no longer needs their records. Their files are prepared for reuse or deleted
        before further segments are recycled."""
        count = 0
        while sweep.segments and count < SEGMENTS_PER_STEP:
            keep = self._wal.keep_job(sweep.segments[0])
            if keep is not None and not count:
                self._reactor.offload(keep, partial(self._kept, sweep), background=True)
                return
            if keep is not None or not self._wal.recycle(sweep.segments[0]):
                break
            sweep.segments.popleft()
            count += 1
        if count:
            then = partial(self._recycle, sweep)
            self._after_durable(partial(self._tend_files, then, allocate=False))
        elif sweep.segments:  # a log was cut, or its group is paused
            self._later(PAUSED_US, partial(self._end, sweep))
        else:
            self._due_us = None
            self._end(sweep)

    def _kept(self, sweep: _Sweep, error: BaseException | None) -> None:
        if error is None:
            self._after_durable(partial(self._recycle, sweep))
        elif isinstance(error, OSError) and error.errno in NO_SPACE:
            self._later(NO_SPACE_US, partial(self._end, sweep))
        else:
            raise error

    def _end(self, sweep: _Sweep) -> None:
        self._sweep_us = self._reactor.now_us() - sweep.began_us
        self.is_busy, self._sweep = False, None
        self._work()


def _raise_if_failed(error: BaseException | None) -> None:
    if error is not None:
        raise error
