"""The topology of a streams application: the topics that its subtopologies read, write and keep
their state in."""

from collections.abc import Iterator
from typing import NamedTuple

from raftlog.only_reads import only_reads

TEXT_BYTES, NUMBER_BYTES = 100, 8
"""For estimates of memory, a string costs TEXT_BYTES beyond its characters, and a number in a list
NUMBER_BYTES."""


class InternalTopic(NamedTuple):
    """A repartition or changelog topic, which the broker creates for the application."""

    name: str
    partitions: int = 0
    """With 0, the broker derives the partition count from the topology."""
    replication_factor: int = 0
    """With 0, the topic gets the broker's default replication factor."""
    configs: tuple[tuple[str, str], ...] = ()


class Copartitioned(NamedTuple):
    """Input topics of a subtopology that must have equal partition counts.

    Each field has indexes into the `Subtopology` field of the same name.
    """

    source_topics: tuple[int, ...] = ()
    source_patterns: tuple[int, ...] = ()
    repartition_sources: tuple[int, ...] = ()


class Subtopology(NamedTuple):
    """A connected part of an application. Its task n processes partition n of all its sources."""

    name: str
    source_topics: tuple[str, ...] = ()
    source_patterns: tuple[str, ...] = ()
    """Regular expressions for source topics. Kafka's record format has the field, but no release of
    Kafka accepts a topology that uses it."""
    changelogs: tuple[InternalTopic, ...] = ()
    """The topics that back up the state stores."""
    repartition_sinks: tuple[str, ...] = ()
    """The subtopology writes these internal topics for other subtopologies to read."""
    repartition_sources: tuple[InternalTopic, ...] = ()
    """The subtopology reads these internal topics, which other subtopologies write."""
    copartitioned: tuple[Copartitioned, ...] = ()

    @property
    def sources(self) -> Iterator[str]:
        """Yield the names of all topics that the subtopology reads, including repartition
        topics."""
        yield from self.source_topics
        yield from [topic.name for topic in self.repartition_sources]

    @property
    def internal_topics(self) -> Iterator[InternalTopic]:
        yield from self.repartition_sources
        yield from self.changelogs

    @property
    @only_reads
    def topics(self) -> Iterator[str]:
        """Yield the names of the subtopology's sources, changelogs and repartition sinks."""
        yield from self.sources
        yield from [topic.name for topic in self.changelogs]
        yield from self.repartition_sinks


class Topology(NamedTuple):
    """A whole streams application, as its members describe it when they join."""

    epoch: int = -1
    subtopologies: tuple[Subtopology, ...] = ()
    """Sorted by name, so that equal topologies compare equal."""

    @property
    @only_reads
    def topics(self) -> frozenset[str]:
        return frozenset([name for part in self.subtopologies for name in part.topics])

    @property
    @only_reads
    def size(self) -> int:
        """Estimate the topology's bytes in memory, which are more than in its record."""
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
