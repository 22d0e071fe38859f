"""The part of a report that shows the effect of each fault."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final
from xml.etree.ElementTree import Element

from jepsen.reports.markup import element, table

WORDS: Final = {True: "yes", False: "no effect", None: "not checked"}


def section(rows: Sequence[Mapping[str, Any]]) -> Iterator[Element]:
    """`rows` are those of `jepsen.faults.evidence`."""
    if rows:
        yield element("h2", "Effects of the faults")
        yield table(("time (s)", "fault", "targets", "effect", "seen"), map(_cells, rows))


def _cells(row: Mapping[str, Any]) -> list[Element | str]:
    word = WORDS[row["had_effect"]]
    marked = word if row["had_effect"] else element("span", word, class_="word unknown")
    seen = element("span", row["seen"])
    return [f"{row['at_s']:.3f}", row["fault"], str(row["targets"]), marked, seen]
