"""Parses the metrics pages that `exposition` writes, in both formats, and skips other lines.

Labels and values stay text until they are requested. A service that runs several brokers merges
their pages at every scrape, on its event loop, and prometheus_client's parser takes many times as
long.
"""

import re
from collections.abc import Container, Iterator, Mapping
from typing import NamedTuple

_HEAD = re.compile(r"^(# HELP (\w+) .*\n# TYPE .*\n)", re.MULTILINE)
_LINE = re.compile(r"^(\w+)(?:\{(.*)\})? (-?(?:\d+(?:\.\d+)?(?:e[-+]\d+)?|inf|nan))$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
_ESCAPED = re.compile(r"\\(.)")


class MetricSample(NamedTuple):
    """One parsed sample from the response to a Prometheus scrape: the metric's name, its labels and
    its value."""

    metric: str
    labels: Mapping[str, str]
    value: float


class Family(NamedTuple):
    """One metric family from the response to a Prometheus scrape, whose samples are still undecoded
    text."""

    name: str
    head: str
    """The HELP and TYPE lines."""
    lines: list[tuple[str, str, str]]
    """Each sample is kept as three strings: its name, the labels between its braces, and its
    value."""

    def samples(self) -> Iterator[MetricSample]:
        """Yield the family's samples, with their labels and values decoded."""
        for name, labels, value in self.lines:
            pairs = {key: _ESCAPED.sub(_unescaped, text) for key, text in _LABEL.findall(labels)}
            yield MetricSample(name, pairs, float(value))


def families(page: bytes, wanted: Container[str] | None = None) -> Iterator[Family]:
    """Yield the metric families of a scraped page in order, or only those named in `wanted`."""
    _, *parts = _HEAD.split(page.decode(errors="replace"))
    for head, name, body in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        if wanted is None or name in wanted:
            yield Family(name, head, _LINE.findall(body))


def _unescaped(found: re.Match[str]) -> str:
    return "\n" if found[1] == "n" else found[1]
