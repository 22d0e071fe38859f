"""Schedules a broker's jobs of tiered storage, so that only a few use the object store at a time.

Each kind of work, such as uploads or deletions, has its own queue and its own limit of concurrent
jobs, so no kind waits for another. A job that has failed backs off, longer with each failure, and
does not count against that limit meanwhile. Retries may use only half of the limit, and are spaced
out while no job of their kind succeeds. So a store that is down or throttles gets only a few
requests at a time, however many partitions wait, and jobs that are stuck hold up no others.
"""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NamedTuple

from partitions.object_stores.seam import (
    ObjectStore,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectStoreUnavailable,
)
from raftlog.backoff import pause_after
from raftlog.boundary import boundary_of
from raftlog.logs import WarningLimit, get_logger
from raftlog.seams import Reactor, Timer
from raftlog.tasks import Call, run, sleep

log = get_logger()

FIRST_PAUSE_US: Final = 1_000_000
DOUBLINGS_MAX: Final = 10
AT_ONCE: Final = 4
"""How many jobs of one kind run at a time, unless a setting gives another number."""


class TieringLimits(NamedTuple):
    """The broker's settings for the jobs of tiered storage, and the timeout of a request."""

    interval_us: int
    uploads: int
    bytes_per_second: int
    request_us: int
    age_ms: int
    """An active segment is rolled after this time, so that it can be uploaded; -1 means no
    limit."""
    scrub_bytes_per_second: int


@dataclass(slots=True)
class Counters:
    """The totals of tiered storage's jobs since the broker started, for the metrics."""

    copy_requests: int = 0
    copy_errors: int = 0
    copy_bytes: int = 0
    delete_requests: int = 0
    delete_errors: int = 0
    objects_removed: int = 0
    failed_turns: int = 0
    bad_segments: int = 0
    scrubbed_bytes: int = 0


class Job:
    """One kind of work for one partition, or for one deleted topic. It runs in *turns*, each of
    which does a bounded part, and which never overlap."""

    def __init__(
        self, scheduler: Scheduler, name: str, turn: Callable[[], Coroutine[Any, Any, bool]]
    ) -> None:
        """Create a job, which the scheduler runs by calling `turn`. Each call does a bounded part
        of the work, and returns whether more is due at once, or raises ObjectStoreError."""
        self.name = name
        self.turn = turn
        self.problem = ""
        """The error of the last run; empty if it succeeded."""
        self.failures = 0
        """Consecutive ones, up to DOUBLINGS_MAX."""
        self.is_wanted = False
        self._scheduler = scheduler

    def want(self) -> None:
        """Ask the scheduler to run the job, once more if it is running now. A backoff after a
        failure is not cut short."""
        self.is_wanted = True
        self._scheduler.add(self)

    def cancel(self) -> None:
        """Keep the job from running again until the next `want`. A run in progress is not
        interrupted."""
        self.is_wanted = False
        self._scheduler.discard(self)


