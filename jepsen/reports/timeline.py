"""Draws the lines of a history from top to bottom, with a column for each client."""

import json
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Final
from xml.etree.ElementTree import Element

from jepsen.histories.operation import INVOKE, NEMESIS, OK, Op
from jepsen.reports.charts import LETTER, line
from jepsen.reports.markup import brief, element, elided
from jepsen.reports.moments import HistoryLine, seconds
from jepsen.reports.outcomes import COLOURS

FIRST: Final = 400
"""A report's timeline of operations always shows this many lines from the beginning of the
history."""
AROUND: Final = 20
"""A report's timeline of operations shows this many lines of the history before and after each
operation that an anomaly mentions."""
ROW: Final = 15
COLUMN: Final = 200
TIMES: Final = 76
"""The width of the timeline drawing's column of timestamps, in pixels."""
WHOLE: Final = 600
"""The maximum length of a value in a tooltip."""
RED: Final = "#cf222e"
UNSEEN: Final = "#8c959f"
"""The timeline shows only parts of a history. An operation that does not complete within the part
shown is drawn in this colour."""


def excerpts(
    history: Iterable[HistoryLine], around: Iterable[int], first: int
) -> Iterator[list[HistoryLine]]:
    """Yield excerpts of a history: its `first` lines, and the lines near each position in
    `around`."""
    lines, position = iter(history), 0
    for start, end in _joined([(0, first), *((at - AROUND, at + AROUND) for at in around)]):
        yield list(islice(lines, start - position, end - position))
        position = end


def _joined(spans: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Sort the ranges, and join those that overlap."""
    joined: list[tuple[int, int]] = []
    for start, end in sorted(spans):
        if joined and start <= joined[-1][1]:
            start, before = joined.pop()
            end = max(end, before)
        joined.append((max(start, 0), end))
    return joined


def draw(
    excerpt: Sequence[HistoryLine], at_fault: Collection[int], *, targets: bool = True
) -> Element:
    """Draw consecutive lines of a history as an SVG timeline, with a box for each operation. The
    box of one that began before these lines, or completes after them, extends to the drawing's
    edge.

    Operations at the line numbers `at_fault`, which take part in an anomaly, have a red frame. With
    `targets`, these lines get anchors that links can lead to.
    """
    lines = [op for _, op in excerpt]
    wrong = {row: position for row, (position, _) in enumerate(excerpt) if position in at_fault}
    columns = _columns(lines)
    width = TIMES + COLUMN * (max(columns.values(), default=0) + 1)
    open_: dict[int | str, tuple[int, Op]] = {}
    marks = [
        element(
            "rect", id=f"line-{position}", class_="moment", y=ROW * row, width=width, height=ROW
        )
        for row, position in (wrong.items() if targets else ())
    ]
    for row, op in enumerate(lines):
        marks.append(element("text", seconds(op.time), x=4, y=ROW * row + 11))
        if op.process == NEMESIS:
            marks += _fault(row, op, width)
        elif op.type == INVOKE:
            open_[op.process] = row, op
        else:
            begin, invoke = open_.pop(op.process, (0, None))
            is_wrong = row in wrong or (invoke is not None and begin in wrong)
            marks.append(_box(columns[op.process], range(begin, row + 1), invoke, op, is_wrong))
    for begin, invoke in open_.values():
        rows = range(begin, len(lines))
        marks.append(_box(columns[invoke.process], rows, invoke, None, begin in wrong))
    return element("svg", *marks, width=width, height=ROW * len(lines) + 4)


def _columns(lines: Sequence[Op]) -> dict[int | str, int]:
    """Assign a column to each process. A process that has finished leaves its column to a new
    one."""
    rows: dict[int | str, tuple[int, int]] = {}
    for row, op in enumerate(lines):
        if op.process != NEMESIS:
            begin, _ = rows.get(op.process, (row if op.type == INVOKE else 0, row))
            rows[op.process] = begin, len(lines) if op.type == INVOKE else row
    columns: dict[int | str, int] = {}
    taken: list[int] = []
    """For each column of the drawing, the last row that its current process occupies. After that
    row, the column is free for another process."""
    for process, (begin, end) in sorted(rows.items(), key=lambda each: each[1][0]):
        position = next(
            (position for position, until in enumerate(taken) if until < begin), len(taken)
        )
        taken[position : position + 1] = [end]
        columns[process] = position
    return columns


def _fault(row: int, op: Op, width: int) -> Iterator[Element]:
    said = f"{op.f} {'begins' if op.value is None else brief(op.value, 100)}"
    yield line(TIMES, ROW * row + 7.5, width, ROW * row + 7.5, RED)
    back = {"width": len(said) * LETTER + 16, "height": ROW - 1, "rx": 3, "fill": RED}
    yield element("rect", x=TIMES, y=ROW * row + 1, **back)
    yield element("text", said, x=TIMES + 8, y=ROW * row + 12, style="fill: #fff")


def _box(column: int, rows: range, invoke: Op | None, end: Op | None, wrong: bool) -> Element:
    known = end or invoke
    assert known is not None
    colour = COLOURS[end.type] if end else UNSEEN
    value = known.value if known.type == OK or not invoke else invoke.value
    said = f"{known.process} {_said(known.f, value)}"
    took = f"{(end.time - invoke.time) / 1e6:.3f} ms" if end and invoke else "partly shown"
    error = "" if known.error is None else f"\n{brief(known.error, WHOLE)}"
    x, y = TIMES + COLUMN * column, ROW * rows.start + 1
    frame = {"stroke": RED if wrong else colour, "stroke_width": 3 if wrong else 1, "rx": 3}
    size = {"width": COLUMN - 6, "height": ROW * len(rows) - 2}
    return element(
        "g",
        element("title", f"process {said}\n{end.type if end else 'not completed'}, {took}{error}"),
        element("rect", x=x, y=y, fill=colour, fill_opacity="0.25", **size, **frame),
        element("text", elided(said, 28), x=x + 5, y=y + 11, class_="mono"),
    )


def _said(f: str, value: Any) -> str:
    """Format an operation, such as `read 5`. A transaction shows only its parts, without its
    name."""
    if isinstance(value, list) and value and all(isinstance(part, list) for part in value):
        return elided("; ".join(" ".join(map(_text, part)) for part in value), WHOLE)
    return f if value is None else f"{f} {_text(value)}"


def _text(value: Any) -> str:
    if isinstance(value, list) and len(value) > WHOLE:
        value = value[:WHOLE] + value[-WHOLE:]
    return elided(value if isinstance(value, str) else json.dumps(value, ensure_ascii=False), WHOLE)
