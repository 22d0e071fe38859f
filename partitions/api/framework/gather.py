"""Combines several answers, which arrive one by one, in one response.

The response body is built at the start, with REQUEST_TIMED_OUT in each part. An answer overwrites
its part. The body is sent after the last answer or at the time-out; unfinished parts are correct
then.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from partitions.api.framework.context import Answer, CancellablePending, R, RequestContext
from raftlog.timeouts import Timeout, Timeouts

TIMEOUT_MS_MAX = 120_000
"""Upper limit of a client's time-out."""
AT_ONCE_MS = 500
"""The actual time-out of writes with a time-out of 0. Clients expect a result, since a Kafka broker
writes before it checks the time. Here a commit has to come first."""


def write_due_us(context: RequestContext, timeout_ms: int) -> int:
    """The deadline of a write with the time-out `timeout_ms`."""
    if timeout_ms <= 0:
        timeout_ms = AT_ONCE_MS
    return context.received_us + 1000 * min(timeout_ms, TIMEOUT_MS_MAX)


class Gather(CancellablePending[R]):
    """Counts parts: call `expect` per part, `start` once, and `arrived` per part, in any order.

    A part may arrive before `start`; a Gather that is never started (its handler failed) ignores
    all parts.
    """

    __slots__ = ("_finish", "_timeout", "_missing")

    def __init__(self) -> None:
        super().__init__()
        self._finish: Callable[[], R] | None = None
        self._timeout: Timeout | None = None
        self._missing = 0

    def expect(self) -> None:
        """One more part will arrive."""
        self._missing += 1

    def start(self, body: R, timeouts: Timeouts, when_us: int) -> Answer[R]:
        """The answer: `body` if no part is missing, else this Pending, with a deadline at
        `when_us`."""
        if self._missing == 0:
            return self.finish(body)
        self._finish = partial(self.finish, body)
        self._timeout = timeouts.add(when_us, self._complete)
        return self

    def arrived(self) -> None:
        """One part is finished; call exactly once per part, after writing it."""
        self._missing -= 1
        if self._missing == 0 and self._timeout is not None and not self.done:
            self._timeout.cancel()
            self._complete()

    def finish(self, body: R) -> R:
        """The body to send; subclasses may complete it."""
        return body

    def cancel(self) -> None:
        """Cancel the time-out; late parts are ignored."""
        if self._timeout is not None:
            self._timeout.cancel()
        self._finish = None
        self.done = True

    def _complete(self) -> None:
        finish, self._finish = self._finish, None
        if finish is not None:
            self.resolve_with(finish)
