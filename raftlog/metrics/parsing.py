"""Reads the pages that `exposition` writes, in both formats. Other lines are skipped.

Labels and values stay text until they are asked for. A machine with workers merges their pages at
every scrape, on its event loop, and prometheus_client's parser takes many times as long.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping
from typing import NamedTuple

_HEAD = re.compile(r"^(# HELP (\w+) .*\n# TYPE .*\n)", re.MULTILINE)
_LINE = re.compile(r"^(\w+)(?:\{(.*)\})? (-?(?:\d+(?:\.\d+)?(?:e[-+]\d+)?|inf|nan))$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
_ESCAPED = re.compile(r"\\(.)")


class MetricSample(NamedTuple):
    """One value of a metric."""

    metric: str
    labels: Mapping[str, str]
    value: float


class Family(NamedTuple):
    """One metric of a page."""

    name: str
    head: str
    """The lines HELP and TYPE."""
    lines: list[tuple[str, str, str]]
    """Of each sample the name, what is between its braces, and the value."""

    def samples(self) -> Iterator[MetricSample]:
        """The lines, decoded."""
        for name, labels, value in self.lines:
            pairs = {key: _ESCAPED.sub(_unescaped, text) for key, text in _LABEL.findall(labels)}
            yield MetricSample(name, pairs, float(value))


def families(page: bytes, wanted: Container[str] | None = None) -> Iterator[Family]:
    """The metrics of a page, or those with these names, in its order."""
    _, *parts = _HEAD.split(page.decode(errors="replace"))
    for head, name, body in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        if wanted is None or name in wanted:
            yield Family(name, head, _LINE.findall(body))


def _unescaped(found: re.Match[str]) -> str:
    return "\n" if found[1] == "n" else found[1]
