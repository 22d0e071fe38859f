"""One page of metrics from those of several brokers, each sample labelled with its broker.

Prometheus wants all samples of a metric together, below its type. So the pages are taken apart, and
the samples of all brokers are put together by metric.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from raftlog.metrics.parsing import families

LABEL = "broker"


def merged(own: Iterable[str], pages: Mapping[int, bytes], *, openmetrics: bool) -> Iterator[bytes]:
    """The page in pieces: the lines `own`, and the brokers' metrics, by node id."""
    texts: dict[str, list[str]] = {}
    for node, page in pages.items():
        broker = f'{LABEL}="{node}"'
        for family in families(page):
            texts.setdefault(family.name, [family.head]).extend(
                f"{name}{{{broker}{labels and ','}{labels}}} {value}\n"
                for name, labels, value in family.lines
            )
        yield b""  # other tasks may run
    yield "".join([f"{line}\n" for line in own]).encode()
    for text in texts.values():
        yield "".join(text).encode()
    if openmetrics:
        yield b"# EOF\n"
