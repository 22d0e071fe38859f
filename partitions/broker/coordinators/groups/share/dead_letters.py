"""Writes the failed records of share groups to their dead-letter topics (KIP-1191).

Each step begins only when the previous one is durable:

1. The group's state marks the records as ARCHIVING, so they are never delivered again.
2. Their dead letters are written to the group's dead-letter topic.
3. The state marks the records as ARCHIVED.

The next leader continues with the records that are still ARCHIVING. So a dead letter may be written
twice, but none is lost.

A write that fails is retried with backoff until it succeeds. Meanwhile the records count against
the group's limit of records in flight, which bounds their number.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple, Protocol

from metadata.cluster.image import Topic
from partitions.broker.coordinators.groups.share.dead_letter_batch import (
    Demands,
    build_dead_letters,
)
from partitions.broker.coordinators.groups.share.leader import GroupRules, LedSharePartition
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.offline import read_error
from partitions.protocol.errors import KafkaError
from raftlog.backoff import Backoff
from raftlog.errors import ReadFailed
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, sleep, unblocked
from raftlog.time_slices import TimeSlices

log = get_logger()

WRITES_MAX = 16
"""A broker writes at most this many batches of dead letters at the same time."""
AGAIN_US = 250_000
"""A failed write of dead letters is first retried after this pause, which doubles with each
failure."""
AGAIN_MAX_US = 8_000_000
PATIENCE_US = 5_000_000
"""Failures to write to a dead-letter topic are logged only when they last longer than this, so that
an ordinary leader election is not reported."""
REPEAT_US = 60_000_000
"""Two log lines about a group whose dead letters cannot be written are at least this far apart."""


class DeadLetterDestination(NamedTuple):
    """The partition of a dead-letter topic that gets a batch, and that topic's rules."""

    topic: Topic
    partition: int
    demands: Demands


OnWritten = Callable[[KafkaError | None], None]


class DeadLetterTopics(Protocol):
    """Access to dead-letter topics, whichever brokers lead their partitions."""

    def find(self, topic: str, source: Replica) -> DeadLetterDestination:
        """Choose the partition of `topic` that gets the dead letters of `source`. If they cannot be
        written, raise KafkaError with a reason that tells an operator what to do."""

    def authorize(self, owner: str, group_id: str, source: Replica, topic: str) -> None:
        """Raise KafkaError like `find`, unless `owner` may have records copied to `topic`."""

    def write(self, destination: DeadLetterDestination, batch: bytes, done: OnWritten) -> None:
        """Append a batch, and call `done` once within a bounded time: with None when the batch is
        durable, or with the error. The call may be immediate."""


class _Trouble:
    """A group whose dead letters cannot be written at present, and when that was last logged."""

    def __init__(self, since_us: int) -> None:
        self.since_us = since_us
        self.logged_us: int | None = None
        self.reason: str | None = None
        self.partitions: dict[LedSharePartition, str] = {}
        """The share partitions whose last write has failed, each with the reason."""

    def is_news(self, reason: str | None, now_us: int) -> bool:
        """Return whether to log `reason` now, and if so remember it as logged.

        Brief failures are not logged, lines are rate-limited, and no reason is logged twice in a
        row.
        """
        if now_us < self.since_us + PATIENCE_US:
            return False
        if self.logged_us is not None and (
            reason == self.reason or now_us < self.logged_us + REPEAT_US
        ):
            return False
        self.reason, self.logged_us = reason, now_us
        return True


