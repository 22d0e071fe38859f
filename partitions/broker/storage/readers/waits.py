"""What the readers of the disk and of the object store have in common: waits, and eviction.

An operation that misses some bytes raises WouldBlock, waits, and is then done again from its
beginning. While it waits, it holds the data that it has used, so that it gets further each time.
Each of the two readers has its own `Waits` and its own `Eviction`: neither holds up the other.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from functools import partial
from itertools import takewhile

from partitions.broker.storage.readers.budget import ReadBudget
from raftlog.errors import ReadDone, ReadFailed
from raftlog.seams import Reactor

SILENCE_US = 8_000_000
"""A wait with a deadline still ends when no data at all has arrived for this long. That outlasts
two repeats of a download, and reports an outage within the 10 s that clients usually wait."""
FAILURE_US = 100_000
"""A failed read is reported to its caller only after this delay, so that nobody retries it in a
tight loop."""
SWEEP_US = 250_000
"""At this interval, a reader times out overdue waits and frees unused data."""


class AwaitedRange:
    """A range of bytes that read operations wait for, while it is fetched from a local file or from
    the object store."""

    __slots__ = ("asked_us", "holders", "waits", "waking")

    def __init__(self, asked_us: int = 0) -> None:
        self.asked_us = asked_us
        """When the bytes last arrived, or were requested or used. Unused ones are freed in time."""
        self.waits: dict[ReadWait, None] = {}
        self.holders = 0
        """How many operations need the bytes for their retry, and so prevent their eviction."""
        self.waking = 0
        """How many of the operations that held the bytes are being retried right now."""

    @property
    def name(self) -> str:
        """The file's path or the object's key, for messages."""
        raise NotImplementedError

    @property
    def memory_bytes(self) -> int:
        """The memory that this range of bytes counts against the limit of the cache that holds
        it."""
        raise NotImplementedError


class ReadWait:
    """Describes a read operation that is waiting for the bytes `awaited`. The cached ranges `held`,
    which its retry needs too, are not evicted meanwhile."""

    __slots__ = ("awaited", "callback", "deadline_us", "held", "until_us")

    def __init__(
        self, awaited: AwaitedRange, held: Sequence[AwaitedRange], callback: ReadDone, until_us: int
    ) -> None:
        self.awaited = awaited
        self.held = held
        self.callback = callback
        self.until_us = until_us
        self.deadline_us = 0
        """The wait may last beyond its timeout until then: see `SILENCE_US`."""


class Waits:
    """Tracks the read operations that wait for data from one source: the disk, or the object store.
    The callback of each runs once, unless it is cancelled."""

    def __init__(
        self,
        reactor: Reactor,
        budget: ReadBudget,
        *,
        from_disk: bool,
        timeout_us: Callable[[], int],
        on_failure: Callable[[str], None],
        on_release: Callable[[], None],
        on_sweep: Callable[[int], bool],
    ) -> None:
        """Create an empty set of waiting read operations, each of which fails after `timeout_us()`.

        `on_failure(reason)` is called for each that fails, and `on_release()` when one no longer
        needs its cached data. `on_sweep(now_us)` is called periodically to free unused data, and
        returns whether it must be called again.
        """
        self.woken = 0
        """How many operations have their data, but have not finished their retry. Their data cannot
        be evicted yet."""
        self.arrived_us = 0
        """When the source last delivered data. A source sets it if its waits have deadlines."""
        self._reactor = reactor
        self._budget = budget
        self._from_disk = from_disk
        self._timeout_us = timeout_us
        self._on_failure = on_failure
        self._on_release = on_release
        self._on_sweep = on_sweep
        self._waits: OrderedDict[ReadWait, None] = OrderedDict()
        self._is_sweep_due = False

    def __len__(self) -> int:
        return len(self._waits)

    def add(
        self, awaited: AwaitedRange, held: Sequence[AwaitedRange], callback: ReadDone
    ) -> ReadWait:
        """Call `callback` when `awaited` has arrived. The ranges `held`, which include it, are not
        evicted until the operation has been retried."""
        wait = ReadWait(awaited, held, callback, self._reactor.now_us() + self._timeout_us())
        for each in held:
            each.holders += 1
        self._waits[wait] = awaited.waits[wait] = None
        return wait

    def cancel(self, wait: ReadWait) -> None:
        """Stop a read operation's wait for data, so that its callback is not called. Do nothing if
        the wait has ended."""
        if wait in self._waits:
            del self._waits[wait], wait.awaited.waits[wait]
            for each in wait.held:
                each.holders -= 1

    def wake(self, awaited: AwaitedRange, failure: str = "") -> None:
        """End all waits for `awaited`: their operations are retried, or fail with `failure`."""
        for wait in list(awaited.waits):
            self._end(wait, failure)

    def fail_later(self, callback: ReadDone, reason: str) -> None:
        """Fail a read operation: call its `callback` with ReadFailed, after a pause that prevents a
        tight loop of retries."""
        self._on_failure(reason)
        failed = partial(self._budget.later, partial(callback, ReadFailed(reason)))
        self._reactor.call_at(self._reactor.now_us() + FAILURE_US, failed)

    def sweep_later(self) -> None:
        """Schedule the next check for timeouts and unused data, unless one is scheduled."""
        if not self._is_sweep_due:
            self._is_sweep_due = True
            self._reactor.call_at(self._reactor.now_us() + SWEEP_US, self._sweep)

    def _end(self, wait: ReadWait, failure: str) -> None:
        if failure:
            self.cancel(wait)
            self.fail_later(wait.callback, failure)
        else:
            del self._waits[wait], wait.awaited.waits[wait]
            self.woken += 1
            self._budget.later(partial(self._call, wait), from_disk=self._from_disk)

    def _call(self, wait: ReadWait) -> None:
        """Call back a read operation whose data has arrived, so that it is retried. The retry may
        run in a deferred call, so the data stays protected from eviction until those have run."""
        for each in wait.held:
            each.waking += 1
        wait.callback(None)
        self._reactor.call_soon(partial(self._release, wait.held))

    def _release(self, held: Sequence[AwaitedRange]) -> None:
        self.woken -= 1
        for each in held:
            each.waking -= 1
            each.holders -= 1
        self._on_release()

    def _sweep(self) -> None:
        """Fail the read operations that have waited too long for data. The data is still fetched,
        so that the client's next attempt may find it."""
        self._is_sweep_due, now_us = False, self._reactor.now_us()
        late_ms = self._timeout_us() // 1000
        for wait in list(takewhile(lambda wait: wait.until_us <= now_us, self._waits)):
            silent_since_us = max(wait.until_us - self._timeout_us(), self.arrived_us)
            is_extended = now_us < min(wait.deadline_us, silent_since_us + SILENCE_US)
            if wait in self._waits and not is_extended:
                self._end(wait, f"{wait.awaited.name} was not read within {late_ms} ms")
        if self._on_sweep(now_us) or self._waits:
            self.sweep_later()


