"""A queue's worker acquires messages, runs several commands at once, and renews their locks."""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import replace
from functools import partial

from cli.commands.queue.locks import MessageLocks
from cli.commands.queue.starting import CannotStart
from cli.terminal.output import note
from partitions.clients.kafka import ClientError
from partitions.clients.kafka.groups.share_consumer import (
    RELEASE,
    RENEW,
    UNUSED,
    AcquiredRecord,
    DueAcknowledgement,
    ShareConsumer,
)
from partitions.clients.tools.admin.connecting import complete, told
from partitions.clients.tools.errors import Failed

WAIT_S = 0.1
"""The worker notices within this many seconds that a command has exited."""
SHORTAGE_S = 1.0
"""After this machine was short of processes or memory, the worker fetches no messages for this many
seconds."""
QUIET_S = 10.0
"""At least this many seconds pass between two notes about repeated failures."""
RENEWALS = 3
"""The worker renews a message's lock this many times within the lock's duration."""

OnOutcome = Callable[[ClientError | None], None]
"""Called with the error of an acknowledgement, or with None once it is durable."""


class QueueWorker:
    """Fetches messages from a share group, runs their commands in a pool, and acknowledges them.

    It acquires a message only when a command can start for it at once, because a message that
    waited here would be withheld from idle workers.
    """

    def __init__(
        self,
        member: ShareConsumer,
        run: Callable[[AcquiredRecord], int],
        pool: ThreadPoolExecutor,
        parallel: int,
        locks: MessageLocks | None = None,
    ) -> None:
        self._locks = locks or MessageLocks()
        self._member = member
        self._pool = pool
        self._run = run
        self._parallel = parallel
        self._running: dict[Future[int], AcquiredRecord] = {}
        self._ended: list[tuple[DueAcknowledgement, OnOutcome]] = []
        """The messages that need only their acknowledgement. It is empty at each fetch."""
        self._takes_no_more = False
        """While this is true, the worker fetches no further messages.

        It is set when the broker delivers a message that it suspects of crashing workers, which
        must be processed alone. It is cleared once no command is running.
        """
        self._idle_since_s: float | None = None
        self._short_s = self._noted_s = -QUIET_S
        self._failure: Failed | None = None
        self.finished: Counter[int] = Counter()
        """Acknowledged messages, by type of acknowledgement."""

    @property
    def idle_s(self) -> float:
        """Return for how many seconds the worker has had no message, or 0 if it is busy."""
        return 0.0 if self._idle_since_s is None else time.monotonic() - self._idle_since_s

    def work(self, goes_on: Callable[[], bool]) -> None:
        """Process messages until `goes_on()` is false, and then wait for the running commands.

        If a command cannot be started for a lasting reason, the worker stops in the same way and
        raises CannotStart.
        """
        while self._failure is None and goes_on():
            self._step()
        while self._running:
            self._wait()
        if self._failure is not None:
            raise self._failure

    def _step(self) -> None:
        free_slots = self._parallel - len(self._running)
        self._takes_no_more &= bool(self._running)
        if self._takes_no_more or time.monotonic() - self._short_s < SHORTAGE_S:
            free_slots = 0
        # Read the clock before the fetch: the broker's lock timer starts later, so the worker never
        # overestimates how long a lock lasts.
        asked_s = time.monotonic()
        found = complete(self._member.fetch(free_slots, WAIT_S)) if free_slots else []
        runnable = self._runnable(found)
        for message in runnable:
            self._locks.prove(message, asked_s, message.session.lock_s)
        # The fetch may have waited long for another broker.
        if self._ended or any(map(self._needs_renewal, runnable)):
            self._acknowledge_due(runnable)
        for message in runnable:
            if self._locks.left(message) > 0:
                self._running[self._start(message)] = message
            else:
                self._locks.drop(message)
        if self._running:
            self._idle_since_s = None
            self._wait(0.0 if free_slots > len(found) else WAIT_S)
        elif not free_slots:
            time.sleep(WAIT_S)
            complete(self._member.keep())
        elif self._idle_since_s is None:
            self._idle_since_s = time.monotonic()

    def _runnable(self, found: list[AcquiredRecord]) -> list[AcquiredRecord]:
        """Return the fetched messages that may be processed now, and mark the others to be given
        back without using up a delivery attempt.

        A broker marks a message as isolated if it suspects it of crashing workers, and such a
        message must be processed alone. The others are given back at once, because each would lose
        an attempt if this worker crashed while holding them.
        """
        isolated = [each for each in found if each.is_isolated]
        if not isolated:
            return found
        self._takes_no_more = True
        kept = [] if self._running else isolated[:1]
        for message in found:
            if message not in kept:
                self._end(message, UNUSED)
        return kept

    def _start(self, message: AcquiredRecord) -> Future[int]:
        """Submit the message's command to the pool, and return a future for its acknowledgement
        type.

        A pool that cannot start a thread raises RuntimeError, but may still run the queued work
        later. So the worker uses a future of its own, and gives the message back only if it can
        cancel that future before the command starts.
        """
        result: Future[int] = Future()

        def run() -> None:
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(self._run(message))
                except BaseException as error:  # raised by `_finish`
                    result.set_exception(error)

        try:
            self._pool.submit(run)
        except RuntimeError as error:
            if result.cancel():
                failed: Future[int] = Future()
                failed.set_exception(CannotStart(str(error), temporary=True))
                return failed
        return result

    def _wait(self, limit_s: float = WAIT_S) -> None:
        """Wait up to `limit_s` for a command to exit, acknowledge finished messages, and renew
        locks."""
        wait(self._running, limit_s, FIRST_COMPLETED)
        self._acknowledge_due()

    def _acknowledge_due(self, starting: Sequence[AcquiredRecord] = ()) -> None:
        """Send all acknowledgements and renewals that are due, in one request for each broker.

        After a lost lock that takes several rounds. Each also carries what has become due since.
        """
        while True:
            for result in [each for each in self._running if each.done()]:
                self._finish(result, self._running.pop(result))
            asked_s = time.monotonic()
            due, self._ended = self._ended, []
            # The command of an expired lock is being killed. One that has not started may yet run.
            alive = [each for each in self._running.values() if self._locks.left(each) > 0]
            for message in filter(self._needs_renewal, [*alive, *starting]):
                renewed = partial(self._renewed, message, asked_s)
                due.append((DueAcknowledgement(message, RENEW), renewed))
            outcomes = (
                complete(self._member.acknowledge_due([each for each, _ in due])) if due else {}
            )
            for position, (each, on_outcome) in enumerate(due):
                if position in outcomes:
                    on_outcome(outcomes[position])
                elif each.kind != RENEW:
                    self._ended.append((each, on_outcome))
            complete(self._member.keep())
            if len(outcomes) == len(due) and not self._ended:
                return

    def _needs_renewal(self, message: AcquiredRecord) -> bool:
        return not self._locks.refusal(message) and self._locks.left(message) <= 1 - 1 / RENEWALS

    def _renewed(self, message: AcquiredRecord, asked_s: float, error: ClientError | None) -> None:
        if error is None:
            self._locks.prove(message, asked_s, message.session.lock_s)
        else:
            self._locks.refuse(message, error)

    def _end(
        self, message: AcquiredRecord, kind: int, on_outcome: OnOutcome = lambda error: None
    ) -> None:
        self._ended.append((DueAcknowledgement(message, kind), on_outcome))

    def _finish(self, result: Future[int], message: AcquiredRecord) -> None:
        refusal = self._locks.refusal(message)
        self._locks.drop(message)
        try:
            kind = result.result()
        except CannotStart as error:
            self._end(message, UNUSED, partial(self._given_back, message, error))
            return
        if refusal is None:
            self._end(message, kind, partial(self._acknowledged, message, kind))
        else:  # It would fail the others of its request, or end a later delivery to this worker.
            self._acknowledged(message, kind, replace(refusal, unknown=False))

    def _acknowledged(self, message: AcquiredRecord, kind: int, lost: ClientError | None) -> None:
        if lost is None:
            self.finished[kind] += 1
            return
        where = f"message {message.record.offset} of partition {message.source.partition}"
        if lost.unknown:
            outcome = "may be delivered again, because the broker has not confirmed its result"
        else:
            outcome = "is delivered again, because its lock is lost"
        note(f"quorate: {where} {outcome}: {told(lost)}")

    def _given_back(
        self, message: AcquiredRecord, error: CannotStart, refused: ClientError | None
    ) -> None:
        # UNUSED returns the message without counting a delivery. If the broker refuses that,
        # RELEASE counts one. The worker then stops, so that it does not use up the deliveries of
        # messages that it never ran.
        if refused is not None:
            offset = message.record.offset
            note(f"quorate: the delivery of message {offset} may count: {told(refused)}")
            self._end(message, RELEASE)
        if refused is not None or not error.temporary:
            self._failure = error
            return
        self._short_s = time.monotonic()
        if self._short_s - self._noted_s > QUIET_S:
            self._noted_s = self._short_s
            note(f"quorate: {error.message}; trying again")
