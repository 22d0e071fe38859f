"""The transactional ids of one partition of `__transaction_state`, for one leader epoch."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import NamedTuple

import structlog

from partitions.coordinators.runtime.coordinator import CoordinatorState, PartitionCoordinator
from partitions.coordinators.runtime.loading import Batches
from partitions.coordinators.runtime.open_changes import NO_PRODUCER, Producer
from partitions.coordinators.runtime.state import Done, StateChange
from partitions.coordinators.transactions import records, transaction
from partitions.coordinators.transactions.markers import MarkerSender
from partitions.coordinators.transactions.records import TransactionKey
from partitions.coordinators.transactions.request_queues import RequestQueues
from partitions.coordinators.transactions.transaction import (
    BUMPS_EPOCH,
    LAST_EPOCH,
    NONE,
    TopicPartition,
    Transaction,
    TransactionStatus,
)
from partitions.errors import ErrorCode, KafkaError
from partitions.records import last_values
from partitions.replicas.interface import Replica
from partitions.storage import TransactionEnd
from partitions.storage.histories import last_rewind
from raftlog.deadlines import Deadlines
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.time_slices import slices

log = structlog.get_logger()

PAUSED_US = 500_000
"""A deadline that is noticed later means that the process was paused: requests are read first."""
AGAIN_US = 1_000_000
"""Pause before a refused record of the coordinator itself is written again."""
LIVE_BYTES_MAX = 64 * 1024 * 1024
"""Limit of the records in one partition; above it, new transactional ids are refused."""
SLICE_IDS = 500
"""Transactional ids that are handled between other work."""


class TransactionSettings(NamedTuple):
    """The broker settings for transactions."""

    expiration_ms: int = 7 * 24 * 3600 * 1000
    """transactional.id.expiration.ms."""


Allocate = Callable[[Callable[[ErrorCode, int], None]], None]
"""Calls back with a new producer id, or an error."""
Unheard = Callable[[Iterable[int], int], Collection[int]]
"""See `Partitions.unheard`."""
OnProducer = Callable[[ErrorCode, Producer], None]
"""Called once with the producer id and epoch to use from now on, or an error."""


class CommittedTransactions:
    """The committed state of every transactional id in the partition."""

    def __init__(self) -> None:
        self.by_id: dict[str, Transaction] = {}
        self.by_status = [0] * len(TransactionStatus)
        """The number of ids in each status."""
        self.live_bytes = 0

    def apply(self, change: StateChange) -> None:
        """Apply a committed or loaded record."""
        key, value = change
        before = self.by_id.pop(key.transactional_id, None)
        if before is not None:
            self.by_status[before.status] -= 1
            self.live_bytes -= records.size_of(StateChange(key, before))
        if value is not None:
            self.by_status[value.status] += 1
            self.by_id[key.transactional_id] = value
            self.live_bytes += records.size_of(change)


class TransactionCoordinator(PartitionCoordinator):
    """Answers requests in the order of their arrival for each id (`request_queues`)."""

    def __init__(
        self,
        replica: Replica,
        reactor: Reactor,
        settings: Callable[[], TransactionSettings],
        markers: MarkerSender,
        allocate: Allocate,
        later: Callable[[Callable[[], None]], None],
        timed_out: Callable[[], None],
        unheard: Unheard,
    ) -> None:
        """`timed_out` is called for every transaction that is aborted because of its age."""
        self._committed = CommittedTransactions()
        super().__init__(replica, reactor, records, self._committed.apply, later)
        self._settings = settings
        self._markers = markers
        self._allocate = allocate
        self._timed_out = timed_out
        self._unheard = unheard
        self._queues = RequestQueues(reactor)
        self._timers = Deadlines[str](reactor, self._look, PAUSED_US)
        self._adds: dict[tuple[str, Producer], list[tuple[frozenset[TopicPartition], Done]]] = {}
        """Waiting calls of `add_partitions`."""
        self._finished: dict[str, Transaction] = {}
        """Transactions whose markers are written, until their last record is committed."""
        self._unfinished: list[tuple[str, Transaction]] = []
        """Loaded transactions that are open, or have not all markers."""
        self._rewound_at = last_rewind(replica.histories)
        self._outdated: set[str] = set()
        """Ids whose last record is older than a rewind of this log. Partitions may have seen later
        epochs of their producer ids, and would take new batches for duplicates or refuse them."""
        self._start()

    # --- life cycle

    def _seen(self, batches: Batches) -> None:
        for header, batch in batches:
            is_old = header.base_offset < self._rewound_at
            if is_old or self._outdated:
                values: dict[bytes | None, bytes | None] = {}
                last_values(batch, header, values)
                changes = filter(None, [records.decode(key, None) for key in values])
                names = [change.key.transactional_id for change in changes]
                (self._outdated.update if is_old else self._outdated.difference_update)(names)

    def _restore(self) -> Iterator[None]:
        self._outdated &= self._committed.by_id.keys()
        for some in slices(list(self._committed.by_id.items()), SLICE_IDS):
            for name, known in some:
                if known.is_ending:
                    self._queues.occupy(name)
                if known.is_ending or known.status is TransactionStatus.ONGOING:
                    self._unfinished.append((name, known))
            yield

    def _activate(self) -> None:
        self._in_slices(self._resume())

    def _resume(self) -> Iterator[None]:
        unfinished, self._unfinished = self._unfinished, []
        for some in slices(unfinished, SLICE_IDS):
            for name, known in some:
                resume = self._send_markers if known.is_ending else self._watch
                resume(name, known)
            yield

    def _drop(self) -> None:
        self._timers.clear()
        self._queues.close()

    # --- the state

    @only_reads
    def get(self, name: str) -> Transaction | None:
        """The state of a transactional id, if it exists."""
        return self._finished.get(name) or self._committed.by_id.get(name)

    @property
    def by_status(self) -> list[int]:
        """The number of ids in each status, as far as it is committed."""
        return self._committed.by_status

    @only_reads
    def all(self) -> Iterator[tuple[str, Transaction]]:
        """Every id with its state."""
        for name, known in self._committed.by_id.items():
            yield name, self._finished.get(name, known)

    def _answer(self, error: ErrorCode, done: Done) -> None:
        """Answer without a record. If another coordinator may know better, the leadership is
        confirmed first; a record would do that by its commit."""
        if self._unheard([self._replica.group], self._reactor.now_us()):
            self.confirm(lambda lost: done(lost or error))
        else:
            done(error)

    def _write(self, name: str, value: Transaction, done: Done) -> None:
        """Write the next state; the id is busy until it is committed, and its markers are."""
        self._queues.occupy(name)

        def written(error: ErrorCode) -> None:
            if error is ErrorCode.NONE:
                self._finished.pop(name, None)
                self._outdated.discard(name)
            done(error)
            if error is ErrorCode.NONE and value.is_ending:
                self._send_markers(name, value)
                return
            if error is ErrorCode.NONE and value.status is TransactionStatus.ONGOING:
                self._watch(name, value)
            self._queues.release(name)

        change = StateChange(TransactionKey(name), value)
        if records.size_of(change) > self._replica.max_message_bytes:
            self._reactor.call_soon(partial(written, ErrorCode.POLICY_VIOLATION))
        else:
            self._submit([change], written)

    # --- the end of transactions

    def _send_markers(self, name: str, known: Transaction) -> None:
        end = TransactionEnd(
            known.producer_id,
            known.epoch,
            self.epoch,
            known.commits,
            known.version >= BUMPS_EPOCH,
        )
        done = partial(self._marked, name, known)
        self._markers.send(end, known.partitions, done, self._is_active)

    def _is_active(self) -> bool:
        return self.state is CoordinatorState.ACTIVE

    def _marked(self, name: str, known: Transaction) -> None:
        """Every partition has the marker. The next request need not wait for the last record: its
        own one follows in the log."""
        finished = self._finished[name] = transaction.finish(known, self._reactor.wall_ms())
        self._write_finished(name, finished)
        self._queues.release(name)

    def _write_finished(self, name: str, finished: Transaction) -> None:
        def written(error: ErrorCode) -> None:
            if self._finished.get(name) is not finished:
                return
            if error is ErrorCode.NONE:
                del self._finished[name]
            else:
                self._reactor.call_at(self._reactor.now_us() + AGAIN_US, again)

        def again() -> None:
            if not self._is_active() or self._finished.get(name) is not finished:
                return
            if self._queues.is_busy(name):  # its record replaces this one, unless it is refused
                written(ErrorCode.CONCURRENT_TRANSACTIONS)
            else:
                self._write_finished(name, finished)

        self._submit([StateChange(TransactionKey(name), finished)], written)

    def _watch(self, name: str, known: Transaction) -> None:
        """Abort the transaction when it has been open for too long, or was open at a rewind."""
        open_ms = max(0, self._reactor.wall_ms() - known.started_ms)
        left_us = 0 if name in self._outdated else 1000 * max(0, known.timeout_ms - open_ms)
        self._timers.set(name, self._reactor.now_us() + left_us)

    def _look(self, name: str, passed_us: int) -> None:
        def abort() -> None:
            known = self.get(name)
            if known is None or known.status is not TransactionStatus.ONGOING:
                return
            # A start in the future is that of a wrong clock. Then the timer alone decides.
            is_young = 0 <= self._reactor.wall_ms() - known.started_ms < known.timeout_ms
            if is_young and name not in self._outdated:
                self._watch(name, known)
                return
            log.info("aborting a transaction that timed out", transactional_id=name)
            self._write(name, self._fenced(name, known), aborted)

        def aborted(error: ErrorCode) -> None:
            if error is ErrorCode.NONE:
                self._timed_out()
            else:
                retry(error)

        def retry(error: ErrorCode) -> None:
            if self._is_active():
                self._timers.set(name, self._reactor.now_us() + AGAIN_US)

        self._queues.enter(name, abort, retry)

    # --- requests

    def init_producer(
        self, name: str, timeout_ms: int, expected: Producer, done: OnProducer
    ) -> None:
        """InitProducerId: a new epoch for the id, after an open transaction was aborted."""

        def refuse(error: ErrorCode) -> None:
            done(error, NO_PRODUCER)

        def run() -> None:
            known = self.get(name)
            if known is not None and known.status is TransactionStatus.ONGOING:
                self._init_after_abort(name, known, timeout_ms, expected, done)
            elif known is None and self._committed.live_bytes > LIVE_BYTES_MAX:
                self._answer(ErrorCode.POLICY_VIOLATION, refuse)
            else:
                if known is not None and expected.id == NONE:
                    known = self._past_lost_epochs(name, known)
                begin = partial(transaction.begin_producer, known, timeout_ms, expected)
                self._with_fresh_id(name, known, begin, done)

        self._queues.enter(name, run, refuse)

    def _init_after_abort(
        self,
        name: str,
        known: Transaction,
        timeout_ms: int,
        expected: Producer,
        done: OnProducer,
    ) -> None:
        if expected.id != NONE and expected != (known.producer_id, known.epoch):
            self._answer(ErrorCode.PRODUCER_FENCED, lambda error: done(error, NO_PRODUCER))
            return

        def aborting(error: ErrorCode) -> None:
            if error is ErrorCode.NONE:
                self.init_producer(name, timeout_ms, expected, done)
            else:
                done(error, NO_PRODUCER)

        self._write(name, self._fenced(name, known), aborting)

    def _fenced(self, name: str, known: Transaction) -> Transaction:
        return transaction.fence(self._past_lost_epochs(name, known), self._reactor.wall_ms())

    def _past_lost_epochs(self, name: str, known: Transaction) -> Transaction:
        """After a rewind, all epochs count as used, so that the id gets a new producer id."""
        if name not in self._outdated:
            return known
        return known._replace(epoch=max(known.epoch, LAST_EPOCH))

    def _with_fresh_id(
        self,
        name: str,
        known: Transaction | None,
        change: Callable[[int, int], Transaction],
        done: OnProducer,
    ) -> None:
        """Apply `change(fresh producer id, now)`; the id is allocated only if it is needed."""
        if not transaction.needs_producer_id(known):
            self._change(name, known, partial(change, NONE), done)
            return
        self._queues.occupy(name)

        def allocated(error: ErrorCode, fresh_id: int) -> None:
            if not self._is_active():
                error = ErrorCode.NOT_COORDINATOR
            if error is ErrorCode.NONE:
                self._change(name, known, partial(change, fresh_id), done)
            else:
                done(error, NO_PRODUCER)
                self._queues.release(name)

        self._allocate(allocated)

    def _change(
        self,
        name: str,
        known: Transaction | None,
        change: Callable[[int], Transaction],
        done: OnProducer,
    ) -> None:
        try:
            value = change(self._reactor.wall_ms())
        except KafkaError as error:
            self._answer(error.code, lambda error: done(error, NO_PRODUCER))
            self._queues.release(name)
            return
        producer = Producer(value.producer_id, value.epoch)
        if value.next_producer_id != NONE:
            producer = Producer(value.next_producer_id, 0)
        if value is known:
            self._answer(ErrorCode.NONE, lambda error: done(error, producer))
            self._queues.release(name)
        else:
            self._write(name, value, lambda error: done(error, producer))

    def add_partitions(
        self, name: str, producer: Producer, partitions: Iterable[TopicPartition], done: Done
    ) -> None:
        """Add partitions to the producer's transaction, or begin one.

        Leaders of several partitions may ask at the same time: one record is written for all.
        """
        adds = self._adds.setdefault((name, producer), [])
        adds.append((frozenset(partitions), done))
        if len(adds) > 1:
            return

        def answer(error: ErrorCode) -> None:
            for _, each in adds:
                each(error)

        def run() -> None:
            del self._adds[name, producer]
            topic_partitions = frozenset().union(
                *[topic_partitions for topic_partitions, _ in adds]
            )
            known = self.get(name)
            add = partial(transaction.add_partitions, known, producer, topic_partitions)
            self._change(name, known, add, lambda error, _: answer(error))

        def refuse(error: ErrorCode) -> None:
            del self._adds[name, producer]
            answer(error)

        self._queues.enter(name, run, refuse)

    def check_partitions(
        self, name: str, producer: Producer, partitions: Iterable[TopicPartition], done: Done
    ) -> None:
        """Answer whether the partitions are part of the producer's open transaction."""
        topic_partitions = frozenset(partitions)

        def run() -> None:
            try:
                transaction.check_partitions(self.get(name), producer, topic_partitions)
            except KafkaError as error:
                self._answer(error.code, done)
            else:
                self._answer(ErrorCode.NONE, done)

        self._queues.enter(name, run, done)

    def end(
        self, name: str, producer: Producer, commits: bool, version: int, done: OnProducer
    ) -> None:
        """EndTxn: commit or abort. Answered when it is decided, before the markers are written."""

        def run() -> None:
            known = self.get(name)

            def change(fresh_id: int, now_ms: int) -> Transaction:
                return transaction.end(known, producer, commits, version, fresh_id, now_ms)

            if known is None or version < BUMPS_EPOCH:
                self._change(name, known, partial(change, NONE), done)
            else:
                self._with_fresh_id(name, known, change, done)

        self._queues.enter(name, run, lambda error: done(error, NO_PRODUCER))

    # --- expiry

    def expire(self) -> None:
        """Delete ids that were not used for a long time."""
        self._in_slices(self._expire())

    def _expire(self) -> Iterator[None]:
        before_ms = self._reactor.wall_ms() - self._settings().expiration_ms
        for some in slices(list(self._committed.by_id), SLICE_IDS):
            for name in some:
                if (known := self._committed.by_id.get(name)) is None:
                    continue
                is_open = known.is_ending or known.status is TransactionStatus.ONGOING
                if known.updated_ms < before_ms and not is_open:
                    delete = partial(self._delete, name, known)
                    self._queues.enter(name, delete, lambda error: None)
            yield

    def _delete(self, name: str, known: Transaction) -> None:
        if self.get(name) is known:
            self._queues.occupy(name)
            change = StateChange(TransactionKey(name), None)
            self._submit([change], lambda error: self._queues.release(name))
