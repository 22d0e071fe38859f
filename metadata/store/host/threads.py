"""Runs a store in a thread of its own, for programs that do not use trio."""

import atexit
import os
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext
from copy import copy
from functools import partial
from typing import Any, Concatenate, Final

import trio

from metadata.store.errors import Closed
from metadata.store.host import direct_calls
from metadata.store.host.background import closed_by
from metadata.store.host.futures import SignalSafeFuture, ThreadWork
from metadata.store.host.green_threads import refuse_green_threads
from metadata.store.host.locking import call_soon
from metadata.store.host.namespaces import Namespace
from metadata.store.host.releases import outer_caller
from metadata.store.host.signals import on_termination
from metadata.store.host.statements import Statement
from metadata.store.host.store import Store
from raftlog.host import poller

Opener = Callable[[], AbstractAsyncContextManager[Store]]
LEAVE_S: Final = 1.0
"""A holder that has lost its lease gets this long to leave its `with` block before the lease is
revoked."""
CLOSED_MEANWHILE: Final = "the store or its block was closed during this call"
SWEEP_S: Final = 0.25
"""How often the store's thread looks for held blocks whose `with` statement has ended. It is well
below the shortest lease."""


class StoreThread:
    """Opens a store in its own thread, and runs other threads' calls in that event loop."""

    def __init__(self, opener: Opener, *, start: bool = True) -> None:
        """Create a thread that opens the store with `opener`, and runs its event loop.

        If a signal is to interrupt the wait for the future `self.opened`, pass `start=False`, and
        wait inside `with self.opening()`.
        """
        refuse_green_threads()
        self._opener = opener
        self._process = os.getpid()
        self.opened: SignalSafeFuture[None] = SignalSafeFuture()
        """Done when the store is open. It raises the error of opening, or Closed if the thread is
        stopped first."""
        self.ended: SignalSafeFuture[None] = SignalSafeFuture()
        self.store: Store
        self._direct: direct_calls.DirectCalls
        self._token: trio.lowlevel.TrioToken | None = None
        self._scope: trio.CancelScope
        """`stop` cancels this trio scope to end the store's thread. At first the scope covers the
        opening of the store; once the store is open, it is the scope of the nursery that runs other
        threads' calls."""
        self._nursery: trio.Nursery
        """For the calls of other threads. It is closed before the store is, so that leases can
        still be revoked."""
        self._stopped = ""
        """The reason that was given to `stop`, or "" before that."""
        self._held: set[HeldBlock] = set()
        self._is_sweeping = False
        self._thread = threading.Thread(target=self._run, name="store", daemon=True)
        if start:
            self._thread.start()
        # Later the thread no longer runs, and its locks would not be released.
        atexit.register(self.close)

    def _run(self) -> None:
        try:
            trio.run(self._serve)
        except BaseException as error:
            if not self.opened.done():
                self.opened.set_exception(error)
            elif not isinstance(error, Closed):  # else the store has it already
                self.store.fail(closed_by(error))
        finally:
            if not self.opened.done():
                self.opened.set_exception(Closed(f"the store was not opened: {self._stopped}"))
            self.ended.set_result(None)

    async def _serve(self) -> None:
        with trio.CancelScope() as self._scope:
            self._token = trio.lowlevel.current_trio_token()
            if self._stopped:
                return
            async with self._opener() as self.store, trio.open_nursery() as self._nursery:
                self._scope = self._nursery.cancel_scope
                poller.current().wait_directly()
                closed = partial(self.closed, CLOSED_MEANWHILE)
                self._direct = direct_calls.DirectCalls(self.store, self._start_task, closed)
                self._nursery.start_soon(self._direct.serve)
                await trio.lowlevel.checkpoint_if_cancelled()
                self.opened.set_result(None)
                await trio.sleep_forever()

    @contextmanager
    def watching(self, block: HeldBlock) -> Iterator[None]:
        """In the store's thread: end `block` if the program leaves it without saying so."""
        self._held.add(block)
        try:
            if not self._is_sweeping:
                self._is_sweeping = True
                self._nursery.start_soon(self._sweep)
            yield
        finally:
            self._held.remove(block)

    async def _sweep(self) -> None:
        while self._held:
            await trio.sleep(SWEEP_S)
            for block in self._held:
                block.end_if_abandoned()
        self._is_sweeping = False

    @contextmanager
    def opening(self) -> Iterator[None]:
        """During the block, stop the store's thread on SIGTERM or SIGINT.

        A thread that has not started does so once the handlers are in place. On a busy machine, the
        member may be listening before the caller gets its next turn.
        """
        with on_termination(lambda name: self.stop(f"the process has received {name}")):
            if self._thread.ident is None:
                self._thread.start()
            yield

    @property
    def is_running(self) -> bool:
        """Return whether the thread has started in this process, and has not ended."""
        return not self.forked and self._thread.is_alive()

    @property
    def forked(self) -> bool:
        """Return whether this process was forked from the one that runs the store's thread."""
        return os.getpid() != self._process

    @property
    def is_current(self) -> bool:
        """Return whether the caller runs in the store's thread, as `on_failure` does."""
        return self._thread is threading.current_thread()

    @property
    def failure(self) -> Closed | None:
        """Return the failure that has closed the store, or None if it is open or was closed
        normally."""
        return self.store.failure

    def closed(self, text: str) -> Closed:
        """Build the error for a call that cannot be made or completed: a copy of the store's
        failure, or else a Closed with `text`."""
        failure = self.failure
        if failure is None:
            return Closed(text)
        own = copy(failure)  # each thread raises its own
        own.__cause__ = failure.__cause__
        return own

    def call[**P, T](
        self,
        target: Namespace,
        method: Callable[Concatenate[Store, P], Awaitable[T]],
        *arguments: P.args,
        **options: P.kwargs,
    ) -> ThreadWork[T]:
        """Call a method of the store, or of a namespace of it, in the store's thread. It is looked
        up by name, so a subclass's override is used."""
        work = partial(getattr(target, method.__name__), *arguments, **options)
        if method.__name__ in direct_calls.METHODS:
            self.check_usable()
            future: ThreadWork[T] = ThreadWork()
            if self._direct.add(work, future):
                return future
        return self.start(work)

    def check_usable(self) -> None:
        """Raise Closed if the store has failed, or belongs to another process."""
        if self.forked:
            raise Closed("this process was forked from the one that opened the store: open it here")
        if self.failure is not None:  # A call from `on_failure` would wait for its own thread.
            raise self.closed("the store has ended")

    def start[T](self, work: Callable[[], Awaitable[T]]) -> ThreadWork[T]:
        """Run `work` as a task of the store's event loop, and return its future.

        The work is cancelled when the store is closed. Then the future raises Closed, and so does
        this call if the store is closed already.
        """
        self.check_usable()
        future: ThreadWork[T] = ThreadWork()
        if not self.soon(partial(self._start_task, work, future, _task_or_thread())):
            raise self.closed("the store was closed")
        return future

    def _start_task(
        self, work: Callable[[], Awaitable[Any]], future: ThreadWork[Any], caller: object = None
    ) -> None:
        try:
            self._nursery.start_soon(self._run_task, work, future, caller)
        except RuntimeError:  # The nursery is closed.
            future.set_exception(self.closed("the store was closed"))
        except MemoryError as error:
            future.set_exception(error)

    async def _run_task(
        self, work: Callable[[], Awaitable[Any]], future: ThreadWork[Any], caller: object
    ) -> None:
        try:
            outer_caller.set(caller)
            if not future.is_abandoned:
                with trio.CancelScope() as scope:
                    future.on_cancel = scope.cancel
                    future.set_result(await work())
                    return
            raise Closed("this call was cancelled")
        except Exception as error:
            has_result = future.done()
            future.set_exception(error)  # This also wakes a caller that has a result.
            if has_result:  # No caller gets this error, so it must not end here.
                raise
        except BaseException:  # cancelled, perhaps as a group
            future.set_exception(self.closed(CLOSED_MEANWHILE))
            raise

    def abandon(self, work: ThreadWork[Any]) -> None:
        """Cancel a call for which its caller no longer waits. As on trio, a write that was not sent
        yet never will be."""
        if not work.done():
            work.is_abandoned = True
            self.soon(work.cancel)

    @property
    def is_ending(self) -> bool:
        """Return whether the store is being closed, or has failed."""
        return bool(self._stopped or self.failure)

    def soon(self, callback: Callable[[], object]) -> bool:
        """Schedule `callback` in the store's event loop. Return False if that loop is not
        running."""
        if self._token is None or self.forked:
            return False
        return call_soon(self._token, callback)

    def stop(self, reason: str = "it was cancelled") -> None:
        """Begin to stop the member, or to close the connection, also while it is being opened."""
        self._stopped = self._stopped or reason
        self.soon(lambda: self._scope.cancel())  # noqa: PLW0108 - the scope of that moment

    def close(self) -> None:
        """Stop gracefully, and wait until the thread has ended."""
        if not self.forked:
            self.stop()
            if self.is_running and not self.is_current:
                self.ended.wait()  # An interrupted `join` takes the thread for ended.
                self._thread.join()
        atexit.unregister(self.close)


