"""The transaction coordinator of one partition of `__transaction_state`, for one leader epoch."""

from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import NamedTuple

import structlog

from partitions.broker.coordinators.runtime.coordinator import (
    CoordinatorState,
    PartitionCoordinator,
)
from partitions.broker.coordinators.runtime.guard import answers_later
from partitions.broker.coordinators.runtime.loading import Batches
from partitions.broker.coordinators.runtime.open_changes import NO_PRODUCER, Producer
from partitions.broker.coordinators.runtime.state import Done, StateChange
from partitions.broker.coordinators.transactions import records, transaction
from partitions.broker.coordinators.transactions.connections import TransactionConnections
from partitions.broker.coordinators.transactions.markers import MarkerSender
from partitions.broker.coordinators.transactions.records import TransactionKey
from partitions.broker.coordinators.transactions.request_queues import RequestQueues
from partitions.broker.coordinators.transactions.transaction import (
    BUMPS_EPOCH,
    LAST_EPOCH,
    NONE,
    TopicPartition,
    Transaction,
    TransactionStatus,
)
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.producer_connections import RequestConnection
from partitions.broker.storage import TransactionEnd
from partitions.broker.storage.histories import last_rewind
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import last_values
from partitions.protocol.records.control import TRANSACTION_NUMBER_MAX
from raftlog.deadlines import Deadlines
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.time_slices import slices

log = structlog.get_logger()

PAUSED_US = 500_000
"""If a timer fires this much too late, the broker process is assumed to have been paused. The
broker then reads the requests that arrived meanwhile before it aborts timed-out transactions, so
that a timely EndTxn still counts."""
AGAIN_US = 1_000_000
"""If a write that the coordinator makes on its own, such as an abort, is refused, it is retried
after this pause."""
MARKERS_US = 5_000_000
"""A commit succeeds this long after its decision, even if markers are still missing."""
LIVE_BYTES_MAX = 64 * 1024 * 1024
"""When the current records (the latest value of each key) in one partition of `__transaction_state`
exceed this size, new transactional ids are refused."""
SLICE_IDS = 500
"""The coordinator processes this many transactional ids before it lets other work run on the event
loop, when it loads them, resumes their transactions, or checks them for expiry."""
STALE_CONNECTION = ErrorCode.NETWORK_EXCEPTION
"""The answer to an EndTxn that may be a delayed copy (`connections`). It is not sent: the
connection must be closed instead."""


class TransactionSettings(NamedTuple):
    expiration_ms: int = 7 * 24 * 3600 * 1000
    """transactional.id.expiration.ms: an id without an open transaction is deleted when it was not
    used for this long."""


Allocate = Callable[[Callable[[ErrorCode, int], None]], None]
"""Allocates a producer id, and calls back with it or with an error."""
Unheard = Callable[[Iterable[int], int], Collection[int]]
"""Given Raft group ids and the time, returns those in which this broker may have missed an election
(`Partitions.unheard`)."""
OnProducer = Callable[[ErrorCode, Producer], None]
"""Called once, with an error or with the producer id and epoch to use from now on."""