class DeadLetterWriter:
    """Writes the dead letters of a broker's share partitions, retrying until they are durable."""

    def __init__(
        self, reactor: Reactor, rules: Callable[[str], GroupRules], topics: DeadLetterTopics
    ) -> None:
        self._reactor = reactor
        self._rules = rules
        self._topics = topics
        self._busy: set[LedSharePartition] = set()
        """Share partitions that already have a task for their dead letters."""
        self._waiting: deque[tuple[LedSharePartition, Callable[[None], None]]] = deque()
        self._writing: set[LedSharePartition] = set()
        self._goes_on = False
        self._slices = TimeSlices(reactor)
        self._troubles: dict[str, _Trouble] = {}
        """By group id."""
        self.written = 0
        """Dead letters written since the broker started."""
        self.failures = 0
        """Failed attempts to write a batch."""

    @property
    def stuck_s(self) -> float:
        """Return how many seconds ago writes to a dead-letter topic began to fail, for the share
        group that has had this problem the longest. Return 0 if no group has it."""
        now_us = self._reactor.now_us()
        return max([now_us - each.since_us for each in self._troubles.values()], default=0) / 1e6

    def stuck(self) -> dict[ShareKey, str]:
        """Return the share partitions whose dead letters have failed for some seconds, and why."""
        since_us = self._reactor.now_us() - PATIENCE_US
        lasting = [each for each in self._troubles.values() if each.since_us <= since_us]
        return {led.key: reason for each in lasting for led, reason in each.partitions.items()}

    def write(self, led: LedSharePartition) -> None:
        """Start a background task that writes the failed records of the share partition `led` to
        its group's dead-letter topic, unless such a task is already running."""
        if led not in self._busy:
            self._busy.add(led)
            Task(
                self._reactor,
                "dead letters",
                partial(self._write_until_durable, led),
                as_long_as=lambda: led.closed is None,
                on_end=partial(self._ended, led),
            )

    async def _write_until_durable(self, led: LedSharePartition) -> None:
        backoff = Backoff(AGAIN_US, AGAIN_MAX_US)
        while True:
            await Call[None](partial(self._enqueue, led))
            try:
                return await unblocked(partial(self._write_batch, led))
            except KafkaError as error:
                self._failed(led, error)
            except ReadFailed as failure:
                self._failed(led, read_error(failure))
            self._release(led)
            await sleep(self._reactor, backoff.next())
            if led.rests:
                led.check()  # Without members, the group may have been deleted: this closes `led`.

    async def _write_batch(self, led: LedSharePartition) -> None:
        """Write one batch of the share partition's failed records to the dead-letter topic, and
        then mark those records as done. If more are left, `write` is called again once that new
        state is durable."""
        led.skip_deleted()
        failed, rules = led.failed, self._rules(led.key.group_id)
        if not failed:
            return
        if not rules.dead_letter_topic:
            led.archive(failed, failed[-1].last + 1)
            return
        if rules.copies_records and (owner := rules.dead_letter_owner):
            self._topics.authorize(owner, led.key.group_id, led.replica, rules.dead_letter_topic)
        destination = self._topics.find(rules.dead_letter_topic, led.replica)
        with led.replica.nowait():
            dead_letters = build_dead_letters(
                led.key.group_id,
                led.replica,
                failed,
                copies=rules.copies_records,
                demands=destination.demands,
                now_ms=self._reactor.wall_ms(),
            )
        if dead_letters.records:
            await Call[None](partial(self._topics.write, destination, bytes(dead_letters.batch)))
        self.written += dead_letters.records
        led.archive(failed, dead_letters.end)

    def _ended(self, led: LedSharePartition) -> None:
        self._busy.discard(led)
        self._release(led)
        self._solved(led)

    # --- taking turns: one batch is built in each slice of time

    def _enqueue(self, led: LedSharePartition, begin: Callable[[None], None]) -> None:
        self._waiting.append((led, begin))
        self._go_on()

    def _release(self, led: LedSharePartition) -> None:
        self._writing.discard(led)
        self._go_on()

    def _go_on(self) -> None:
        if self._waiting and len(self._writing) < WRITES_MAX and not self._goes_on:
            self._goes_on = True
            self._slices.later(self._next)

    def _next(self) -> None:
        self._goes_on = False
        led, begin = self._waiting.popleft()
        self._writing.add(led)
        begin(None)
        self._go_on()

    # --- failures

    def _failed(self, led: LedSharePartition, error: KafkaError) -> None:
        self.failures += 1
        now_us, group_id = self._reactor.now_us(), led.key.group_id
        trouble = self._troubles.setdefault(group_id, _Trouble(now_us))
        trouble.partitions[led] = str(error.message)
        if trouble.is_news(error.message, now_us):
            log.error(
                "dead letters cannot be written",
                group=group_id,
                reason=error.message,
                action="they are written when that is solved. To drop them, delete the group's "
                "errors.deadletterqueue.topic.name",
            )

    def _solved(self, led: LedSharePartition) -> None:
        """Remove the share partition from the list of those whose dead letters cannot be written.
        Either the write has succeeded, or this broker no longer serves the share partition."""
        trouble = self._troubles.get(led.key.group_id)
        if trouble is None:
            return
        trouble.partitions.pop(led, None)
        if not trouble.partitions:
            del self._troubles[led.key.group_id]
            if trouble.logged_us is not None:
                log.info("no dead letters wait on this broker any more", group=led.key.group_id)
