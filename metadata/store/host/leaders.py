"""Follows who leads an election, with a view of the candidates' keys."""

from collections import deque
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from functools import partial
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Final

from metadata.store.errors import Closed, Refused
from metadata.store.host.updates import Updates
from metadata.store.host.views import View, ViewStore, view_of
from metadata.store.locks import has_longer_name, oldest
from metadata.store.operations import Range
from metadata.store.state.rows import CREATED, KEY, LEASE, VERSION, Row
from metadata.store.values import KeyValue
from metadata.store.watchers import Changes

UNREAD_MAX: Final = 1000
"""A reader that is more changes behind than this loses the oldest."""


def leader_of(first: Row | None) -> KeyValue | None:
    """Return the leader, given an election's oldest key. A key without a lease is no candidate."""
    return KeyValue(*first) if first is not None and first[LEASE] else None


class _Candidates(View):
    """A view that keeps whole rows instead of values, and queues each change of the leader."""

    def __init__(self, prefix: bytes, max_age: float) -> None:
        super().__init__(max_age)
        self._prefix = prefix
        self._rows: dict[bytes, Row] = {}
        self._first: Row | None = None
        self.unread = deque[KeyValue | None](maxlen=UNREAD_MAX)

    def _replace(self, revision: int, rows: Iterable[Row]) -> None:
        self._rows = {row[KEY]: row for row in rows if not has_longer_name(row, self._prefix)}
        self._find_leader()
        self.revision = revision

    def _apply(self, revision: int, found: Iterable[Changes]) -> None:
        # A large revision arrives in several parts.
        for _, parts in groupby(found, attrgetter("revision")):
            rows = [row for part in parts for row, _ in part.changes]
            for row in rows:
                if row[VERSION] and not has_longer_name(row, self._prefix):
                    self._rows[row[KEY]] = row
                else:
                    self._rows.pop(row[KEY], None)
            if self._first is None or self._rows.get(self._first[KEY]) is not self._first:
                self._find_leader()
        self.revision = revision

    def _find_leader(self) -> None:
        before = leader_of(self._first)
        self._first = min(self._rows.values(), key=itemgetter(CREATED, KEY), default=None)
        leader = leader_of(self._first)
        is_first_load = not self.revision
        if leader != before or is_first_load:
            self.unread.append(leader)
            self._waiters.wake()


class ElectedLeaders(Updates[KeyValue | None]):
    """The successive leaders of an election, from `Store.observe`. Iterate as over `Updates`."""

    def __init__(self, candidates: _Candidates, timeout: float | None) -> None:
        super().__init__(candidates._waiters, timeout)
        self._candidates = candidates

    @property
    def is_stale(self) -> bool:
        """Return whether a change that is older than `max_age` may not have arrived yet."""
        return self._candidates.is_stale

    def _is_ready(self) -> bool:
        self._candidates._raise_error(Closed)
        if self._candidates.unread:
            return True
        self._candidates._raise_error(Refused)
        return False

    def _take(self) -> KeyValue | None:
        return self._candidates.unread.popleft()


@asynccontextmanager
async def observe(
    store: ViewStore, name: bytes, max_age: float, timeout: float | None
) -> AsyncIterator[ElectedLeaders]:
    keys = oldest(name)
    new_view = partial(_Candidates, keys.key, max_age)
    async with view_of(store, Range(keys.key, keys.end), new_view) as view:
        yield ElectedLeaders(view, timeout)
