"""A holder may release its lock early, by deleting its key. That is no loss, so its block goes on.
The same write by another task or thread of the program is one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final

import trio

from metadata.host.leases import Lease
from metadata.store.operations import Delete, Operation, Txn
from metadata.store.state.machine import refuse_invalid

outer_caller: Final = ContextVar[object]("outer_caller", default=None)
"""The thread or asyncio task for which a task of the store works."""


def _caller() -> object:
    return outer_caller.get() or trio.lowlevel.current_task()


class Releases:
    """The locks that are held through one store, by holder and key."""

    def __init__(self) -> None:
        self._held: dict[tuple[object, bytes], Lease] = {}
        self._by_name: dict[tuple[object, str], Lease] = {}
        self._under_way: dict[Lease, trio.Event] = {}
        self._released: set[Lease] = set()

    def add(self, name: str, key: bytes, lease: Lease) -> Callable[[], None]:
        """The caller holds a lock, until it calls the result."""
        caller = _caller()
        self._held[caller, key] = self._by_name[caller, name] = lease

        def remove() -> None:
            del self._held[caller, key]
            if self._by_name.get((caller, name)) is lease:
                del self._by_name[caller, name]
            self._released.discard(lease)

        return remove

    def is_holder(self, name: str) -> bool:
        """Whether the caller has acquired this lock, and still has it."""
        lease = self._by_name.get((_caller(), name))
        return lease is not None and lease.is_held and lease not in self._released

    async def write(
        self, write: Callable[[Operation], Awaitable[tuple[int, Any]]], operation: Operation
    ) -> tuple[int, Any]:
        """Apply a write that may release locks of the caller."""
        if not self._held:
            return await write(operation)
        refuse_invalid(operation)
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
        """Whether the holder itself has deleted the key that is gone."""
        if lease in self._under_way:
            await self._under_way[lease].wait()
        return lease in self._released

    def _ended_by(self, operation: Operation, answer: Any = None) -> Iterator[Lease]:
        """Without the answer, all that it may end."""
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
