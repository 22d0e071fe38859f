"""Assembles the HTML report of one run from its results and its history."""

import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import starmap
from typing import Any, Final
from urllib.parse import quote
from xml.etree.ElementTree import Element

from jepsen.histories.fault_words import DEFAULT_FAULTS, described
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import INVOKE, NEMESIS, OK, Op
from jepsen.reports import anomalies, losses, moments, offsets, suspects, timeline
from jepsen.reports.fault_windows import FaultWindow, windows
from jepsen.reports.markup import brief, element, page, table
from jepsen.reports.moments import HistoryLine, HistoryMoment
from jepsen.reports.outcomes import COLOURS, availability, badge, legend, summary
from jepsen.reports.performance import LINE, LOST, Performance
from jepsen.workloads import odd_values

_KEY: Final = re.compile(r"key (.*?): ")
"""Matches the start of an anomaly's explanation that is about one key, and captures the key."""
EFFECTS: Final = {True: "yes", False: "no effect", None: "not checked"}


@gc_disabled()
def report(results: Mapping[str, Any], history: Iterable[Op], files: Sequence[str] = ()) -> bytes:
    """Render a run's report. `results` is the content of `results.json`; `history` is read several
    times. The report links to the `files`, which lie beside it."""
    name = f"{results['system']} {results['workload']}"
    verdict = results["verdict"] if results["ended"] else {"anomalies": {}, "figures": {}}
    found, counts = verdict["anomalies"], verdict["figures"].get("anomalies", {})
    lines = moments.located(history, anomalies.mentioned(found))
    lost, faults = losses.located(history, verdict.get("losses", ())), windows(history)
    return page(
        name if "file" in results else f"{name}, seed {results['seed']}",
        element("h1", f"{name} ", badge(results)),
        *_head(results),
        *_files(files),
        *losses.section(lost, faults, results),
        *anomalies.section(found, counts, lines),
        *_suspects(results),
        *_availability(results),
        *_effects(verdict["figures"].get("effects", ())),
        *(_performance(history, faults, lost) if results.get("has_times", True) else ()),
        *(_offsets(history) if results["workload"] in ("queue", "subscribe") else ()),
        *_timeline(history, found, lines, losses.positions(lost)),
    )


def command(results: Mapping[str, Any]) -> str:
    """Return the `quorate jepsen run` command that repeats the run with these results."""
    if results.get("replay"):
        return suspects.replay_command(results)
    options = {
        "system": results["system"],
        "workload": results["workload"],
        **({"consistency-model": model} if (model := results.get("consistency_model")) else {}),
        "nodes": results["nodes"],
        **_nemesis(results),
        **({"links": results["links"]} if results["links"] else {}),
        **_length(results),
        "seed": results["seed"],
        **({"clients": results["clients"]} if results.get("clients_given", True) else {}),
        "rate": f"{results['rate']:g}",
    }
    if start_timeout_s := results.get("start_timeout_s"):
        options["start-timeout"] = f"{start_timeout_s:g}"
    if machines := results.get("ssh") or ():
        options = {name: value for name, value in options.items() if name not in ("nodes", "links")}
    given = [*options.items(), *(("mutant", name) for name in results.get("mutants", ()))]
    given += [("system-option", f"{k}={v}") for k, v in results.get("system_options", {}).items()]
    words = (word for name, value in given for word in (f"--{name}", str(value)))
    return shlex.join(["quorate", "jepsen", "run", *words, *machines])


def _nemesis(results: Mapping[str, Any]) -> dict[str, str]:
    """Select the faults as the run did. Naming them would force each one into the schedule."""
    if results.get("are_named", True):
        return {"nemesis": ",".join(results["faults"]) or "none"}
    return {} if tuple(results["faults"]) == DEFAULT_FAULTS else {"nemesis": "all"}


def _length(results: Mapping[str, Any]) -> dict[str, str]:
    each_s, pace = results["each_s"], results.get("pace", 1)
    limit_s = results["time_limit_s"]
    length = {} if limit_s is None else {"time-limit": f"{limit_s:g}"}
    if each_s is not None:
        length = {"each": f"{each_s:g}"}
    return length if pace == 1 else length | {"pace": f"{pace:g}"}


def _head(results: Mapping[str, Any]) -> Iterator[Element]:
    figures = results["verdict"]["figures"] if results["ended"] else {}
    selected = ", ".join(results["faults"]) or "none"
    run = [("seed", str(results["seed"])), ("faults selected", selected)]
    rows = [
        *([("file", results["file"])] if "file" in results else run),
        *([] if results.get("has_times", True) else [("times", "none: each line counts as 1 µs")]),
        *([("reason", results["reason"])] if results.get("reason") else []),
        *((name, figure(value)) for name, value in summary(figures).items()),
    ]
    yield element(
        "table",
        *(
            element("tr", element("th", name.replace("_", " ")), element("td", value))
            for name, value in rows
        ),
    )
    yield element("p", "Again: ", element("code", results.get("again") or command(results)))


def _files(names: Sequence[str]) -> Iterator[Element]:
    if names:
        links = (element("a", name, href=quote(os.fsencode(name))) for name in names)
        yield element("p", "Files: ", *links, class_="moments")


