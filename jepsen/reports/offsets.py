"""Plots each partition's records, with their offsets against the order in which clients sent them.

In a correct log, the points form a rising line. A value that was seen at several offsets, or an
offset that was seen with several values, is red.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Final
from xml.etree.ElementTree import Element

from jepsen.checkers.logs import ObservedLog, VersionOrders
from jepsen.histories.operation import Op
from jepsen.reports.charts import Scale, dots, line, ticks
from jepsen.reports.markup import brief, element

ONCE, UNREAD, CONFLICT = "at one offset", "acknowledged, never polled", "conflict"
COLOURS: Final = {ONCE: "#4493f8", UNREAD: "#f59e0b", CONFLICT: "#cf222e"}
WIDTH: Final = 350
HEIGHT: Final = 200
LEFT: Final = 44
LOGS_MAX: Final = 30
"""The report plots the offsets of at most this many partitions. Those come first in which a value
was seen at several offsets, or an offset with several values."""

Points = dict[str, list[tuple[int, int]]]
"""The points of one partition's plot, grouped by how they are coloured: normal, never polled, or
conflicting. A point is a record's position in the order of sending, and its offset."""


def draw(history: Iterable[Op]) -> list[Element]:
    """Draw a plot of offsets against the order of sending for each partition in the history, up to
    LOGS_MAX plots. Partitions with conflicting reads come first."""
    orders = VersionOrders(history)
    found = [(log, points(log, orders.acknowledged)) for log in orders.logs]
    found.sort(key=lambda each: (-len(each[1][CONFLICT]), -len(each[1][UNREAD]), each[0].key))
    return [_panel(*each) for each in found[:LOGS_MAX]]


def points(log: ObservedLog, acknowledged: set[int]) -> Points:
    """Return the points to plot for one partition: each record's position in the order of sending,
    and its offset. Values that clients read but nobody sent have no position, and are omitted."""
    sent = {
        value: position
        for position, value in enumerate(sorted(log.writer, key=log.writer.__getitem__))
    }
    values, offsets = Counter(offset for offset, _ in log.order), Counter(v for _, v in log.order)
    found: defaultdict[str, list[tuple[int, int]]] = defaultdict(list)
    for offset, value in log.order:
        if value in sent:
            conflict = values[offset] > 1 or offsets[value] > 1
            unread = value not in log.read and log.writer[value] in acknowledged
            kind = CONFLICT if conflict else UNREAD if unread else ONCE
            found[kind].append((sent[value], offset))
    return found


def _panel(log: ObservedLog, found: Points) -> Element:
    across = Scale(0, max(len(log.writer) - 1, 1), LEFT, WIDTH - 8)
    last = max((offset for offset, _ in log.order), default=1)
    up = Scale(0, max(last, 1), HEIGHT - 22, 22)
    marks = (
        dots(((across(position), up(offset)) for position, offset in found[kind]), COLOURS[kind])
        for kind in COLOURS
    )
    conflicts = f", {len(found[CONFLICT])} in conflict" if found[CONFLICT] else ""
    title = f"log {brief(log.key, 30)}: {len(log.writer):,} sent{conflicts}"
    return element(
        "svg",
        element("text", title, x=LEFT, y=12, style="font-weight: 600"),
        *_axes(across, up),
        *marks,
        width=WIDTH,
        height=HEIGHT,
    )


def _axes(across: Scale, up: Scale) -> Iterator[Element]:
    for offset in ticks(up.last, 4):
        yield line(LEFT, up(offset), WIDTH - 8, up(offset))
        yield element("text", f"{offset:g}", x=LEFT - 5, y=up(offset) + 4, text_anchor="end")
    for position in ticks(across.last, 5):
        yield element(
            "text", f"{position:g}", x=across(position), y=HEIGHT - 6, text_anchor="middle"
        )
