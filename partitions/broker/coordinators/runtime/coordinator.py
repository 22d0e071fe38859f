"""The base class of all coordinators, each of which serves one partition of an internal topic for
one leader epoch."""

from collections.abc import Callable, Iterable, Iterator
from enum import Enum

import structlog

from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.guard import CoordinatorGuard, answers_later
from partitions.broker.coordinators.runtime.loading import Batches, Loader
from partitions.broker.coordinators.runtime.open_changes import NO_PRODUCER, OpenChanges, Producer
from partitions.broker.coordinators.runtime.state import Done, RecordCodec, StateChange
from partitions.broker.replicas.interface import Replica
from partitions.broker.storage import TransactionEnd
from partitions.protocol.errors import ErrorCode
from raftlog.seams import Reactor

log = structlog.get_logger()


class CoordinatorState(Enum):
    """A coordinator serves requests only while it is ACTIVE."""

    LOADING = "loading"
    ACTIVE = "active"
    FAILED = "failed"
    """The coordinator could not read its log, or has raised an unexpected exception. Or the one
    before it has, and this one waits for its turn to load."""
    CLOSED = "closed"


class LeaderConfirmation:
    """Confirms with a majority that the broker still leads a partition.

    All callers in one iteration of the event loop share one round trip.
    """

    def __init__(
        self, replica: Replica, guard: CoordinatorGuard, active: Callable[[], bool]
    ) -> None:
        """`active` returns whether the coordinator has loaded its log and is not closed."""
        self._replica = replica
        self._guard = guard
        self._active = active
        self._waiting: list[Done] = []

    def ask(self, done: Done) -> None:
        """Call `done` with NONE when a majority has confirmed that this leader has every write
        acknowledged until now, or else with NOT_COORDINATOR."""
        self._waiting.append(done)
        if len(self._waiting) == 1:
            self._guard.call_soon(self._confirm)

    def _confirm(self) -> None:
        waiting, self._waiting = self._waiting, []

        def answered(leads: bool) -> None:
            sure = leads and self._active()
            for done in waiting:
                done(ErrorCode.NONE if sure else ErrorCode.NOT_COORDINATOR)

        if self._active():
            self._replica.confirm(self._guard.callback(answered))
        else:
            answered(False)