class Scheduler:
    """Runs the queued jobs of one kind, within a limit of concurrent jobs and of bytes per
    second."""

    def __init__(
        self,
        reactor: Reactor,
        kind: str,
        queues: Queues,
        slots: Callable[[], int] = lambda: AT_ONCE,
        rate: Callable[[], int] = lambda: 0,
    ) -> None:
        """Create the scheduler for one `kind` of job. `slots` returns how many jobs may run at
        once, and `rate` how many bytes per second they may transfer together, or 0 for no limit."""
        self._reactor = reactor
        self._kind = kind
        self._queues = queues
        self._slots = slots
        self._rate = rate
        self._waiting: list[dict[Job, None]] = [{} for _ in range(DOUBLINGS_MAX + 1)]
        """The waiting jobs are grouped by the number of their consecutive failures."""
        self._running: dict[Job, bool] = {}
        """False for a job that was cancelled meanwhile."""
        self._pausing: dict[Job, Timer] = {}
        self._failures = 0
        """Consecutive failures of all jobs of this kind together."""
        self._retried_us = 0
        self._owed = self._owed_us = 0
        """The jobs are ahead of their rate limit by `_owed` millionths of a byte, as of the time
        `_owed_us`. Further transfers wait until the limit has caught up."""
        self._timer: Timer | None = None
        self._timer_us = 0

    def add(self, job: Job) -> None:
        """Queue a job to be run, unless it is running or backing off."""
        if job not in self._running and job not in self._pausing:
            self._waiting[job.failures][job] = None
            self._start_after(0)

    def discard(self, job: Job) -> None:
        """Take a job out of the queue, and cancel its backoff. A run in progress continues."""
        self._waiting[job.failures].pop(job, None)
        if job in self._running:
            self._running[job] = False
        elif job in self._pausing:
            self._pausing.pop(job).cancel()

    def spend(self, size: int) -> None:
        """Count a transfer of `size` bytes against the rate limit, which delays the start of the
        next job."""
        self._repay()
        self._owed += size * 1_000_000

    async def pace(self, size: int) -> None:
        """Wait until the rate limit has caught up with earlier transfers, and then count `size`
        bytes. A job that makes many transfers in one run calls this before each."""
        while wait_us := min(self._repay(), self._queues.limits().interval_us):
            await sleep(self._reactor, wait_us)
        self.spend(size)

    def _repay(self) -> int:
        """Subtract what the rate limit has allowed since the last call from the bytes that were
        transferred ahead of it. Return the microseconds until the next transfer may begin."""
        now_us, rate = self._reactor.now_us(), self._rate()
        repaid = (now_us - self._owed_us) * rate if rate else self._owed
        self._owed, self._owed_us = max(0, self._owed - repaid), now_us
        return self._owed // rate if rate else 0

    def _pause_us(self, failures: int) -> int:
        return pause_after(failures, FIRST_PAUSE_US, self._queues.limits().interval_us)

    def _start_after(self, delay_us: int) -> None:
        when_us = self._reactor.now_us() + delay_us
        if any(self._waiting) and (self._timer is None or when_us < self._timer_us):
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._timer_us = self._reactor.call_at(when_us, self._start), when_us

    def _start(self) -> None:
        """Start the next waiting job, if the limits allow. Only one starts in each iteration of the
        event loop, so that thousands of jobs with nothing to do cannot hold the loop up."""
        self._timer = None
        if len(self._running) >= self._slots():
            return
        if wait_us := self._repay():
            self._start_after(min(wait_us, self._queues.limits().interval_us))
            return
        job = self._next_retry() or next(iter(self._waiting[0]), None)
        if job is not None:
            del self._waiting[job.failures][job]
            self._running[job], job.is_wanted = True, False
            run(self._contained(job), partial(self._ended, job), ObjectStoreError)
            self._start_after(0)

    def _next_retry(self) -> Job | None:
        """Return the waiting job with the fewest failures among those that have failed, if a retry
        may begin now."""
        failed = next(filter(None, self._waiting[1:]), None)
        slots, now_us = self._slots(), self._reactor.now_us()
        if failed is None or sum([job.failures > 0 for job in self._running]) >= -(-slots // 2):
            return None
        wait_us = self._retried_us + self._pause_us(self._failures) // slots - now_us
        if wait_us > 0:
            self._start_after(wait_us)
            return None
        self._retried_us = now_us
        return next(iter(failed))

    async def _contained(self, job: Job) -> bool:
        try:
            return await job.turn()
        except ObjectStoreError:
            raise
        except Exception as error:
            if not boundary_of(self._reactor).contain(f"duty {self._kind}", error):
                return False
            text = f"an unexpected {type(error).__name__}; see the broker's log"
        raise ObjectStoreUnavailable(text)

    def _ended(self, job: Job, result: bool | ObjectStoreError) -> None:
        goes_on = self._running.pop(job)
        if isinstance(result, ObjectStoreError):
            job.problem = str(result)
            job.failures = min(job.failures + 1, DOUBLINGS_MAX)
            self._failures = min(self._failures + 1, DOUBLINGS_MAX)
            self._queues.failed(job)
            if goes_on or job.is_wanted:
                pause_us = self._pause_us(job.failures)
                pause_us -= self._reactor.random.randrange(pause_us // 2 + 1)
                when_us = self._reactor.now_us() + pause_us
                self._pausing[job] = self._reactor.call_at(when_us, partial(self._paused, job))
        else:
            job.problem, job.failures, self._failures = "", 0, 0
            if job.is_wanted or (result and goes_on):
                self.add(job)
        self._start_after(0)

    def _paused(self, job: Job) -> None:
        del self._pausing[job]
        self.add(job)


class Queues:
    """Holds a broker's `Scheduler` for each kind of job, and their shared counters and warnings."""

    def __init__(
        self, reactor: Reactor, limits: Callable[[], TieringLimits], requests: Mapping[str, int]
    ) -> None:
        """Create a scheduler for each kind of tiered storage job. `requests` counts the whole
        broker's requests to the object store, by kind."""
        self.counters = Counters()
        self.requests = requests
        self.limits = limits
        self.uploads = Scheduler(
            reactor, "uploads", self, lambda: limits().uploads, lambda: limits().bytes_per_second
        )
        self.manifests = Scheduler(reactor, "manifests", self)
        self.local_retention = Scheduler(reactor, "local retention", self)
        self.removals = Scheduler(reactor, "removals", self)
        self.restores = Scheduler(reactor, "restores", self)
        self.audits = Scheduler(reactor, "audits", self)
        self.scrubs = Scheduler(
            reactor, "remote scrub", self, lambda: 1, lambda: limits().scrub_bytes_per_second
        )
        self._reactor = reactor
        self._refusing: set[str] = set()
        """The folders in which the object store has refused the last deletion."""
        self._warnings = WarningLimit(reactor)
        self._has_warned = False

    async def remove(self, store: ObjectStore, keys: Sequence[str]) -> None:
        """Delete the objects `keys`, usually with one request. Raises ObjectStoreError.

        A retention policy may refuse them for weeks, and with GCS and Azure each refused object
        costs a request. So a retry begins with one object, and doubles that until one is refused.
        It begins at a random key, so that an object that stays locked holds up no others for good.
        """
        if not keys:
            return
        folder, size = keys[0].rpartition("/")[0], len(keys)
        if folder in self._refusing:
            start, size = self._reactor.random.randrange(len(keys)), 1
            keys = [*keys[start:], *keys[:start]]
        try:
            while keys:
                await self._delete(store, keys[:size])
                keys, size = keys[size:], 2 * size
        except ObjectStoreDenied:
            self._refusing.add(folder)
            raise
        self._refusing.discard(folder)

    async def _delete(self, store: ObjectStore, keys: Sequence[str]) -> None:
        self.counters.delete_requests += 1
        try:
            await Call[None](partial(store.delete, keys))
        except ObjectStoreError:
            self.counters.delete_errors += 1
            raise
        self.counters.objects_removed += len(keys)

    def failed(self, job: Job) -> None:
        """Count a failed run of a job, and log a warning unless one was logged recently."""
        self.counters.failed_turns += 1
        if self._warnings.may():
            self._has_warned = True
            log.warning(
                "tiered storage fails; local data is kept, and the work is repeated",
                work=job.name,
                reason=job.problem,
                failures=self.counters.failed_turns,
            )

    def all_is_well(self) -> None:
        """Log that tiered storage has recovered, if a failure was logged. Call this when no job
        fails."""
        if self._has_warned:
            self._has_warned = False
            log.warning("tiered storage works again")


def grace_us(limits: TieringLimits) -> int:
    """Return the time after which a failed request to the object store is no longer expected to
    take effect. It exceeds even the long timeout of a request to copy an object."""
    return 30 * max(limits.interval_us, limits.request_us)
