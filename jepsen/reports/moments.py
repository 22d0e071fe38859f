"""Finds the lines of a history that the examples of anomalies speak of.

An example of transactions has their times and processes as data. A sentence has them as text:
`process 3's send at 0.921302 s`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from jepsen.histories.operation import INVOKE, NEMESIS, RUN, Op

MOMENTS_MAX: Final = 6
"""Of one example."""
_MENTION: Final = re.compile(r"\bprocess ([^\s,')]+)| at (-?\d+\.\d{6}) s\b")


class HistoryMoment(NamedTuple):
    """A time as `seconds` gives it, and a process if one is named."""

    time: str
    process: str | None = None


class HistoryLine(NamedTuple):
    """An operation, and its place in the history."""

    position: int
    op: Op


def seconds(nanoseconds: int) -> str:
    """Format a time as checkers do."""
    return f"{nanoseconds / 1e9:.6f}"


def of(example: Any) -> list[HistoryMoment]:
    """The moments in an example."""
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
    """The line of each moment. Of several at one time, the named process's invocation is best."""
    wanted: dict[str, list[HistoryMoment]] = {}
    for moment in moments:
        wanted.setdefault(moment.time, []).append(moment)
    near = {round(float(time) * 1e6) - earlier for time in wanted for earlier in (0, 1)}
    best: dict[HistoryMoment, tuple[tuple[bool, bool], HistoryLine]] = {}
    for position, op in enumerate(history if wanted else ()):
        if op.time // 1000 in near and (op.process, op.f) != (NEMESIS, RUN):
            for moment in wanted.get(seconds(op.time), ()):
                fit = str(op.process) == (moment.process or NEMESIS), op.type == INVOKE
                if moment not in best or fit > best[moment][0]:
                    best[moment] = fit, HistoryLine(position, op)
    return {moment: line for moment, (_, line) in best.items()}