class CommittedTransactions:
    """The committed state of every transactional id in one partition of `__transaction_state`."""

    def __init__(self) -> None:
        self.by_id: dict[str, Transaction] = {}
        self.by_status = [0] * len(TransactionStatus)
        """The number of ids in each status, indexed by the status."""
        self.live_bytes = 0

    def apply(self, change: StateChange) -> None:
        """Apply a record that was just committed, or read while loading the log."""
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
    """Coordinates the transactional ids of one partition of `__transaction_state`.

    The requests for an id run one at a time, in the order of arrival (`request_queues`).
    """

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
        connections: TransactionConnections,
    ) -> None:
        """`timed_out` is called for every transaction that is aborted for its timeout."""
        self._committed = CommittedTransactions()
        super().__init__(replica, reactor, records, self._committed.apply, later)
        self._settings = settings
        self._markers = markers
        self._allocate = allocate
        self._timed_out = timed_out
        self._unheard = unheard
        self._queues = RequestQueues(self._reactor)
        self._connections = connections
        connections.elected(self._reactor.now_us())
        self._timers = Deadlines[str](self._reactor, self._abort_if_expired, PAUSED_US)
        self._adds: dict[tuple[str, Producer], list[tuple[frozenset[TopicPartition], Done]]] = {}
        """`add_partitions` calls that wait behind earlier requests, by (transactional id,
        producer). The calls of one list become one record."""
        self._finished: dict[str, Transaction] = {}
        """Transactions that have all their markers, but whose Complete record is not committed."""
        self._awaiting_markers: dict[str, list[Done]] = {}
        """The callbacks of `after_commit_markers`, by transactional id."""
        self._marker_timers = Deadlines[str](
            self._reactor, lambda name, _: self._answer_commits(name), PAUSED_US
        )
        self._unfinished: list[tuple[str, Transaction]] = []
        """Loaded transactions that are open or need markers, to be resumed on activation."""
        self._rewound_at = last_rewind(replica.histories)
        self._outdated: set[str] = set()
        """Ids last written before a forced recovery or a restore truncated this coordinator's log.

        The lost records may have raised their producer epochs. Data partitions that have seen those
        higher epochs would refuse new batches, or take them for duplicates. So these ids get new
        producer ids.
        """

    # --- life cycle

    def _on_batches_loaded(self, batches: Batches, keys: list[bytes]) -> None:
        """Collect the ids whose last record precedes the rewind of this log."""
        for header, batch in batches:
            is_old = header.base_offset < self._rewound_at
            if is_old or self._outdated:
                values: dict[bytes | None, bytes | None] = {}
                last_values(batch, header, values)
                changes = filter(None, [records.decode(key, None) for key in values])
                names = [change.key.transactional_id for change in changes]
                if is_old:
                    self._outdated.update(names)
                else:
                    self._outdated.difference_update(names)

    def _restore(self) -> Iterator[None]:
        self._outdated &= self._committed.by_id.keys()
        for some in slices(list(self._committed.by_id.items()), SLICE_IDS):
            for name, current in some:
                # A decided transaction blocks its id from the start, so that no request overtakes
                # the markers that `_resume` sends later.
                if current.is_ending:
                    self._queues.occupy(name)
                if current.is_ending or current.status is TransactionStatus.ONGOING:
                    self._unfinished.append((name, current))
            yield

    def _activate(self) -> None:
        self._in_slices(self._resume())

    def _resume(self) -> Iterator[None]:
        unfinished, self._unfinished = self._unfinished, []
        for some in slices(unfinished, SLICE_IDS):
            for name, current in some:
                if current.is_ending:
                    self._send_markers(name, current)
                else:
                    self._watch(name, current)
            yield

    def _drop(self) -> None:
        self._connections.resigned()
        self._timers.clear()
        self._marker_timers.clear()

    def _refuse_waiting(self) -> None:
        self._queues.close()
        while self._awaiting_markers:
            for done in self._awaiting_markers.popitem()[1]:
                done(ErrorCode.NOT_COORDINATOR)

    # --- the state

    @only_reads
    def get(self, name: str) -> Transaction | None:
        """Return the state of a transactional id, or None if it is unknown. A transaction counts as
        complete as soon as its markers are written."""
        return self._finished.get(name) or self._committed.by_id.get(name)

    @property
    def by_status(self) -> list[int]:
        """Return the number of transactional ids in each status (such as Ongoing) according to
        their committed records, indexed by the status's number."""
        return self._committed.by_status

    @only_reads
    def ids(self) -> list[str]:
        """Return a copy of this coordinator's transactional ids."""
        return list(self._committed.by_id)

    def _answer(self, error: ErrorCode, done: Done) -> None:
        """Answer a request that writes no record.

        If a newer coordinator may exist, the leadership is confirmed first, so that the response is
        not stale. For other requests, the commit of their record proves the leadership.
        """
        if self._unheard([self._replica.group], self._reactor.now_us()):
            self.confirm(lambda lost: done(lost or error))
        else:
            done(error)

    def _write(self, name: str, value: Transaction, done: Done) -> None:
        """Write the next state of a transactional id. Its other requests wait until the record is
        committed, and for a Prepare record until the markers are written too."""
        self._queues.occupy(name)

        def written(error: ErrorCode) -> None:
            if error is ErrorCode.NONE:
                self._finished.pop(name, None)
                self._outdated.discard(name)
            done(error)
            # The markers must not be sent before the Prepare record is committed: the decision
            # could still be lost.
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

    def _send_markers(self, name: str, current: Transaction) -> None:
        self._connections.ended(current)
        epoch_is_new = current.version >= BUMPS_EPOCH
        is_numbered = not epoch_is_new and current.number <= TRANSACTION_NUMBER_MAX
        end = TransactionEnd(
            current.producer_id,
            current.epoch,
            self.epoch,
            current.commits,
            epoch_is_new,
            current.number if is_numbered else 0,
        )
        done = self.guard.callback(partial(self._marked, name, current))
        self._markers.send(end, current.partitions, done, self._is_active)

    @only_reads
    def _is_active(self) -> bool:
        return self.state is CoordinatorState.ACTIVE

    def _marked(self, name: str, current: Transaction) -> None:
        """Write the Complete record of a transaction whose markers are all written, and let the
        next request for its transactional id run.

        That request need not wait until the Complete record is committed, because its own record
        comes later in the same log.
        """
        finished = self._finished[name] = transaction.finish(current, self._reactor.wall_ms())
        self._write_finished(name, finished)
        self._marker_timers.forget(name)
        self._answer_commits(name)
        self._queues.release(name)

    def _answer_commits(self, name: str) -> None:
        for done in self._awaiting_markers.pop(name, ()):
            done(ErrorCode.NONE)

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

    def _watch(self, name: str, current: Transaction) -> None:
        """Set the timer that aborts an open transaction at its timeout. The timer fires at once if
        the transaction was already open when a forced recovery or a restore truncated this
        coordinator's log."""
        open_ms = max(0, self._reactor.wall_ms() - current.started_ms)
        left_us = 0 if name in self._outdated else 1000 * max(0, current.timeout_ms - open_ms)
        self._timers.set(name, self._reactor.now_us() + left_us)

    def _abort_if_expired(self, name: str, passed_us: int) -> None:
        def abort() -> None:
            current = self.get(name)
            if current is None or current.status is not TransactionStatus.ONGOING:
                return
            # A start in the future is that of a wrong clock. Then the timer alone decides.
            is_young = 0 <= self._reactor.wall_ms() - current.started_ms < current.timeout_ms
            if is_young and name not in self._outdated:
                self._watch(name, current)
                return
            log.info("aborting a transaction that timed out", transactional_id=name)
            self._write(name, self._fenced(name, current), aborted)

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

    @answers_later(NO_PRODUCER)
    def init_producer(
        self, name: str, timeout_ms: int, expected: Producer, done: OnProducer
    ) -> None:
        """Handle InitProducerId: abort the id's open transaction if there is one, then call `done`
        with a producer id and a new epoch."""

        def refuse(error: ErrorCode) -> None:
            done(error, NO_PRODUCER)

        def run() -> None:
            current = self.get(name)
            if current is not None and current.status is TransactionStatus.ONGOING:
                self._init_after_abort(name, current, timeout_ms, expected, done)
            elif current is None and self._committed.live_bytes > LIVE_BYTES_MAX:
                self._answer(ErrorCode.POLICY_VIOLATION, refuse)
            else:
                if current is not None and expected.id == NONE:
                    current = self._past_lost_epochs(name, current)
                begin = partial(transaction.begin_producer, current, timeout_ms, expected)
                self._with_fresh_id(name, current, begin, done)

        self._queues.enter(name, run, refuse)

    def _init_after_abort(
        self,
        name: str,
        current: Transaction,
        timeout_ms: int,
        expected: Producer,
        done: OnProducer,
    ) -> None:
        if expected.id != NONE and expected != (current.producer_id, current.epoch):
            self._answer(ErrorCode.PRODUCER_FENCED, lambda error: done(error, NO_PRODUCER))
            return

        def aborting(error: ErrorCode) -> None:
            if error is ErrorCode.NONE:
                self.init_producer(name, timeout_ms, expected, done)
            else:
                done(error, NO_PRODUCER)

        self._write(name, self._fenced(name, current), aborting)

    def _fenced(self, name: str, current: Transaction) -> Transaction:
        return transaction.fence(self._past_lost_epochs(name, current), self._reactor.wall_ms())

    def _past_lost_epochs(self, name: str, current: Transaction) -> Transaction:
        """Return `current` with its producer epoch raised to the maximum, if the transactional id
        was last written before a forced recovery or a restore truncated this coordinator's log.
        Otherwise return it unchanged.

        With its epochs used up, the id gets a new producer id. That avoids reusing epochs that the
        lost records may have handed out.
        """
        if name not in self._outdated:
            return current
        return current._replace(epoch=max(current.epoch, LAST_EPOCH))

    def _with_fresh_id(
        self,
        name: str,
        current: Transaction | None,
        change: Callable[[int, int], Transaction],
        done: OnProducer,
    ) -> None:
        """Compute and write a transactional id's next state, after allocating a new producer id if
        it needs one: if the transactional id is new, or its producer epochs are used up.

        `change` takes the new producer id (or -1) and the current time, and returns the next state.
        """
        if not transaction.needs_producer_id(current):
            self._change(name, current, partial(change, NONE), done)
            return
        self._queues.occupy(name)

        def allocated(error: ErrorCode, fresh_id: int) -> None:
            if not self._is_active():
                error = ErrorCode.NOT_COORDINATOR
            if error is ErrorCode.NONE:
                self._change(name, current, partial(change, fresh_id), done)
            else:
                done(error, NO_PRODUCER)
                self._queues.release(name)

        self._allocate(self.guard.callback(allocated))

    def _change(
        self,
        name: str,
        current: Transaction | None,
        change: Callable[[int], Transaction],
        done: OnProducer,
    ) -> None:
        try:
            value = change(self._reactor.wall_ms())
        except KafkaError as error:
            self._answer(error.code, lambda error: done(error, NO_PRODUCER))
            self._queues.release(name)
            return
        value = transaction.served_by(current, value, self._connections.node)
        producer = Producer(value.producer_id, value.epoch)
        if value.next_producer_id != NONE:
            producer = Producer(value.next_producer_id, 0)
        if value is current:
            self._answer(ErrorCode.NONE, lambda error: done(error, producer))
            self._queues.release(name)
        else:
            self._write(name, value, lambda error: done(error, producer))

    @answers_later()
    def add_partitions(
        self,
        name: str,
        producer: Producer,
        partitions: Iterable[TopicPartition],
        connection: RequestConnection | None,
        done: Done,
    ) -> None:
        """Add partitions to the producer's transaction, or begin one. `connection` is the
        client's, or None if the leader of the partitions asks.

        Leaders of several partitions may ask at the same time: one record is written for all.
        """

        def added(error: ErrorCode) -> None:
            if error is ErrorCode.NONE and (ongoing := self._ongoing(name, producer)):
                self._connections.added(ongoing, connection, self._reactor.now_us())
            done(error)

        adds = self._adds.setdefault((name, producer), [])
        adds.append((frozenset(partitions), added))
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
            current = self.get(name)
            add = partial(transaction.add_partitions, current, producer, topic_partitions)
            self._change(name, current, add, lambda error, _: answer(error))

        def refuse(error: ErrorCode) -> None:
            del self._adds[name, producer]
            answer(error)

        self._queues.enter(name, run, refuse)

    @answers_later()
    def check_partitions(
        self, name: str, producer: Producer, partitions: Iterable[TopicPartition], done: Done
    ) -> None:
        """Call `done` with NONE if the partitions are part of the producer's open transaction, or
        else with the error."""
        topic_partitions = frozenset(partitions)

        def run() -> None:
            try:
                transaction.check_partitions(self.get(name), producer, topic_partitions)
            except KafkaError as error:
                self._answer(error.code, done)
            else:
                self._answer(ErrorCode.NONE, done)

        self._queues.enter(name, run, done)

    @answers_later(NO_PRODUCER)
    def end(
        self,
        name: str,
        producer: Producer,
        commits: bool,
        version: int,
        connection: RequestConnection,
        is_in_use: bool,
        done: OnProducer,
    ) -> None:
        """Handle EndTxn: commit or abort the transaction. `done` is called when the decision is
        committed, before the markers are written. That also holds for a repeated request.

        `connection` and `is_in_use` are for `TransactionConnections.may_end`.
        """
        decided = self.get(name)
        if decided is not None and decided.is_ending and decided.commits is commits:
            finished = transaction.finish(decided, decided.updated_ms)
            if transaction.is_repeated(finished, producer, version):
                successor = Producer(finished.producer_id, finished.epoch)
                self._answer(ErrorCode.NONE, lambda error: done(error, successor))
                return

        def run() -> None:
            current = self.get(name)

            def change(fresh_id: int, now_ms: int) -> Transaction:
                return transaction.end(current, producer, commits, version, fresh_id, now_ms)

            ongoing = self._ongoing(name, producer) if version < BUMPS_EPOCH else None
            if ongoing and not self._connections.may_end(name, ongoing, connection, is_in_use):
                done(STALE_CONNECTION, NO_PRODUCER)
            elif current is None or version < BUMPS_EPOCH:
                self._change(name, current, partial(change, NONE), done)
            else:
                self._with_fresh_id(name, current, change, done)

        self._queues.enter(name, run, lambda error: done(error, NO_PRODUCER))

    def _ongoing(self, name: str, producer: Producer) -> Transaction | None:
        """Return this producer's open transaction, if it has one."""
        current = self.get(name)
        if current is None or current.status is not TransactionStatus.ONGOING:
            return None
        return current if producer == (current.producer_id, current.epoch) else None

    @answers_later()
    def after_commit_markers(self, name: str, done: Done) -> None:
        """Call `done` once no commit marker of the transactional id is missing, maybe at once.

        The wait ends MARKERS_US after the decision, however often the client repeats its request.
        If the coordinator closes first, `done` gets NOT_COORDINATOR. The client then repeats its
        request at the next coordinator, where it waits for the markers too.
        """
        current = self.get(name)
        if current is None or current.status is not TransactionStatus.PREPARE_COMMIT:
            done(ErrorCode.NONE)
        else:
            self._awaiting_markers.setdefault(name, []).append(done)
            age_us = 1000 * max(0, self._reactor.wall_ms() - current.updated_ms - 1)  # rounded down
            self._marker_timers.set(name, self._reactor.now_us() + max(0, MARKERS_US - age_us))

    # --- expiry

    def expire(self) -> None:
        """Delete the transactional ids that have no open transaction, and were not used for
        transactional.id.expiration.ms."""
        self._in_slices(self._expire())

    def _expire(self) -> Iterator[None]:
        before_ms = self._reactor.wall_ms() - self._settings().expiration_ms
        for some in slices(self.ids(), SLICE_IDS):
            for name in some:
                if (current := self._committed.by_id.get(name)) is None:
                    continue
                is_open = current.is_ending or current.status is TransactionStatus.ONGOING
                if current.updated_ms < before_ms and not is_open:
                    delete = partial(self._delete, name, current)
                    self._queues.enter(name, delete, lambda error: None)
            yield

    def _delete(self, name: str, current: Transaction) -> None:
        if self.get(name) is current:
            self._queues.occupy(name)
            change = StateChange(TransactionKey(name), None)
            self._submit([change], lambda error: self._queues.release(name))
