"""Programs that use a store at random, and write down what they saw for `judging`."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from math import inf
from random import Random

import trio

from metadata.store.errors import (
    Compacted,
    LeaseLost,
    LeaseNotFound,
    Locked,
    OutcomeUnknown,
    Unavailable,
)
from metadata.store.host.store import Store
from metadata.store.operations import Range, prefix_end
from metadata.store.values import Event, delete, put
from tests.metadata.store.judging import REFUSED, History, Read, Used, Watched, Write

PREFIX = b"data/"
KEYS = (b"data/a", b"data/b", b"data/c")
DONE = b"done/"
"""Each write also puts a key of its own below this, which stays."""
DELETED = 0.4
"""Of the keys that are written."""
LOCK = "lock"
PAUSES_S = (0.0, 0.001, 0.01, 0.1)
PATIENCES_S = (0.01, 0.3, 3.0)
"""For how long a program uses one store, before it turns to another."""
HOLD_S = 10.0
"""For how long at most a program waits for a lock and has it: longer than leases last."""
TTL_S = 1
USE_S = 0.05
CAUGHT_UP_S = 0.5
HEALED_S = 30.0


async def rest() -> None:
    """Between two uses of a lock."""
    await trio.sleep(USE_S)


class Watching:
    """One watch, which goes on after the last revision wherever it is begun again."""

    def __init__(self, history: History, key: bytes | None, seen: int | None = None) -> None:
        """Without a key it watches all; `seen` is the revision of a read."""
        self.compacted = 0
        """How often it was told that the history is not as long."""
        self.seen = seen
        self._history = history
        self._key = key
        self._keys = frozenset(KEYS if key is None else [key])

    async def go_on(self, store: Store) -> None:
        """Until this is cancelled."""
        asked = trio.current_time()
        prefix = PREFIX if self._key is None else None
        try:
            async with store.watch(self._key, prefix=prefix, after=self.seen) as events:
                if self.seen is None:
                    self.seen = events.revision
                    read = Read(asked, trio.current_time(), events.revision)
                    self._history.reads.append(read)
                came: list[Event] = []
                try:
                    async for event in events:
                        self._dealt_with(events.revision, came)
                        came.append(event)
                finally:
                    self._dealt_with(events.revision, came)
        except Compacted as error:
            self.compacted += 1
            self.seen = error.revision - 1

    def _dealt_with(self, revision: int, came: list[Event]) -> None:
        assert self.seen is not None
        if revision != self.seen:
            done = [(each.revision, each.key, each.value) for each in came]
            done = [each for each in done if each[0] <= revision]
            del came[: len(done)]
            self._history.watched.append(Watched(self._keys, self.seen, revision, done))
            self.seen = revision


class Programs:
    """Some that write and read, some that watch, and some that want the same lock."""

    def __init__(self, random: Random, pick: Callable[[], Store]) -> None:
        """`pick` gives a store, perhaps one whose member is down."""
        self.history = History()
        self.watching = [Watching(self.history, key) for key in (None, None, KEYS[0])]
        self._random = random
        self._pick = pick
        self._writes = self._holders = 0

    async def run(self) -> None:
        """Until this is cancelled."""
        async with trio.open_nursery() as nursery:
            for use in (self._write, self._write, self._read, self._read):
                nursery.start_soon(self.again, use)
            for watching in self.watching:
                nursery.start_soon(self.again, watching.go_on)
            for watch in (self._watch_from_now, self._watch_from_read):
                nursery.start_soon(self.again, watch)
            for _ in range(3):
                nursery.start_soon(self.again, self._hold_long, [HOLD_S])

    async def again(
        self, use: Callable[[Store], Awaitable[object]], patiences_s: Sequence[float] = PATIENCES_S
    ) -> None:
        """With one store after another, until this is cancelled."""
        while True:
            with trio.move_on_after(self._random.choice(patiences_s)):
                await use(self._pick())
            await trio.sleep(self._random.choice(PAUSES_S))

    async def _write(self, store: Store) -> None:
        some = self._random.sample(KEYS, self._random.randint(1, len(KEYS)))
        deletes = frozenset([key for key in some if self._random.random() < DELETED])
        await self._change(store, tuple(some), deletes)

    async def _change(
        self, store: Store, keys: tuple[bytes, ...], deletes: frozenset[bytes] = frozenset()
    ) -> int | None:
        self._writes += 1
        value, revision = b"%d" % self._writes, None
        keys = (*keys, DONE + value)
        changes = [delete(key) if key in deletes else put(key, value) for key in keys]
        asked, ended = trio.current_time(), inf
        try:
            revision = (await store.txn([], changes)).revision
            ended = trio.current_time()
        except OutcomeUnknown:
            pass
        except Unavailable:
            revision = REFUSED
        finally:
            self.history.writes.append(Write(asked, ended, value, keys, revision, deletes))
        return revision

    async def _read(
        self, store: Store, prefix: bytes = PREFIX, keys: tuple[bytes, ...] = KEYS
    ) -> Read | None:
        asked = trio.current_time()
        with suppress(Unavailable):
            revision, (rows, _, _) = await store._read(Range(prefix, prefix_end(prefix)), 0)
            rows = tuple([tuple(row) for row in rows])
            read = Read(asked, trio.current_time(), revision, keys, rows)
            self.history.reads.append(read)
            return read
        return None

    async def _watch_from_now(self, store: Store) -> None:
        await Watching(self.history, None).go_on(store)

    async def _watch_from_read(self, store: Store) -> None:
        """What happens in between is told of, also what is gone by then."""
        read = await self._read(store)
        if read is not None:
            await trio.sleep(self._random.choice(PAUSES_S))
            await Watching(self.history, None, read.revision).go_on(store)

    async def _hold_long(self, store: Store) -> None:
        await self.hold(store, self._random.choice((1, 10, 100)))

    async def hold(
        self, store: Store, uses: int, after_each: Callable[[], Awaitable[None]] = rest
    ) -> None:
        """Use the lock so often, unless it is lost before."""
        self._holders += 1
        holder = self._holders
        with suppress(LeaseLost, LeaseNotFound, Locked, OutcomeUnknown, Unavailable):
            async with store.lock(LOCK, ttl=TTL_S) as held:
                for _ in range(uses):
                    if held.lease.proven_s:
                        self.history.used.append(Used(holder, held.token))
                    await after_each()

    async def catch_up(self) -> None:
        """Once all is well again: writes are taken, watches come to the end, the lock is free."""
        with trio.fail_after(HEALED_S):
            last = None
            while not last:
                last = await self._change(self._pick(), KEYS)
            for watching in self.watching:
                while watching.seen is None or watching.seen < last:
                    with trio.move_on_after(CAUGHT_UP_S):
                        await watching.go_on(self._pick())
            held = len(self.history.used)
            while len(self.history.used) == held:
                await self.hold(self._pick(), 1)
            done = tuple([DONE + write.value for write in self.history.writes])
            while await self._read(self._pick(), DONE, done) is None:
                pass
