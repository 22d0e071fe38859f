"""Names and colours for the outcomes of runs and operations."""

from collections.abc import Iterable, Mapping
from typing import Any, Final
from xml.etree.ElementTree import Element

from jepsen.histories.fault_words import of_row
from jepsen.histories.operation import FAIL, INFO, OK
from jepsen.reports.markup import element

WORDS: Final = {True: "valid", False: "INVALID", None: "unknown"}
"""The word that reports show for each value of `Verdict.valid`."""
COLOURS: Final = {OK: "#4493f8", FAIL: "#e5399b", INFO: "#f59e0b"}
"""Operations have the colours of Jepsen's plots: ok is blue, fail is pink, and info is orange."""
SHOWN_ELSEWHERE: Final = ("availability", "effects", "no effect", "untested")
LISTED_MAX: Final = 10


def word(results: Mapping[str, Any]) -> str:
    """Describe the outcome of a run. Runs with deliberate bugs are marked."""
    if results["ended"]:
        said = WORDS[results["verdict"]["valid"]]
    elif results.get("reason"):
        said = "interrupted" if results["began"] else "did not start"
    else:
        said = "unfinished"
    return f"{said}, broken on purpose" if results.get("mutants") else said


def badge(results: Mapping[str, Any]) -> Element:
    """Render the outcome of a run as a coloured label. Unfinished runs and those with mutants are
    grey."""
    said = word(results)
    counts = results["ended"] and not results.get("mutants")
    return element("span", said, class_=f"word {said if counts else 'unended'}")


def summary(figures: Mapping[str, Any]) -> dict[str, Any]:
    """Return the statistics that stand beside a verdict, in the terminal and in the report."""
    shown = {name: value for name, value in figures.items() if name not in SHOWN_ELSEWHERE}
    if len(unread := shown.get("never-read", ())) > LISTED_MAX:
        shown["never-read"] = f"{len(unread):,} elements; results.json lists them"
    elif unread:  # A bare number would look like a count.
        shown["never-read"] = ", ".join(f"element {each}" for each in unread)
    return shown


def availability(row: Mapping[str, Any]) -> dict[str, Any]:
    """Format a row of the table that says how long each fault kept writes from succeeding. The
    fault's targets are put into words, and an outage without an end becomes "until the heal"."""
    longest = row["without_writes_s"]
    return {
        **row,
        "whom": of_row(row["fault"], row["whom"]),
        "without_writes_s": "until the heal" if longest is None else longest,
    }


def legend(colours: Iterable[tuple[str, str]]) -> Element:
    """Render a chart's legend from pairs of name and colour."""
    keys = (
        element("span", element("i", style=f"background: {colour}"), name, class_="key")
        for name, colour in colours
    )
    return element("p", *keys)
