"""The topology of a streams application: what its parts read, write and store."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from raftlog.only_reads import only_reads

TEXT_BYTES, NUMBER_BYTES = 100, 8
"""Memory of a text, with the structures around it, and of a number in a list."""


class InternalTopic(NamedTuple):
    """A topic that the broker creates for the application."""

    name: str
    partitions: int = 0
    """0: as many as the application needs."""
    replication_factor: int = 0
    """0: the broker's default."""
    configs: tuple[tuple[str, str], ...] = ()


class Copartitioned(NamedTuple):
    """Topics that need the same number of partitions, as positions in the lists of their
    subtopology."""

    source_topics: tuple[int, ...] = ()
    source_patterns: tuple[int, ...] = ()
    repartition_sources: tuple[int, ...] = ()


class Subtopology(NamedTuple):
    """A part of the application. Partition n of all its sources is processed by its task n."""

    name: str
    source_topics: tuple[str, ...] = ()
    source_patterns: tuple[str, ...] = ()
    """Regular expressions. They are only in records: no release of Kafka accepts them."""
    changelogs: tuple[InternalTopic, ...] = ()
    """Topics with the content of its stores."""
    repartition_sinks: tuple[str, ...] = ()
    """Internal topics that it writes for other subtopologies."""
    repartition_sources: tuple[InternalTopic, ...] = ()
    """Those that it reads."""
    copartitioned: tuple[Copartitioned, ...] = ()

    @property
    def sources(self) -> Iterator[str]:
        """Names of all topics that it reads."""
        yield from self.source_topics
        yield from [topic.name for topic in self.repartition_sources]

    @property
    def internal_topics(self) -> Iterator[InternalTopic]:
        yield from self.repartition_sources
        yield from self.changelogs

    @property
    @only_reads
    def topics(self) -> Iterator[str]:
        """Names of all topics that it uses."""
        yield from self.sources
        yield from [topic.name for topic in self.changelogs]
        yield from self.repartition_sinks


class Topology(NamedTuple):
    """All of an application."""

    epoch: int = -1
    subtopologies: tuple[Subtopology, ...] = ()
    """Sorted by name."""

    @property
    @only_reads
    def topics(self) -> frozenset[str]:
        return frozenset([name for part in self.subtopologies for name in part.topics])

    @property
    @only_reads
    def size(self) -> int:
        """Approximate memory, which is more than its record has."""
        size = 0
        for part in self.subtopologies:
            internal = list(part.internal_topics)
            texts = [part.name, *part.source_topics, *part.source_patterns, *part.repartition_sinks]
            texts += [topic.name for topic in internal]
            texts += [text for topic in internal for pair in topic.configs for text in pair]
            numbers = sum([len(numbers) for group in part.copartitioned for numbers in group])
            size += TEXT_BYTES * (len(texts) + len(part.copartitioned)) + sum(map(len, texts))
            size += NUMBER_BYTES * numbers
        return size

    @property
    def sources(self) -> frozenset[str]:
        return frozenset([name for part in self.subtopologies for name in part.sources])
