"""Shares out a broker's requests to the object store: a few jobs at a time, each in its turn.

A job that fails keeps its place for a pause, which grows while nothing succeeds. So a store that is
gone or throttles gets a few requests in an interval, however many partitions wait.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple, Protocol

from partitions.storage.remote.calls import Call, run
from partitions.storage.remote.store import ObjectStore, StoreError
from raftlog.logs import get_logger
from raftlog.seams import Reactor

log = get_logger()

FIRST_PAUSE_US: Final = 1_000_000
DOUBLINGS_MAX: Final = 10
WARNING_US: Final = 60_000_000
"""The log has at most one line about failures in this time, and one when they have ended."""


class Limits(NamedTuple):
    """The broker's settings `remote.log.manager.*`, and the time limit of a request."""

    interval_us: int
    at_once: int
    bytes_per_second: int
    request_us: int


@dataclass(slots=True)
class Counters:
    """Totals since the start."""

    copy_requests: int = 0
    copy_errors: int = 0
    copy_bytes: int = 0
    delete_requests: int = 0
    delete_errors: int = 0
    objects_removed: int = 0
    failed_turns: int = 0


class Job(Protocol):
    """The work for one partition, or for one deleted topic."""

    name: str
    problem: str
    """Why its last turn has failed; empty if it has not."""

    async def turn(self) -> bool:
        """Do a bounded part; True if there may be more to do at once. Raises StoreError."""


class Turns:
    """The queue of one broker."""

    def __init__(self, reactor: Reactor, limits: Callable[[], Limits]) -> None:
        self.counters = Counters()
        self.limits = limits
        self._reactor = reactor
        self._waiting: dict[Job, None] = {}
        self._running: set[Job] = set()
        self._failures = 0
        """In a row, of any jobs."""
        self._owed_bytes = self._owed_us = 0
        """Bytes that were uploaded ahead of the rate, as of that time."""
        self._will_start = False
        self._quiet_until_us = 0
        self._has_warned = False

    def add(self, job: Job) -> None:
        """Give `job` a turn, unless it has one or waits for one."""
        if job not in self._running:
            self._waiting[job] = None
            self._start_after(0)

    def discard(self, job: Job) -> None:
        """Give it no further turn."""
        self._waiting.pop(job, None)

    def spend(self, size: int) -> None:
        """An upload of `size` bytes begins. The next turn waits until the rate allows for it."""
        self._repay()
        self._owed_bytes += size

    async def remove(self, store: ObjectStore, keys: Sequence[str]) -> None:
        """Remove the objects of one page of a listing, and count that. Raises StoreError."""
        if not keys:
            return
        self.counters.delete_requests += 1
        try:
            await Call[None](partial(store.delete, keys))
        except StoreError:
            self.counters.delete_errors += 1
            raise
        self.counters.objects_removed += len(keys)

    def all_is_well(self) -> None:
        """No job has a problem."""
        if self._has_warned:
            self._has_warned = False
            log.warning("tiered storage works again")

    def _repay(self) -> int:
        """The time until nothing is owed."""
        now_us, rate = self._reactor.now_us(), self.limits().bytes_per_second
        self._owed_bytes = max(0, self._owed_bytes - (now_us - self._owed_us) * rate // 1_000_000)
        self._owed_us = now_us
        return self._owed_bytes * 1_000_000 // rate

    def _start_after(self, delay_us: int) -> None:
        if self._waiting and not self._will_start:
            self._will_start = True
            self._reactor.call_at(self._reactor.now_us() + delay_us, self._start)

    def _start(self) -> None:
        """One turn in a pass: thousands that have nothing to do must not hold the loop."""
        self._will_start, limits = False, self.limits()
        if not self._waiting or len(self._running) >= limits.at_once:
            return
        if wait_us := self._repay():
            self._start_after(min(wait_us, limits.interval_us))
            return
        job = next(iter(self._waiting))
        del self._waiting[job]
        self._running.add(job)
        run(job.turn(), partial(self._ended, job))
        self._start_after(0)

    def _ended(self, job: Job, result: bool | StoreError) -> None:
        if not isinstance(result, StoreError):
            job.problem, self._failures = "", 0
            self._release(job)
            if result:
                self.add(job)
            return
        job.problem = str(result)
        self.counters.failed_turns += 1
        now_us = self._reactor.now_us()
        if now_us >= self._quiet_until_us:
            self._quiet_until_us, self._has_warned = now_us + WARNING_US, True
            log.warning(
                "tiered storage fails; local data is kept, and the work is repeated",
                work=job.name,
                reason=job.problem,
                failures=self.counters.failed_turns,
            )
        pause_us = min(FIRST_PAUSE_US << self._failures, self.limits().interval_us)
        self._failures = min(self._failures + 1, DOUBLINGS_MAX)
        pause_us -= self._reactor.random.randrange(pause_us // 2 + 1)
        self._reactor.call_at(now_us + pause_us, partial(self._release, job))

    def _release(self, job: Job) -> None:
        self._running.remove(job)
        self._start_after(0)


def grace_us(limits: Limits) -> int:
    """A time after which a request that has failed is not expected to take effect any more.
    It is longer than the time limit of a copy."""
    return 30 * max(limits.interval_us, limits.request_us)