def _task_or_thread() -> object:
    """Return the current asyncio task, or else the current thread, without importing asyncio into
    programs that do not use it."""
    try:
        return sys.modules["asyncio"].current_task() or threading.current_thread()
    except KeyError, AttributeError, RuntimeError:
        return threading.current_thread()


class HeldBlock:
    """Lets another thread hold an asynchronous context manager, such as a lock or a lease.

    One trio task in the store's thread enters the context manager, and stays inside until the other
    thread calls `leave`. That task is cancelled if the lease is lost.
    """

    def __init__(
        self,
        thread: StoreThread,
        block: AbstractAsyncContextManager[Any],
        on_lost: Callable[[], object],
        statement: Statement | None = None,
        beside: Callable[[Any], Awaitable[None]] | None = None,
    ) -> None:
        """Start a task in the store's thread that enters the context manager `block`, such as a
        lock. `on_lost` is called in that thread if the context ends before `leave` is called, for
        example because its lease is lost.

        The block is also left once the program's `statement` has ended, because the exception of a
        signal handler may keep the program's thread from calling `leave`.

        `beside` gets the block's value, and runs as a second task until the block is left.
        """
        self.entered: SignalSafeFuture[Any] = SignalSafeFuture()
        self._statement = statement
        self._thread = thread
        self._block = block
        self._on_lost = on_lost
        self._scope = trio.CancelScope()
        self._beside = beside
        self._left = trio.Event()
        self.ended: SignalSafeFuture[None] = thread.start(self._hold)
        self.ended.add_done_callback(self._not_entered)

    async def _hold(self) -> None:
        try:
            watching = nullcontext() if self._statement is None else self._thread.watching(self)
            with self._scope, watching:
                async with self._block as held, trio.open_nursery() as nursery:
                    self._scope = nursery.cancel_scope
                    if self._beside is not None:
                        nursery.start_soon(self._beside, held)
                    self.entered.set_result(held)
                    await self._until_left()
        except Exception as error:
            if self.entered.done():
                raise
            self.entered.set_exception(error)

    async def _until_left(self) -> None:
        """Keep holding the lock or lease until the thread that uses it leaves its `with` statement,
        or until it is lost.

        On a loss, notify that thread and give it up to LEAVE_S to leave, because returning from
        here releases the lock to the next holder.
        """
        try:
            await trio.sleep_forever()
        finally:
            if not self._left.is_set():
                self._on_lost()
                with trio.move_on_after(0 if self._thread.is_ending else LEAVE_S, shield=True):
                    await self._left.wait()

    def _not_entered(self, ended: SignalSafeFuture[None]) -> None:
        if not self.entered.done():
            self.entered.set_exception(
                self._thread.closed("the store was closed before the `with` block was entered")
            )

    def leave(self) -> SignalSafeFuture[None]:
        """Leave the block, even while it is still being entered. The returned future has the
        block's exception, if any."""
        # After a fork, the block goes on in the parent. The store's thread cannot wait for itself.
        if self._thread.forked or self._thread.is_current:
            self.ended = SignalSafeFuture()
            self.ended.set_result(None)
        self._thread.soon(self._end)
        return self.ended

    def end_if_abandoned(self) -> None:
        """In the store's thread: leave the block if the program's `with` statement has ended."""
        if self._statement is not None and self._statement.has_ended:
            self._end()

    def _end(self) -> None:
        self._left.set()
        self._scope.cancel()
