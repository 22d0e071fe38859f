"""Works on the messages of a queue, several at a time, and keeps their locks."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait

from cli.commands.queue.locks import MessageLocks
from cli.commands.queue.starting import CannotStart
from cli.terminal.output import note
from partitions.client.groups.share_consumer import (
    RELEASE,
    RENEW,
    UNUSED,
    AcquiredRecord,
    ShareConsumer,
)
from partitions.tools.admin.connecting import complete, told
from partitions.tools.errors import Failed

WAIT_S = 0.1
"""Longest time until the end of a command is noticed."""
SHORTAGE_S = 1.0
"""Without new messages, after this machine was short of processes or memory."""
QUIET_S = 10.0
"""Between notes about failures."""
RENEWALS = 3
"""In the time of a lock."""


class QueueWorker:
    """`work` locks a message only when a command can run for it at once: what waits here would be
    missing elsewhere."""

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
        self._takes_no_more = False
        """An isolated message runs, or waits until all commands have ended."""
        self._idle_since_s: float | None = None
        self._short_s = self._noted_s = -QUIET_S
        self._failure: Failed | None = None
        self.finished: Counter[int] = Counter()
        """Messages by type of acknowledgement."""

    @property
    def idle_s(self) -> float:
        """For how long there have been no messages."""
        return 0.0 if self._idle_since_s is None else time.monotonic() - self._idle_since_s

    def work(self, goes_on: Callable[[], bool]) -> None:
        """Until `goes_on` says no, or a message cannot be handled; then what runs is finished."""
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
        asked_s = time.monotonic()
        found = complete(self._member.fetch(free_slots, WAIT_S)) if free_slots else []
        for message in self._runnable(found):
            self._locks.prove(message, asked_s, message.session.lock_s)
            if self._keep_lock(message):  # The fetch may have waited long for another broker.
                self._running[self._start(message)] = message
        if self._running:
            self._idle_since_s = None
            self._wait(0.0 if free_slots > len(found) else WAIT_S)
        elif not free_slots:
            time.sleep(WAIT_S)
            complete(self._member.keep())
        elif self._idle_since_s is None:
            self._idle_since_s = time.monotonic()

    def _runnable(self, found: list[AcquiredRecord]) -> list[AcquiredRecord]:
        """An isolated message runs alone. What cannot run now is given back at once: it would lose
        a delivery if another message killed this worker."""
        isolated = [each for each in found if each.is_isolated]
        if not isolated:
            return found
        self._takes_no_more = True
        kept = [] if self._running else isolated[:1]
        for message in found:
            if message not in kept:
                self._acknowledge(message, UNUSED)
        return kept

    def _start(self, message: AcquiredRecord) -> Future[int]:
        """A pool that cannot start a thread raises, but may still run the work later."""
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
        """For the end of a command."""
        for each in wait(self._running, limit_s, FIRST_COMPLETED).done:
            self._finish(each, self._running.pop(each))
        for message in self._running.values():
            if self._locks.left(message) > 0:
                self._keep_lock(message)
        complete(self._member.keep())

    def _keep_lock(self, message: AcquiredRecord) -> bool:
        """Renew it if that is due. Returns False if it is lost."""
        if self._locks.left(message) > 1 - 1 / RENEWALS:
            return True
        asked_s = time.monotonic()
        if self._acknowledge(message, RENEW) is not None:
            self._locks.drop(message)
            return False
        self._locks.prove(message, asked_s, message.session.lock_s)
        return True

    def _finish(self, result: Future[int], message: AcquiredRecord) -> None:
        self._locks.drop(message)
        try:
            kind = result.result()
        except CannotStart as error:
            self._give_back(message, error)
            return
        lost = self._acknowledge(message, kind)
        if lost is None:
            self.finished[kind] += 1
            return
        where = f"message {message.record.offset} of partition {message.source.partition}"
        note(f"quorate: {where} is delivered again, because its lock is lost: {lost}")

    def _acknowledge(self, message: AcquiredRecord, kind: int) -> str | None:
        error = complete(self._member.acknowledge(message, kind))
        return None if error is None else told(error)

    def _give_back(self, message: AcquiredRecord, error: CannotStart) -> None:
        refused = self._acknowledge(message, UNUSED)
        if refused is not None:
            note(f"quorate: the delivery of message {message.record.offset} may count: {refused}")
            self._acknowledge(message, RELEASE)
        if refused is not None or not error.temporary:
            self._failure = error
            return
        self._short_s = time.monotonic()
        if self._short_s - self._noted_s > QUIET_S:
            self._noted_s = self._short_s
            note(f"quorate: {error.message}; trying again")
