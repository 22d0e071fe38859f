"""Results that several tabs share, so that brokers are asked once."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

import trio

from cli.servers.console.routes import ViewRefused

T = TypeVar("T")
FRESH_S: Final = 2.0
ENTRIES_MAX: Final = 256


@dataclass
class _Entry:
    done: trio.Event = field(default_factory=trio.Event)
    expires_s: float = math.inf
    value: Any = None
    error: Exception | None = None


class Cache:
    """Each work runs in a task of its own, and goes on when those who wait for it have gone."""

    def __init__(self, nursery: trio.Nursery, now_s: Callable[[], float]) -> None:
        self._nursery, self._now_s = nursery, now_s
        self._entries: dict[Hashable, _Entry] = {}

    async def get(
        self, key: Hashable, work: Callable[[], Awaitable[T]], max_age_s: float = FRESH_S
    ) -> T:
        """The result or the error of `work`, or of one with this key that runs or is recent."""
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
        """After a change. What is running may have been read before it, so it is forgotten too."""
        self._entries = {}

    def _make_space(self) -> None:
        now_s = self._now_s()
        entries = self._entries = {k: e for k, e in self._entries.items() if e.expires_s > now_s}
        if len(entries) >= ENTRIES_MAX:
            ended = [key for key, entry in entries.items() if entry.done.is_set()]
            if not ended:
                raise ViewRefused("Too many of your pages wait for the brokers.", 429)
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
