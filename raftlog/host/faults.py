"""Handles unexpected exceptions of trio tasks: restarts a task after reporting its exception to
`raftlog.boundary`, and picks out the exceptions that are meant for the program."""

import time
from collections.abc import Awaitable, Callable

import trio

from raftlog.boundary import PAUSE_US, Boundary
from raftlog.interruptions import hidden_signal_exception


def plain_boundary() -> Boundary:
    """Create a `Boundary`, which decides whether an unexpected exception is fatal, for a process
    that has no Raft engine to supply one."""
    return Boundary(lambda: time.monotonic_ns() // 1000)


def program_exception(error: BaseException, earlier: BaseException | None) -> BaseException | None:
    """Return the exception in `error` that the embedding program must get unchanged, if any.

    That is one of a signal handler, or one like SystemExit. On its way out of our tasks, it may
    have been wrapped, grouped, or replaced by an error of the cleanup. `earlier` is what
    `sys.exception()` returned before these tasks were started.
    """
    return hidden_signal_exception(error, earlier) or _exit_in(error)


def _exit_in(error: BaseException) -> BaseException | None:
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, map(_exit_in, error.exceptions)), None)
    return None if isinstance(error, Exception | trio.Cancelled | GeneratorExit) else error


def is_cancellation(error: BaseException) -> bool:
    """Return whether `error` is trio's Cancelled, or a group that has nothing else."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_cancellation, error.exceptions))
    return isinstance(error, trio.Cancelled)


async def keep_running(
    boundary: Boundary, name: str, work: Callable[[], Awaitable[object]]
) -> None:
    """Run `work` until it returns, and restart it after a pause if it raises an exception.

    Each exception goes to `boundary`, which decides whether it is fatal.
    """
    while True:
        try:
            await work()
            return
        except Exception as error:
            boundary.contain(f"duty {name}", error)
        await trio.sleep(PAUSE_US / 1e6)
