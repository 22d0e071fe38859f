"""Calls that consist of several requests: reading in pages, and updating a key by a function.

They only await methods of the store that they are given. So they run in the caller's own task or
thread in all three APIs, and the program's function never holds up the store's thread.
"""

from collections.abc import Callable, Sequence
from random import SystemRandom
from typing import Final, Protocol, Self

from metadata.store.errors import ConditionFailed, Conflict
from metadata.store.operations import Compare, Operation, Put, Range, shown
from metadata.store.values import Key, KeyValue, KeyValues, TxnResult, as_bytes, modified
from raftlog.backoff import Backoff

PAGE_SIZE: Final = 1000
ATTEMPTS: Final = 100
PAUSE_MIN_S: Final = 0.005
PAUSE_MAX_S: Final = 0.25
_random = SystemRandom()


class PatternStore(Protocol):
    """The part of a store that these calls use."""

    async def get(self, key: Key) -> KeyValue | None: ...
    async def range(
        self, *, start: Key, end: Key, limit: int, revision: int, keys_only: bool
    ) -> KeyValues: ...
    async def txn(
        self, when: Sequence[Compare], then: Sequence[Operation], otherwise: Sequence[Operation]
    ) -> TxnResult: ...
    async def _pause(self, seconds: float) -> None: ...


class Pages:
    """The pages of a range of keys, from `Store.pages`, for `async for`.

    After an error or a cancellation, the next iteration asks for the same page again.
    """

    def __init__(self, store: PatternStore, first: Range) -> None:
        self._store = store
        self._wanted: Range | None = first
        self._is_first = True

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> KeyValues:
        if (page := await self._next()) is None:
            raise StopAsyncIteration
        return page

    async def _next(self) -> KeyValues | None:
        if (wanted := self._wanted) is None:
            return None
        page = await self._store.range(
            start=wanted.key,
            end=wanted.end or b"",
            limit=wanted.limit,
            revision=wanted.revision,
            keys_only=wanted.keys_only,
        )
        is_first, self._is_first, self._wanted = self._is_first, False, None
        if len(page) == wanted.limit:
            self._wanted = wanted._replace(key=page[-1].key + b"\0", revision=page.revision)
        return page if page or is_first else None


async def update(
    store: PatternStore,
    key: bytes,
    function: Callable[[bytes | None], Key],
    when: Sequence[Compare],
    attempts: int,
) -> KeyValue:
    backoff = Backoff(PAUSE_MIN_S, PAUSE_MAX_S)
    for attempt in range(attempts):
        if attempt:
            await store._pause(_random.uniform(0, backoff.next()))
        found = await store.get(key)
        old = found or KeyValue(key, b"", 0, 0, 0, 0)
        value = as_bytes(function(None if found is None else found.value))
        done = await store.txn(
            [*when, modified(key) == old.modified],
            [Put(key, value, keep_lease=found is not None)],
            [Range(key, keys_only=True)],
        )
        if done.succeeded:
            created = old.created or done.revision
            return KeyValue(key, value, created, done.revision, old.version + 1, old.lease)
        if old.modified == (done.results[0][0].modified if done.results[0] else 0):
            raise ConditionFailed(f"{shown(key)} was not updated: a condition of `when` is false")
    raise Conflict(
        f"{shown(key)} was not updated: others have changed it during each of {attempts} attempts"
    )
