"""Cache results for all browser tabs of a user, so that the brokers get each request only once."""

import math
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from cli.servers.console.routes import ViewRefused

FRESH_S: Final = 2.0
ENTRIES_MAX: Final = 256


@dataclass
class _Entry:
    done: trio.Event = field(default_factory=trio.Event)
    expires_s: float = math.inf
    value: Any = None
    error: Exception | None = None


class Cache:
    """Concurrent callers with the same key share one computation, whose result is kept briefly.

    Each computation runs in its own task, and continues even if all its callers are cancelled.
    """

    def __init__(self, nursery: trio.Nursery, now_s: Callable[[], float]) -> None:
        self._nursery, self._now_s = nursery, now_s
        self._entries: dict[Hashable, _Entry] = {}

    async def get[T](
        self, key: Hashable, work: Callable[[], Awaitable[T]], max_age_s: float = FRESH_S
    ) -> T:
        """Run `work` and return its result, unless a run with this key is in progress or recent.

        An exception is cached like a result, for at most `FRESH_S`, and is raised in every caller.
        """
        entry = self._entries.get(key)
        if entry is None or entry.expires_s <= self._now_s():
            self._make_space()
            entry = self._entries[key] = _Entry()
            self._nursery.start_soon(self._run, entry, work, max_age_s)
        await entry.done.wait()
        if entry.error is not None:
            raise entry.error
        value: T = entry.value
        return value

    def clear(self) -> None:
        """Empty the cache, after the user has changed something in the cluster.

        Results that are still being computed are dropped too, because they may show the state
        before the change.
        """
        self._entries = {}

    def _make_space(self) -> None:
        now_s = self._now_s()
        entries = self._entries = {k: e for k, e in self._entries.items() if e.expires_s > now_s}
        if len(entries) >= ENTRIES_MAX:
            ended = [key for key, entry in entries.items() if entry.done.is_set()]
            if not ended:
                raise ViewRefused("Too many of your pages are waiting for brokers. Try again.", 429)
            del entries[ended[0]]

    async def _run(
        self, entry: _Entry, work: Callable[[], Awaitable[Any]], max_age_s: float
    ) -> None:
        try:
            entry.value = await work()
        except Exception as error:  # raised in all who wait
            entry.error, max_age_s = error, min(max_age_s, FRESH_S)
        entry.expires_s = self._now_s() + max_age_s
        entry.done.set()
