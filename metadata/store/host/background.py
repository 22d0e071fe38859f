"""Runs background tasks for as long as the body of an `async with` runs.

Unlike a trio nursery, it does not wrap the body's exceptions in exception groups.
"""

import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import trio

from metadata.store.errors import Closed
from raftlog.host.faults import program_exception


class _Background:
    def __init__(
        self, begin: Callable[[trio.Nursery], Awaitable[None]], on_failure: Callable[[Closed], None]
    ) -> None:
        self._begin = begin
        self._on_failure = on_failure
        self.begun = trio.Event()
        self.ended = trio.Event()
        self.failure: Exception | None = None
        """The error that ended the tasks. An exception during their start is kept unchanged, and a
        later failure of a task is wrapped in Closed."""
        self.interruption: BaseException | None = None
        """The program's own exception, if that has ended the tasks. A signal handler runs in
        whichever task the signal interrupts."""
        self.nursery: trio.Nursery
        self.scope = trio.CancelScope()
        """Cancelling this scope stops the background tasks. It is created before their nursery,
        because the `async with` statement that owns them may be cancelled before they have
        started."""
        self.block = trio.CancelScope()

    async def run(self) -> None:
        """Run the tasks, and tell the block when they have ended.

        This is a system task, whose exceptions trio reports as internal errors. So a signal that
        interrupts the telling is caught too.
        """
        earlier = sys.exception()
        try:
            try:
                with self.scope:
                    async with trio.open_nursery() as self.nursery:
                        await self._begin(self.nursery)
                        self.begun.set()
                        await trio.sleep_forever()
            except BaseException as error:
                self._ended_by(error, earlier)
            self._tell_block()
        except BaseException as error:
            try:
                self._ended_by(error, earlier)
            finally:
                self._tell_block()

    def _ended_by(self, error: BaseException, earlier: BaseException | None) -> None:
        self.interruption = program_exception(error, earlier)
        if self.interruption is not None:
            name = type(self.interruption).__name__
            self._fail(Closed(f"the store has ended: the program's {name} has interrupted it"))
        elif isinstance(error, Exception):
            self._fail(_only(error))
        else:
            raise error

    def _tell_block(self) -> None:
        self.begun.set()
        self.ended.set()
        self.block.cancel()

    def _fail(self, error: Exception) -> None:
        self.failure = error
        if self.begun.is_set():
            self.failure = closed_by(error)
            self.block.cancel()  # first: calls of the block are cancelled, and do not fail
            self._on_failure(self.failure)

    def failed(self) -> Exception | None:
        """If the background tasks have stopped, return the error that the `async with` statement
        which depends on them should raise. Return None while they still run."""
        return (self.failure or Closed("the store has ended")) if self.ended.is_set() else None

    async def end(self) -> None:
        self.scope.cancel()
        with trio.CancelScope(shield=True):
            await self.ended.wait()


@asynccontextmanager
async def background(
    begin: Callable[[trio.Nursery], Awaitable[None]],
    on_failure: Callable[[Closed], None] = lambda error: None,
) -> AsyncIterator[trio.Nursery]:
    """Run the `with` block once `begin` has started its tasks, and cancel them when it ends.

    Exceptions of `begin` are raised unchanged. If a task fails later, the block is cancelled, and
    the failure is raised as a Closed. `on_failure` gets that error at once. The exception of a
    signal handler that has interrupted a task is raised itself, and so is SystemExit.
    """
    tasks = _Background(begin, on_failure)
    trio.lowlevel.spawn_system_task(tasks.run)
    try:
        await tasks.begun.wait()
        if tasks.failure is not None:
            raise tasks.failure
        with tasks.block:
            yield tasks.nursery
    finally:
        failure = tasks.failed()
        await tasks.end()
        if tasks.interruption is not None:
            raise tasks.interruption from None
    if failure is not None:
        raise failure


def closed_by(failure: BaseException) -> Closed:
    """Wrap the failure that has stopped a store in a Closed, which its calls then raise."""
    if isinstance(failure, Closed):
        return failure
    closed = Closed(f"the store has ended: {_text(failure)}")
    closed.__cause__ = failure
    return closed


def _text(failure: BaseException) -> str:
    if isinstance(failure, BaseExceptionGroup):
        return "; ".join(map(_text, failure.exceptions))
    cause = failure.__cause__
    text = str(failure) or type(failure).__name__
    return text if cause is None or str(cause) in text else f"{text}: {_text(cause)}"


def _only(error: Exception) -> Exception:
    """Unwrap an exception group that has a single exception."""
    while isinstance(error, ExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