class PartitionCoordinator:
    """A coordinator that lives from the confirmation of a replica's leadership until its loss.

    Subclasses implement `_restore`, `_activate`, `_refuse_waiting`, `_drop` and `expire`. They set
    timers with `_reactor`, and let nothing else in except through `guard`.
    """

    def __init__(
        self,
        replica: Replica,
        reactor: Reactor,
        schema: RecordCodec,
        apply: Callable[[StateChange], None],
        later: Callable[[Callable[[], None]], None],
    ) -> None:
        """`apply` is called with every record that is loaded from the log or newly committed.
        `later` schedules the next step of a long job, such as loading, so that other work can run
        on the event loop in between (`raftlog.time_slices`)."""
        self.partition = replica.partition
        self.epoch = replica.leader_epoch
        self.state = CoordinatorState.LOADING
        self.on_loaded: Callable[[], None] = lambda: None
        """Called when the coordinator has loaded its log and become active."""
        self.on_failed: Callable[[], None] = lambda: None
        """Called once if the coordinator fails, perhaps within a callback of Raft."""
        self.failure = ""
        """Why the coordinator is FAILED."""
        place = f"coordinator {replica.topic}-{replica.partition}"
        self.guard = guard = CoordinatorGuard(reactor, place, self._fail)
        self._replica = replica
        self._reactor: Reactor = guard
        self._later: Callable[[Callable[[], None]], None] = lambda step: later(guard.callback(step))
        self._open = OpenChanges(apply, schema.size_of)
        self._appender = Appender(replica, guard, schema, self._open, self.close)
        self._confirmation = LeaderConfirmation(
            replica, guard, lambda: self.state is CoordinatorState.ACTIVE
        )
        self._loader = Loader(
            replica,
            self._later,
            schema,
            self._open,
            self._restore(),
            self._loaded,
            self._not_loaded,
            self._on_batches_loaded,
            guard.run,
        )

    def load(self) -> None:
        """Begin to read the log."""
        if self.state is not CoordinatorState.CLOSED:
            self.state, self.failure = CoordinatorState.LOADING, ""
            self._loader.start()

    def load_at(self, when_us: int, failure: str) -> None:
        """Count as FAILED until `when_us`, because of an earlier coordinator's `failure`."""
        self.state, self.failure = CoordinatorState.FAILED, failure
        self._reactor.call_at(when_us, self.load)

    def _on_batches_loaded(self, batches: Batches, keys: list[bytes]) -> None:
        """Show a subclass the log's raw batches, in order, for their offsets and timestamps.

        `keys` are the encoded keys of their records outside transactions.
        """

    def _restore(self) -> Iterator[None]:
        """Let a subclass build its state from the loaded records before it becomes active. This is
        a generator, which should yield often so that other work can run on the event loop."""
        return iter(())

    def _activate(self) -> None:
        """Let a subclass start its work when loading is complete."""

    def _refuse_waiting(self) -> None:
        """Let a subclass answer waiting clients with NOT_COORDINATOR, when the coordinator closes.
        If it has failed, the guard answers them instead."""

    def _drop(self) -> None:
        """Let a subclass release its timers and its share of the broker's memory. This may be
        called twice, and after an exception, so it must not rely on the rest of the state."""

    def expire(self) -> None:
        """Delete state that has expired. The broker calls this periodically on active
        coordinators."""

    def _in_slices(self, work: Iterator[None]) -> None:
        """Advance the generator `work` to its next `yield` again and again, letting other work run
        on the event loop in between. Stop when it is exhausted, or the coordinator is no longer
        active."""
        if self.state is CoordinatorState.ACTIVE and next(work, self) is None:
            self._later(lambda: self._in_slices(work))

    def _loaded(self) -> None:
        self.state = CoordinatorState.ACTIVE
        self._activate()
        self.on_loaded()

    def _not_loaded(self, reason: str) -> None:
        log.error(
            "cannot load the state of a coordinator",
            topic=self._replica.topic,
            partition=self.partition,
            reason=reason,
        )
        self._fail("its log cannot be read")

    def _fail(self, reason: str) -> None:
        """Give up this coordinator. It serves nothing any more in this term: only a new term fences
        the transaction markers that it has sent, and settles the records that it has proposed."""
        is_first = self.state is not CoordinatorState.CLOSED and not self.guard.is_stopped
        if is_first:
            self.state, self.failure = CoordinatorState.FAILED, reason
        with self.guard.closing():
            self.guard.stop()
            self._loader.cancel()
            self._drop()
            if is_first:
                self.on_failed()

    def close(self) -> None:
        """Answer all pending requests with NOT_COORDINATOR and drop all state, as when the
        leadership is lost."""
        if self.state is CoordinatorState.CLOSED:
            return
        self.state = CoordinatorState.CLOSED
        if self.guard.is_stopped:
            return
        with self.guard.closing():
            self._loader.cancel()
            self._refuse_waiting()
            self._drop()
            self._appender.close()

    @answers_later()
    def confirm(self, done: Done) -> None:
        """Call this before returning committed state to a client, so that a deposed leader serves
        no stale data."""
        self._confirmation.ask(done)

    def _submit(
        self, changes: Iterable[StateChange], done: Done, producer: Producer = NO_PRODUCER
    ) -> None:
        """Append `changes` to the coordinator's log, as part of the transaction of `producer` if
        one is given. Call `done` with NONE when they are committed, or with an error."""
        self._appender.submit(list(changes), done, producer)

    @answers_later()
    def end_transaction(self, end: TransactionEnd, done: Done) -> None:
        """Write the commit or abort marker of a transaction that has changes in this coordinator's
        partition."""
        self._appender.end_transaction(end, done)
