"""Finds the operations of a history that the description of an anomaly mentions, so that a report
can link to them.

A description of transactions has their times and processes as fields. Other descriptions are
sentences, which have them as text: `process 3's send at 0.921302 s`.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from jepsen.histories.operation import INVOKE, NEMESIS, RUN, Op

MOMENTS_MAX: Final = 6
"""The report turns at most this many of the times in one anomaly's description into links to its
timeline of operations."""
_MENTION: Final = re.compile(r"\bprocess ([^\s,')]+)| at (-?\d+\.\d{6}) s\b")


class HistoryMoment(NamedTuple):
    """A point in a history that an anomaly's description mentions: a time in seconds, as text with
    six decimals, and the client process if one is named."""

    time: str
    process: str | None = None


class HistoryLine(NamedTuple):
    """An operation, with its line's position in the history, counted from 0."""

    position: int
    op: Op


def seconds(nanoseconds: int) -> str:
    """Format a time as seconds with six decimals, exactly as the checkers' sentences do."""
    return f"{nanoseconds / 1e9:.6f}"


def of(example: Any) -> list[HistoryMoment]:
    """Extract the times and processes that an example of an anomaly mentions."""
    found = []
    if isinstance(example, Mapping):
        for txn in example.get("transactions", {}).values():
            found.append(HistoryMoment(seconds(txn["began"]), str(txn["process"])))
    elif isinstance(example, str):
        process = None
        for name, time in _MENTION.findall(example):
            if time:
                found.append(HistoryMoment(time, process))
            process = name or None
    return list(dict.fromkeys(found))[:MOMENTS_MAX]


def located(
    history: Iterable[Op], moments: Iterable[HistoryMoment]
) -> dict[HistoryMoment, HistoryLine]:
    """Find the operation of the history for each of the `moments`, which are times (and perhaps
    processes) that descriptions of anomalies mention.

    Among several operations with the same time, the invocation by the named process is preferred.
    """
    wanted: dict[str, list[HistoryMoment]] = {}
    for moment in moments:
        wanted.setdefault(moment.time, []).append(moment)
    # Formatted times are rounded, and `op.time // 1000` is truncated, so it may be 1 µs lower.
    near = {round(float(time) * 1e6) - earlier for time in wanted for earlier in (0, 1)}
    best: dict[HistoryMoment, tuple[tuple[bool, bool], HistoryLine]] = {}
    for position, op in enumerate(history if wanted else ()):
        if op.time // 1000 in near and (op.process, op.f) != (NEMESIS, RUN):
            for moment in wanted.get(seconds(op.time), ()):
                fit = str(op.process) == (moment.process or NEMESIS), op.type == INVOKE
                if moment not in best or fit > best[moment][0]:
                    best[moment] = fit, HistoryLine(position, op)
    return {moment: line for moment, (_, line) in best.items()}
