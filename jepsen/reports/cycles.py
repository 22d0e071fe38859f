"""Draws the transactions of an anomaly from top to bottom, with the edges of their cycle."""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final
from xml.etree.ElementTree import Element

from jepsen.checkers.transactions.dependencies import PROCESS, REALTIME, RW, WR, WW
from jepsen.checkers.transactions.differences import TransactionText, parts
from jepsen.reports.markup import brief, element, elided

COLOURS: Final = {
    WW: "#cf222e",
    WR: "#0969da",
    RW: "#8250df",
    PROCESS: "#57606a",
    REALTIME: "#57606a",
}
WIDTH: Final = 420
SIDE: Final = 70
"""In the drawing of a dependency cycle, transactions are boxes below each other. This many pixels
on their left stay free for the arrow from the last one back to the first."""
ROW: Final = 15
GAP: Final = 40
LETTERS: Final = 48
"""In the drawing of a dependency cycle, a line of text in a transaction's box has at most this many
characters."""
BOXES_MAX: Final = 30


def draw(example: Mapping[str, Any]) -> Element:
    """Draw the transactions of one anomaly as boxes, with arrows for their dependencies and with
    reads that disagree in red. `example` comes from `jepsen.checkers.transactions.explanations`."""
    txns = dict(islice(example["transactions"].items(), BOXES_MAX))
    gap = GAP if "edges" in example else GAP // 5
    tops: dict[str, tuple[int, int]] = {}
    """The y coordinates of the top and the bottom of each transaction's box."""
    marks, y = [], 2
    for name, lines in parts(txns, example.get("keys", ())).items():
        height = ROW * (len(lines) + 1) + 6
        tops[name] = y, y + height
        marks.append(_box(name, txns[name], lines, y, height))
        y += height + gap
    for edge in example.get("edges", ()):
        if edge["before"] in tops and edge["after"] in tops:
            marks += _edge(edge, *tops[edge["before"]], *tops[edge["after"]])
    return element("svg", *marks, width=WIDTH, height=y - gap + 2)


def _box(
    name: str, txn: Mapping[str, Any], lines: list[TransactionText], y: int, height: int
) -> Element:
    title = f"{name}, process {txn['process']}, {txn['type']}"
    frame = {"width": WIDTH - SIDE - 2, "height": height, "rx": 5}
    return element(
        "g",
        element("rect", x=SIDE, y=y, fill="#f6f8fa", stroke="#8c959f", **frame),
        element("text", brief(title, LETTERS), x=SIDE + 8, y=y + 14),
        *(
            element("text", *_fitted(part), x=SIDE + 8, y=y + 14 + ROW * number, class_="mono")
            for number, part in enumerate(lines, 1)
        ),
    )


def _fitted(part: TransactionText) -> list[Element | str]:
    """Shorten one line of a transaction's text to the width of its box in the drawing, and keep the
    highlighted part of the line visible."""
    if not part.marked:
        return [elided(part.before, LETTERS)]
    marked = elided(part.marked, LETTERS // 2)
    before = elided(part.before, LETTERS - len(marked) - min(len(part.after), 2))
    after = brief(part.after, LETTERS - len(marked) - len(before)) if part.after else ""
    return [before, element("tspan", marked, class_="differs"), after]


def _edge(
    edge: Mapping[str, str], top: int, bottom: int, next_top: int, next_bottom: int
) -> Iterator[Element]:
    """Draw the arrow for a dependency between two transactions, labelled with its kind, such as
    `ww`. The other arguments are the y coordinates of the two transactions' boxes."""
    if next_top > top:
        x, y, end = SIDE + 100, bottom + 24, next_top
        path = f"M{x} {bottom}V{end - 6}"
        head = f"M{x} {end}l-5 -9h10z"
    else:
        x, y, end = 2, (top + next_bottom) // 2, next_top + 14
        path = f"M{SIDE} {bottom - 12}H40Q30 {bottom - 12} 30 {bottom - 22}V{end + 10}"
        path += f"Q30 {end} 40 {end}H{SIDE - 6}"
        head = f"M{SIDE} {end}l-9 -5v10z"
    colour = COLOURS[edge["kind"]]
    yield element("path", d=path, stroke=colour, stroke_width=2, fill="none")
    yield element(
        "g",
        element("title", edge["reason"]),
        element("path", d=head, fill=colour),
        element("text", edge["kind"], x=x + 8, y=y, class_="edge", style=f"fill: {colour}"),
    )