class Eviction[A: AwaitedRange]:
    """The base class of the caches for reads from the disk and from the object store. It evicts
    data to stay within a limit of bytes, first what consumers have read to its end."""

    def __init__(self) -> None:
        self.size = 0
        """The cached bytes, including those that are still being fetched."""
        self._unread: OrderedDict[A, None] = OrderedDict()
        self._spent: OrderedDict[A, None] = OrderedDict()
        """Cached data is in `_spent` once a consumer has read it to its end, and is then evicted
        first. Until then it is in `_unread`. Both have the least recently used first."""

    def remove(self, item: A) -> None:
        """Forget `item`, and free its memory."""
        raise NotImplementedError

    def shrink(self, size: int, *, unread_too: bool) -> bool:
        """Evict data that no waiting operation needs, until at most `size` bytes are left, and
        return whether that was reached. Data that was not read to its end is only evicted with
        `unread_too`."""
        for items in (self._spent, self._unread) if unread_too else (self._spent,):
            left, evicted = self.size, []
            for item in items:
                if left <= size:
                    break
                if not item.holders:
                    evicted.append(item)
                    left -= item.memory_bytes
            for item in evicted:
                self.remove(item)
        return self.size <= size

    def _use(self, item: A, now_us: int, *, is_spent: bool) -> None:
        item.asked_us = now_us
        self._unlist(item)
        (self._spent if is_spent else self._unread)[item] = None

    def _unlist(self, item: A) -> None:
        self._unread.pop(item, None)
        self._spent.pop(item, None)
