"""`Pending` is a result that is not ready yet. It is the broker's only kind of future.

Request handlers are plain functions. One that must wait for a commit, a timer or the controller
returns a `Pending`. Whoever obtains the result calls `resolve`, on the event loop's thread.
"""

from collections.abc import Callable


class Pending[T]:
    """A result that arrives later. It is resolved at most once, and its single callback may be
    registered with `then` before or after that."""

    __slots__ = ("_callback", "_value", "done", "holds_back")

    def __init__(self) -> None:
        self.done = False
        self.holds_back = False
        """Whether this is the response to a request that has not taken all its effect yet, so that
        even pipelined requests must wait behind it."""
        self._value: T | None = None
        self._callback: Callable[[T], None] | None = None

    def resolve(self, value: T) -> None:
        """Set the result and run the callback. A second call is ignored, because a timeout and a
        commit may race."""
        if self.done:
            return
        self.done = True
        self._value = value
        callback, self._callback = self._callback, None  # it may refer to this: no cycle stays
        if callback is not None:
            callback(value)

    def then(self, callback: Callable[[T], None]) -> None:
        """Call `callback(value)` when resolved, at once if it is already."""
        if self.done:
            callback(self._value)  # type: ignore[arg-type]
        else:
            assert self._callback is None, "one waiter per Pending"
            self._callback = callback