def _suspects(results: Mapping[str, Any]) -> Iterator[Element]:
    if found := suspects.of(results):
        yield element("h2", "Replay")
        yield element("pre", "\n".join(found.lines()))


def _availability(results: Mapping[str, Any]) -> Iterator[Element]:
    found = results["verdict"]["figures"].get("availability") if results["ended"] else None
    if found:
        yield element("h2", "Availability")
        titles = (
            "fault",
            "targets",
            "unavailable (s)",
            "recovery (s)",
        )
        rows = [
            ["-" if value is None else str(value) for value in availability(row).values()]
            for row in found
        ]
        yield table(titles, rows)


def _effects(rows: Sequence[Mapping[str, Any]]) -> Iterator[Element]:
    """Render the report's table that says whether each injected fault had an effect. Each of the
    `rows` has a fault's time, name and targets, and what was observed."""
    if rows:
        yield element("h2", "Effects of the faults")
        yield table(("time (s)", "fault", "targets", "effect", "seen"), map(_effect_cells, rows))


def _effect_cells(row: Mapping[str, Any]) -> list[Element | str]:
    word = EFFECTS[row["had_effect"]]
    marked = word if row["had_effect"] else element("span", word, class_="word unknown")
    seen = element("span", row["seen"])
    targets = element("span", described(row["fault"], row["targets"]))
    return [f"{row['at_s']:.3f}", row["fault"], targets, marked, seen]


def figure(value: Any) -> str:
    """Format one of a verdict's statistics for people."""
    if isinstance(value, dict):
        return ", ".join(f"{name} {figure(each)}" for name, each in value.items()) or "none"
    if isinstance(value, list) and all(isinstance(each, str) for each in value):
        return brief(", ".join(value) or "none", 200)
    if isinstance(value, str):
        return brief(value, 1000)
    return f"{value:,}" if isinstance(value, int) else brief(value, 200)


def _performance(
    history: Iterable[Op], faults: Sequence[FaultWindow], lost: Sequence[losses.LostWrite]
) -> Iterator[Element]:
    times = [(each.invoke.time, each.end.op.time) for each in lost]
    performance = Performance(history, faults, times)
    yield element("h2", "Latency")
    of_lost = [("acknowledged, and lost", LOST)] if lost else []
    yield legend([*COLOURS.items(), *of_lost, ("median and 99 % of ok", LINE)])
    yield performance.latency()
    yield element("h2", "Rate")
    yield performance.rate()
    yield element("h2", "Operations")
    yield performance.summary()


def _offsets(history: Iterable[Op]) -> Iterator[Element]:
    try:
        panels = offsets.draw(history)
    except odd_values.ERRORS:  # The verdict says what is wrong with the history.
        return
    yield element("h2", "Offsets by the order of sending")
    yield legend(offsets.COLOURS.items())
    yield element("div", *panels, class_="panels")


def _timeline(
    history: Iterable[Op],
    found: anomalies.Anomalies,
    lines: Mapping[HistoryMoment, HistoryLine],
    linked: set[int],
) -> Iterator[Element]:
    yield element("h2", "Timeline")
    yield element("p", "Each line is one of the history, each column a client.")
    for key, excerpt, positions in lines_of_keys(history, found, lines):
        yield from _excerpt(excerpt, positions, f"key {key}, ")
    positions = linked | {line.position for line in lines.values()}
    numbered = starmap(HistoryLine, enumerate(history))
    for excerpt in filter(None, timeline.excerpts(numbered, positions, timeline.FIRST)):
        yield from _excerpt(excerpt, positions, "")


def lines_of_keys(
    history: Iterable[Op], found: anomalies.Anomalies, lines: Mapping[HistoryMoment, HistoryLine]
) -> Iterator[tuple[str, list[HistoryLine], set[int]]]:
    """Yield keys that are not linearizable, each with an excerpt of its own operations, and the
    positions of those that the anomaly names.

    A key's last acknowledged write before these is shown too, even if an outage lies between.
    """
    for sentence in found.get("nonlinearizable", ())[: anomalies.OPEN]:
        if match := _KEY.match(sentence):
            positions = {lines[each].position for each in moments.of(sentence) if each in lines}
            of_key = _of_key(history, match[1])
            around = [n for n, line in enumerate(of_key) if line.position in positions]
            before = enumerate(of_key[: min(around, default=0)])
            around += [n for n, (_, op) in before if op.type == OK and op.f != "read"][-1:]
            for excerpt in filter(None, timeline.excerpts(of_key, around, 0)):
                yield match[1], excerpt, positions


def _excerpt(lines: list[HistoryLine], at_fault: set[int], of: str) -> Iterator[Element]:
    first, last = (moments.seconds(line.op.time) for line in (lines[0], lines[-1]))
    yield element("h3", f"{of}{first} s to {last} s")
    yield element("div", timeline.draw(lines, at_fault, targets=not of), class_="scroll")


def _of_key(history: Iterable[Op], key: str) -> list[HistoryLine]:
    """Select the history's lines that belong to operations on one key, or to faults."""
    keys: dict[int | str, str] = {}
    found = []
    for position, op in enumerate(history):
        if op.type == INVOKE and op.process != NEMESIS:
            keys[op.process] = str(op.value[0])
        if keys.get(op.process, key) == key:
            found.append(HistoryLine(position, op))
    return found
