"""Catches the unexpected exceptions of one coordinator, so that they do not end the broker.

A coordinator's memory is only a view of its log, and can be thrown away. That is safe because every
way into its code, an *entry*, passes its `CoordinatorGuard`:

    a timer or a deferred call           the guard is the coordinator's reactor
    a callback given to anybody else     `CoordinatorGuard.callback`
    a request that is answered later     the decorator `answers_later`
    a request that is answered at once   `CoordinatorGuard.request`
    any other call that changes it       `CoordinatorGuard.run`

After an exception the guard lets nothing in any more. Records are only appended by a deferred call,
so nothing that was computed from half-changed state reaches the log. An exception that passes no
entry still ends the process (`partitions.broker.assembly.protected`).

The guard keeps its own list of the waiting requests, because the coordinator's lists may have lost
some, and reading them could raise again. All get NOT_COORDINATOR, as after a failover. That error
does not say whether their records were written.
"""

from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from functools import partial, wraps
from inspect import signature
from typing import Any, cast

from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor, Timer

OnJobDone = Callable[[BaseException | None], None]


class CoordinatorGuard:
    """The entries of one coordinator. It is also a `seams.Reactor`, whose callbacks are entries."""

    def __init__(self, reactor: Reactor, place: str, failed: Callable[[str], None]) -> None:
        """`place` names the coordinator in the log and in metrics. `failed` is called with the
        reason after an unexpected exception, and must call `stop`."""
        self._reactor = reactor
        self._place = place
        self._failed = failed
        self.random = reactor.random
        self.now_us = reactor.now_us
        self.boundary = boundary_of(reactor)
        self.is_stopped = False
        self._is_closing = False
        self._waiting: dict[Hashable, Callable[[], None]] = {}
        """For each request that waits, the function that answers it with NOT_COORDINATOR."""

    # --- entries

    def run(self, callback: Callable[..., object], *args: object) -> None:
        """Call `callback(*args)`, unless the coordinator has failed."""
        if self.is_stopped:
            return
        try:
            callback(*args)
            return
        except Exception as error:
            if not (reason := self._contain(error)):
                raise
        self._failed(reason)

    def callback[**P](self, callback: Callable[P, None]) -> Callable[P, None]:
        """Wrap a callback of the coordinator, before giving it to its replica or another object."""
        return partial(self.run, callback)

    def request[T](self, serve: Callable[[], T]) -> T:
        """Return `serve()`, which may refuse its request with a KafkaError. Raise NOT_COORDINATOR
        if the coordinator fails, or has failed before."""
        if not self.is_stopped:
            try:
                return serve()
            except KafkaError:
                raise
            except Exception as error:
                if not (reason := self._contain(error)):
                    raise
            self._failed(reason)
        raise KafkaError(ErrorCode.NOT_COORDINATOR, "the coordinator has failed; find it again")

    def _contain(self, error: Exception) -> str:
        """Return why the coordinator fails, or "" if `error` ends the process.

        Callers act on the result only after their `except` block. Within it, an exception of a
        request's callback would have `error` as its context, and so count as the coordinator's.
        """
        if not self.boundary.contain(self._place, error, discards_state=not self._is_closing):
            return ""
        return f"an unexpected {type(error).__name__}"

    @contextmanager
    def closing(self) -> Iterator[None]:
        """Make an exception in the `with` block end the process, even within an entry. A
        coordinator that is half closed may keep memory of the broker, or leave requests waiting."""
        before, self._is_closing = self._is_closing, True
        yield
        self._is_closing = before  # not after an exception, which an outer entry may catch

    # --- waiting requests

    def add_waiting(self, request: Hashable, refuse: Callable[[], None]) -> None:
        """Call `refuse` if the coordinator has failed, or fails before `remove_waiting`."""
        if self.is_stopped:
            refuse()
        else:
            self._waiting[request] = refuse

    def remove_waiting(self, request: Hashable) -> None:
        self._waiting.pop(request, None)

    def stop(self) -> None:
        """Let nothing in any more, and answer all waiting requests."""
        self.is_stopped = True
        waiting, self._waiting = self._waiting, {}
        for refuse in waiting.values():
            refuse()

    # --- the reactor

    def wall_ms(self) -> int:
        return self._reactor.wall_ms()

    def call_at(self, when_us: int, callback: Callable[[], None]) -> Timer:
        return self._reactor.call_at(when_us, partial(self.run, callback))

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._reactor.call_soon(partial(self.run, callback))

    def offload(
        self, job: Callable[[], object], done: OnJobDone, *, background: bool = False
    ) -> None:
        self._reactor.offload(job, partial(self.run, done), background=background)

    def offload_read(self, job: Callable[[], object], done: OnJobDone) -> None:
        self._reactor.offload_read(job, partial(self.run, done))


class _Reply:
    """A request's callback, of which only the first call counts."""

    __slots__ = ("_done", "_guard")

    def __init__(self, guard: CoordinatorGuard, done: Callable[..., None]) -> None:
        self._guard = guard
        self._done: Callable[..., None] | None = done

    def __call__(self, *answer: object) -> None:
        done, self._done = self._done, None
        if done is not None:
            self._guard.remove_waiting(self)
            done(*answer)


def answers_later[F: Callable[..., object]](
    *rest: object, accepted: ErrorCode | None = None
) -> Callable[[F], F]:
    """Make a coordinator's method an entry, for a request whose answer goes to its argument `done`.

    If the coordinator fails first, `done` gets NOT_COORDINATOR and `rest`, perhaps before the
    method has returned. The method returns `accepted` if it is going to call `done`. Any other
    result, and a KafkaError, is the answer itself.
    """

    def decorate(method: F) -> F:
        position = list(signature(method).parameters).index("done")

        @wraps(method)
        def entry(*args: Any, **named: Any) -> object:
            guard: CoordinatorGuard = args[0].guard
            if len(args) > position:
                reply = _Reply(guard, args[position])
                args = (*args[:position], reply, *args[position + 1 :])
            else:
                reply = named["done"] = _Reply(guard, named["done"])
            guard.add_waiting(reply, partial(reply, ErrorCode.NOT_COORDINATOR, *rest))
            try:
                result = guard.request(partial(method, *args, **named))
            except KafkaError:
                if guard.is_stopped:
                    return accepted  # `done` has the answer
                guard.remove_waiting(reply)
                raise
            if guard.is_stopped:
                return accepted
            if result is not accepted:
                guard.remove_waiting(reply)
            return result

        return cast(F, entry)

    return decorate
