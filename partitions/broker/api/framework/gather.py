"""Combines the results of a request's parts, which arrive one by one, into one response.

The handler builds the whole response first, with REQUEST_TIMED_OUT or a similar error in each part.
Each result overwrites its part. The response is sent after the last result or at the timeout, when
the unfinished parts already have the right error.
"""

from collections.abc import Callable
from functools import partial

from partitions.broker.api.framework.context import Answer, CancellablePending, RequestContext
from raftlog.timeouts import Timeout, Timeouts

TIMEOUT_MS_MAX = 120_000
"""The longest wait for a write, even if the request sets a longer timeout."""
AT_ONCE_MS = 500
"""The timeout of a write request that sets 0 or less.

Clients expect a result even then, because a Kafka broker writes before it checks the time. Here a
result needs a Raft commit, which takes a moment.
"""


def write_due_us(context: RequestContext, timeout_ms: int) -> int:
    """Return the deadline for a write request whose client has set the timeout `timeout_ms`."""
    if timeout_ms <= 0:
        timeout_ms = AT_ONCE_MS
    return context.received_us + 1000 * min(timeout_ms, TIMEOUT_MS_MAX)


class Gather[R](CancellablePending[R]):
    """A pending response that is sent when all its parts have arrived, or at a timeout.

    Call `expect` and `arrived` once for each part, and `start` once. A part may arrive before
    `start`. A Gather that is never started, because its handler failed, ignores all parts.
    """

    __slots__ = ("_finish", "_timeout", "_missing")

    def __init__(self) -> None:
        super().__init__()
        self._finish: Callable[[], R] | None = None
        self._timeout: Timeout | None = None
        self._missing = 0

    def expect(self) -> None:
        """Make the response wait for one more part."""
        self._missing += 1

    def start(self, body: R, timeouts: Timeouts, when_us: int) -> Answer[R]:
        """Return `body` at once if all parts have arrived, and otherwise this pending response.

        It then sends `body` after the last part, or at the deadline `when_us`.
        """
        if self._missing == 0:
            return self.finish(body)
        self._finish = partial(self.finish, body)
        self._timeout = timeouts.add(when_us, self._complete)
        return self

    def arrived(self) -> None:
        """Report that a part has been written into the response. The last one completes it."""
        self._missing -= 1
        if self._missing == 0 and self._timeout is not None and not self.done:
            self._timeout.cancel()
            self._complete()

    def finish(self, body: R) -> R:
        """Return the response to send. Subclasses override this to add final fields."""
        return body

    def cancel(self) -> None:
        """Abandon the response, and ignore the parts that still arrive."""
        if self._timeout is not None:
            self._timeout.cancel()
        self._finish = None
        self.done = True

    def _complete(self) -> None:
        finish, self._finish = self._finish, None
        if finish is not None:
            self.resolve_with(finish)
