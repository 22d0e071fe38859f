"""Writes the dead letters of share groups (KIP-1191).

When records have failed, the group's state says so first: they are ARCHIVING, and not delivered
again. Then their dead letters are written to the group's dead-letter topic, and when these are
durable, the records are archived. The next leader continues with those that are still ARCHIVING, so
a dead letter may be written twice, but none is missing.

A write that fails is repeated, with growing pauses, until it succeeds. The group's window does not
move on meanwhile, which limits the number of such records.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple, Protocol

from metadata.cluster.image import Topic
from partitions.coordinators.groups.share.dead_letter_batch import Demands, build_dead_letters
from partitions.coordinators.groups.share.leader import GroupRules, LedSharePartition
from partitions.errors import KafkaError
from partitions.replicas.interface import Replica
from partitions.replicas.offline import read_error
from raftlog.backoff import Backoff
from raftlog.errors import ReadFailed
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, sleep, unblocked
from raftlog.time_slices import TimeSlices

log = get_logger()

WRITES_MAX = 16
"""Batches that are written at the same time."""
AGAIN_US = 250_000
"""The first pause after a failure; it doubles with each."""
AGAIN_MAX_US = 8_000_000
PATIENCE_US = 5_000_000
"""Failures are logged when they last longer: a new leader is found sooner."""
REPEAT_US = 60_000_000
"""Interval between two log lines about a group whose dead letters cannot be written."""


class DeadLetterDestination(NamedTuple):
    """A partition of a dead-letter topic."""

    topic: Topic
    partition: int
    demands: Demands


OnWritten = Callable[[KafkaError | None], None]


class DeadLetterTopics(Protocol):
    """Access to the topics, on whichever brokers they are."""

    def find(self, topic: str, source: Replica) -> DeadLetterDestination:
        """Where the dead letters of a partition go. Raises KafkaError if they cannot be written,
        with a reason that tells an operator what to do."""

    def write(self, destination: DeadLetterDestination, batch: bytes, done: OnWritten) -> None:
        """Write a batch; `done` is called once, at once or within a bounded time, when it is
        durable, or with the error."""


class _Trouble:
    """Dead letters of a group that cannot be written."""

    def __init__(self, since_us: int) -> None:
        self.since_us = since_us
        self.logged_us: int | None = None
        self.reason: str | None = None
        self.partitions: set[LedSharePartition] = set()

    def is_news(self, reason: str | None, now_us: int) -> bool:
        """Is it time to log this reason?"""
        if now_us < self.since_us + PATIENCE_US:
            return False
        if self.logged_us is not None and (
            reason == self.reason or now_us < self.logged_us + REPEAT_US
        ):
            return False
        self.reason, self.logged_us = reason, now_us
        return True


class DeadLetterWriter:
    """One per broker."""

    def __init__(
        self, reactor: Reactor, rules: Callable[[str], GroupRules], topics: DeadLetterTopics
    ) -> None:
        self._reactor = reactor
        self._rules = rules
        self._topics = topics
        self._busy: set[LedSharePartition] = set()
        """These partitions have a task."""
        self._waiting: deque[tuple[LedSharePartition, Callable[[None], None]]] = deque()
        self._writing: set[LedSharePartition] = set()
        self._goes_on = False
        self._slices = TimeSlices(reactor)
        self._troubles: dict[str, _Trouble] = {}
        """By group."""
        self.written = 0
        """Dead letters, since the broker's start."""
        self.failures = 0
        """Batches that could not be written."""

    @property
    def stuck_s(self) -> float:
        """For how long the dead letters of some group have failed to be written."""
        now_us = self._reactor.now_us()
        return max([now_us - each.since_us for each in self._troubles.values()], default=0) / 1e6

    def write(self, led: LedSharePartition) -> None:
        """Write the dead letters of `led.failed`, unless that is under way or fails."""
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
        """If dead letters are left, `write` is called again when the archived state is durable."""
        led.skip_deleted()
        failed, rules = led.failed, self._rules(led.key.group_id)
        if not failed:
            return
        if not rules.dead_letter_topic:
            led.archive(failed, failed[-1].last + 1)
            return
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
        trouble.partitions.add(led)
        if trouble.is_news(error.message, now_us):
            log.error(
                "dead letters cannot be written",
                group=group_id,
                reason=error.message,
                action="they are written when that is solved. To drop them, delete the group's "
                "errors.deadletterqueue.topic.name",
            )

    def _solved(self, led: LedSharePartition) -> None:
        """The partition's dead letters are written, or another broker's business."""
        trouble = self._troubles.get(led.key.group_id)
        if trouble is None:
            return
        trouble.partitions.discard(led)
        if not trouble.partitions:
            del self._troubles[led.key.group_id]
            if trouble.logged_us is not None:
                log.info("no dead letters wait on this broker any more", group=led.key.group_id)
