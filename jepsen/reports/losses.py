"""Explains lost writes: when each was acknowledged, during which fault, and who missed it."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple
from xml.etree.ElementTree import Element

from jepsen.histories.fault_words import described
from jepsen.histories.operation import Op, spans
from jepsen.reports.fault_windows import FaultWindow
from jepsen.reports.markup import brief, element, table
from jepsen.reports.moments import HistoryLine, seconds

SHOWN: Final = 10
TITLES: Final = (
    "acknowledged write",
    "acknowledged at",
    "client's node",
    "fault at that time",
    "read that lacks it",
)


class LostWrite(NamedTuple):
    """A lost write in the history: its invocation, its acknowledgement, and a read that lacks
    it."""

    invoke: Op
    end: HistoryLine
    read: HistoryLine | None


def located(history: Iterable[Op], losses: Sequence[Sequence[Any]]) -> list[LostWrite]:
    """Find the history's operations for the lost writes that a checker has reported. Each of the
    `losses` identifies an acknowledged write, and possibly a read that lacks it. Return them in the
    order of their acknowledgements."""
    pairs = [(tuple(write), read and tuple(read)) for write, read in losses]
    wanted = {mention for pair in pairs for mention in pair}
    found: dict[Any, tuple[HistoryLine, HistoryLine]] = {}
    for _, begun, ended, invoke, end in spans(history if pairs else ()):
        if end is not None:
            for op in (invoke, end):
                if (mention := (op.process, op.f, op.time)) in wanted:
                    found[mention] = HistoryLine(begun, invoke), HistoryLine(int(ended), end)
    lost = {
        found[write][1].position: LostWrite(
            found[write][0].op, found[write][1], found[read][0] if read in found else None
        )
        for write, read in reversed(pairs)
        if write in found
    }
    return [lost[position] for position in sorted(lost)]


def positions(lost: Sequence[LostWrite]) -> set[int]:
    """Return the line numbers, counted from 0, of the history's operations that the report's table
    of lost writes links to: each acknowledgement, and a read that lacks the write."""
    return {line.position for each in lost[:SHOWN] for line in (each.end, each.read) if line}


def section(
    lost: Sequence[LostWrite], windows: Sequence[FaultWindow], results: Mapping[str, Any]
) -> Iterator[Element]:
    """Render the report's section with a table of the first lost writes, if there are any."""
    if not lost:
        return
    first, last = (seconds(each.end.op.time) for each in (lost[0], lost[-1]))
    times = f"at {first} s" if len(lost) == 1 else f"between {first} s and {last} s"
    more = f" The table has {SHOWN} of the earliest." if len(lost) > SHOWN else ""
    yield element("h2", "Lost writes")
    yield element("p", f"Acknowledged {times}, and marked in the plots.{more}")
    nodes = dict(enumerate(results.get("client_nodes", ())))
    yield table(TITLES, (_cells(each, windows, nodes) for each in lost[:SHOWN]))


def _cells(
    lost: LostWrite, windows: Sequence[FaultWindow], nodes: Mapping[Any, int]
) -> list[Element | str]:
    end, read = lost.end.op, lost.read
    value = lost.invoke.value if end.value is None else end.value
    return [
        _link(f"process {end.process}'s {end.f} {brief(value, 60)}", lost.end),
        f"{seconds(end.time)} s",
        f"node {nodes[end.process]}" if end.process in nodes else "not recorded",
        element("span", _faults(lost, windows)),
        "-"
        if read is None
        else _link(f"process {read.op.process}'s {read.op.f} at {seconds(read.op.time)} s", read),
    ]


def _link(text: str, line: HistoryLine) -> Element:
    return element("a", text, href=f"#line-{line.position}")


def _faults(lost: LostWrite, windows: Sequence[FaultWindow]) -> str:
    """Describe the faults in force during a lost write, or else the next fault after it.

    The next one matters because a kill or a power loss destroys writes that were acknowledged
    before it.
    """
    begun, ended = lost.invoke.time, lost.end.op.time
    if active := [each for each in windows if each.begun <= ended and begun <= each.ended]:
        return "; ".join(described(each.fault, each.whom) for each in active)
    if (later := next((each for each in windows if each.begun > ended), None)) is None:
        return "none"
    return f"none; {(later.begun - ended) / 1e9:.3f} s later {described(later.fault, later.whom)}"
