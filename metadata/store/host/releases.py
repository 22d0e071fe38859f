"""Tells the early release of a lock from its loss.

A holder may release its lock early by deleting the lock's key, and its `with` block then continues.
If another task or thread of the program deletes that key, the lock is lost.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final

import trio

from metadata.store.host.leases import Lease
from metadata.store.operations import Delete, Operation, Txn
from metadata.store.state.machine import refuse_invalid

outer_caller: Final = ContextVar[object]("outer_caller", default=None)
"""The thread or asyncio task on whose behalf a trio task of the store runs."""


def _caller() -> object:
    return outer_caller.get() or trio.lowlevel.current_task()


class Releases:
    """Which task or thread holds which lock of one store, and which locks they have released."""

    def __init__(self) -> None:
        self._held: dict[tuple[object, bytes], Lease] = {}
        self._by_name: dict[tuple[object, bytes], Lease] = {}
        self._under_way: dict[Lease, trio.Event] = {}
        self._released: set[Lease] = set()

    def add(self, name: bytes, key: bytes, lease: Lease) -> Callable[[], None]:
        """Record that the current task or thread holds a lock, until it calls the returned
        function."""
        caller = _caller()
        self._held[caller, key] = self._by_name[caller, name] = lease

        def remove() -> None:
            del self._held[caller, key]
            if self._by_name.get((caller, name)) is lease:
                del self._by_name[caller, name]
            self._released.discard(lease)

        return remove

    def is_holder(self, name: bytes) -> bool:
        """Return whether the current task or thread has acquired this lock, and still holds it."""
        lease = self._by_name.get((_caller(), name))
        return lease is not None and lease.is_held and lease not in self._released

    async def write(
        self, write: Callable[[Operation], Awaitable[tuple[int, Any]]], operation: Operation
    ) -> tuple[int, Any]:
        """Apply a write, and record which of the caller's own locks it releases."""
        if not self._held:
            return await write(operation)
        refuse_invalid(operation)
        # The holder's watch may see the deletion before this write is answered. `was_released` then
        # waits for `done`, so that a release is not mistaken for a loss.
        leases, done = list(self._ended_by(operation)), trio.Event()
        self._under_way.update(dict.fromkeys(leases, done))
        try:
            revision, answer = await write(operation)
            for lease in self._ended_by(operation, answer):
                lease._has_lock_ended = True
                self._released.add(lease)
            return revision, answer
        finally:
            done.set()
            for lease in leases:
                self._under_way.pop(lease, None)

    async def was_released(self, lease: Lease) -> bool:
        """Return whether the lock that uses this lease was released on purpose, by its holder
        deleting the lock's key, and so was not lost. If such a deletion is in flight, wait for its
        answer first."""
        if lease in self._under_way:
            await self._under_way[lease].wait()
        return lease in self._released

    def _ended_by(self, operation: Operation, answer: Any = None) -> Iterator[Lease]:
        """Yield the leases of the caller's locks whose keys the operation has deleted. Without an
        `answer`, yield all that it might delete."""
        if type(operation) is Delete and operation.end is None and (not answer or answer[0]):
            if lease := self._held.get((_caller(), operation.key)):
                yield lease
        elif type(operation) is Txn and answer:
            done = operation.then if answer[0] else operation.otherwise
            for each, result in zip(done, answer[1], strict=True):
                yield from self._ended_by(each, result)
        elif type(operation) is Txn:
            for each in (*operation.then, *operation.otherwise):
                yield from self._ended_by(each)
