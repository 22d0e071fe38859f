"""Metrics of waiting rooms, from the leaders of their partitions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from partitions.delays.room import Rooms
from raftlog.metrics.exposition import Rows, one

TOPICS_MAX: Final = 1000
"""Rooms with rows of their own."""


def rows(rooms: Rooms) -> Iterator[Rows | None]:
    """None where other tasks may run."""
    waiting, overdue, kept = Counter[str](), Counter[str](), Counter[str]()
    for room in rooms.led():
        backlog = room.backlog()
        waiting[room.replica.topic] += backlog.waiting
        overdue[room.replica.topic] += backlog.overdue
        kept[room.replica.topic] += room.kept_count()
        yield None
    topics = sorted(waiting)[:TOPICS_MAX]
    yield Rows("quorate_delay_waiting_records", lambda: [((t,), waiting[t]) for t in topics])
    yield Rows("quorate_delay_overdue_records", lambda: [((t,), overdue[t]) for t in topics])
    yield Rows("quorate_delay_kept_records", lambda: [((t,), kept[t]) for t in topics])
    yield one("quorate_delay_delivered_records_total", rooms.totals.delivered)
    yield one("quorate_delay_refused_records_total", rooms.totals.refused)
