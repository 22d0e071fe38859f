"""Writes verdicts as JUnit XML, for CI servers.

Each run is a suite. Its first case fails if the run is invalid, and has an error if the verdict is
unknown or the run broke off. Each kind of fault is a case too, skipped if it never had an effect.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final
from xml.etree.ElementTree import Element, indent, tostring

from jepsen.checkers.verdict import Verdict
from jepsen.reports.anomalies import told
from metadata.input.text import printable

TABLES: Final = ("availability", "effects")
"""Keys of `Verdict.figures` with long tables, which a JUnit test case's output leaves out."""


@dataclass(slots=True)
class JunitResult:
    """The result of one run, or of one analyzed history file, which becomes a JUnit test suite."""

    system: str
    workload: str
    properties: Mapping[str, Any]
    seconds: float
    outcome: Verdict | str
    """The verdict, or the error message that says why there is none."""


def document(results: Iterable[JunitResult]) -> bytes:
    """Render the results as a JUnit XML document."""
    root = _element("testsuites", *map(_suite, results), name="quorate jepsen")
    _count(root)
    indent(root)
    content: bytes = tostring(root, "utf-8", xml_declaration=True)
    return content + b"\n"


def _element(tag: str, *children: Element, text: str = "", **attributes: object) -> Element:
    """Create an XML element without control characters, which XML forbids even when they are
    escaped."""
    made = Element(tag, {name: _legal(value) for name, value in attributes.items()})
    made.text = _legal(text)
    made.extend(children)
    return made


def _legal(value: object) -> str:
    lines = printable(value, "\n").split("\n")
    return "\n".join(line if line.isprintable() else ascii(line) for line in lines)


def _count(parent: Element) -> None:
    tags = {"tests": "testcase", "failures": "failure", "errors": "error", "skipped": "skipped"}
    for name, tag in tags.items():
        parent.set(name, str(len(list(parent.iter(tag)))))


def _suite(result: JunitResult) -> Element:
    name, time = f"{result.system} {result.workload}", f"{result.seconds:.3f}"
    properties = (
        _element("property", name=key, value=value)
        for key, value in result.properties.items()
        if value is not None
    )
    group = f"jepsen.{result.system}"
    case = _element(
        "testcase", *_outcome(result.outcome), classname=group, name=result.workload, time=time
    )
    figures = {} if isinstance(result.outcome, str) else result.outcome.figures
    faults = _faults(f"{group}.{result.workload}", figures)
    suite = _element(
        "testsuite", _element("properties", *properties), case, *faults, name=name, time=time
    )
    _count(suite)
    return suite


def _outcome(verdict: Verdict | str) -> Iterator[Element]:
    if isinstance(verdict, str):
        yield _element("error", type="failed", message=verdict, text=verdict)
        return
    if verdict.valid is None:
        reason = f"unknown: {'; '.join(verdict.doubts())}"
        yield _element("error", type="unknown", message=reason, text=reason)
    elif not verdict.valid:
        counts = ", ".join(f"{count} {name}" for name, count in verdict.counts().items())
        text = "\n".join(told(verdict.anomalies))
        yield _element("failure", type="invalid", message=counts or "invalid", text=text)
    lines = (
        f"{name}: {value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)}"
        for name, value in verdict.figures.items()
        if name not in TABLES
    )
    yield _element("system-out", text="\n".join(lines))


def _faults(group: str, figures: Mapping[str, Any]) -> Iterator[Element]:
    reasons: dict[str, str | None] = {
        fault: f"not injectable: {reason}"
        for fault, reason in figures.get("not injectable", {}).items()
    }
    for row in figures.get("effects", ()):
        if row["had_effect"]:
            reasons[row["fault"]] = None
        else:
            word = "not checked" if row["had_effect"] is None else "no effect"
            reasons.setdefault(row["fault"], f"{word}: {row['seen']}")
    for fault, reason in reasons.items():
        skipped = [] if reason is None else [_element("skipped", message=reason)]
        yield _element("testcase", *skipped, classname=group, name=f"fault {fault}", time=0)
