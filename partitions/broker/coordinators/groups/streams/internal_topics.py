"""Decides how many partitions a streams application's internal topics need, and how many tasks it
has.

- A repartition topic has as many partitions as the largest source of the subtopologies that write
  to it, unless the application gives a number, or it is copartitioned with other topics.
- A changelog topic has one partition for each task.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from partitions.broker.coordinators.groups.streams.requests import StatusCode, StreamsStatus
from partitions.broker.coordinators.groups.streams.topology import (
    InternalTopic,
    Subtopology,
    Topology,
)
from partitions.protocol.errors import ErrorCode, KafkaError

PARTITIONS_MAX: Final = 20_000
"""One streams group may read at most this many partitions. That bounds its tasks, which are
assigned on the event loop and stored in one record per member."""
SHOWN: Final = 5
"""A status message names at most this many topics."""


class InternalTopicsPlan(NamedTuple):
    """The result of checking a topology against the existing topics; valid until either changes."""

    tasks: Mapping[str, int] = {}
    """The number of tasks of each subtopology."""
    missing: tuple[InternalTopic, ...] = ()
    """Topics to create before tasks can be assigned."""
    problem: StreamsStatus | None = None
    """Why no tasks can be assigned; None if they can."""


class _Unusable(Exception):
    """No tasks can be assigned until an operator creates or repartitions topics."""

    def __init__(self, code: StatusCode, detail: str) -> None:
        super().__init__(detail)
        self.status = StreamsStatus(code, detail)


def plan(topology: Topology, sizes: Mapping[str, int]) -> InternalTopicsPlan:
    """Work out the topology's tasks and missing internal topics, given each existing topic's
    partition count in `sizes`.

    Raise KafkaError if the topology is invalid whatever topics exist.
    """
    try:
        return _plan(topology, sizes)
    except _Unusable as found:
        return InternalTopicsPlan(problem=found.status)


def check(topology: Topology) -> None:
    """Validate a topology independently of the cluster's topics, and raise STREAMS_INVALID_TOPOLOGY
    if it is invalid."""
    names = [part.name for part in topology.subtopologies]
    if len(names) > len(set(names)):
        raise invalid("two subtopologies have the same id")
    for part in topology.subtopologies:
        if not any(part.sources):
            raise invalid(f"subtopology {part.name} has no source topics")
        for changelog in part.changelogs:
            if changelog.partitions:
                raise invalid(f"changelog {changelog.name} must not have a number of partitions")
        for group in part.copartitioned:
            lists = (
                (group.source_topics, part.source_topics),
                (group.repartition_sources, part.repartition_sources),
            )
            if any(not 0 <= n < len(known) for numbers, known in lists for n in numbers):
                raise invalid(f"subtopology {part.name} copartitions a topic that it does not list")
    external = {name for part in topology.subtopologies for name in part.source_topics}
    plan(topology, dict.fromkeys(external, 1))


def invalid(text: str) -> KafkaError:
    return KafkaError(ErrorCode.STREAMS_INVALID_TOPOLOGY, f"topology: {text}")


def _plan(topology: Topology, existing: Mapping[str, int]) -> InternalTopicsPlan:
    parts = topology.subtopologies
    absent = {name for part in parts for name in part.source_topics if name not in existing}
    if absent:
        raise _Unusable(StatusCode.MISSING_SOURCE_TOPICS, f"missing source topics: {_some(absent)}")
    decided = _repartition_topics(parts, existing)
    _copartition(parts, existing, decided)
    sizes = {**decided, **existing}
    tasks = {part.name: max([sizes[name] for name in part.sources]) for part in parts}
    partitions = sum([sizes[name] for part in parts for name in part.sources])
    if partitions > PARTITIONS_MAX:
        text = f"the sources have {partitions} partitions: at most {PARTITIONS_MAX} are possible"
        raise _Unusable(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, text)
    missing = {}
    for part in parts:
        for topic in part.repartition_sources:
            missing[topic.name] = topic._replace(partitions=topic.partitions or decided[topic.name])
        for topic in part.changelogs:
            missing[topic.name] = topic._replace(partitions=tasks[part.name])
    for name in missing.keys() & existing.keys():
        needed = missing.pop(name).partitions
        if existing[name] != needed:
            text = f"internal topic {name} has {existing[name]} partitions, and needs {needed}"
            raise _Unusable(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, text)
    if not missing:
        return InternalTopicsPlan(tasks)
    text = f"missing internal topics: {_some(missing)}"
    return InternalTopicsPlan(
        missing=tuple([missing[name] for name in sorted(missing)]),
        problem=StreamsStatus(StatusCode.MISSING_INTERNAL_TOPICS, text),
    )


def _some(names: Iterable[str]) -> str:
    found = sorted(names)
    more = f" and {len(found) - SHOWN} more" if len(found) > SHOWN else ""
    return ", ".join(found[:SHOWN]) + more


def _repartition_topics(
    parts: Iterable[Subtopology], existing: Mapping[str, int]
) -> dict[str, int]:
    """Return the partition count of each repartition topic, before copartitioning is enforced."""
    decided = {
        topic.name: topic.partitions
        for part in parts
        for topic in part.repartition_sources
        if topic.partitions
    }
    _follow(parts, existing, decided)
    for part in parts:
        for name in (*part.repartition_sinks, *part.sources):
            if name not in decided and name not in part.source_topics:
                raise invalid(f"no subtopology with a known number of partitions writes to {name}")
    return decided


def _follow(
    parts: Iterable[Subtopology], existing: Mapping[str, int], decided: dict[str, int]
) -> None:
    """Propagate partition counts from source topics to the repartition topics downstream, into
    `decided`.

    A subtopology is visited when the counts of all its sources are known. If subtopologies form a
    cycle, one known source is enough.
    """
    readers: dict[str, list[Subtopology]] = defaultdict(list)
    unknown = {}
    for part in parts:
        waits_for = {each.name for each in part.repartition_sources if each.name not in decided}
        unknown[part.name] = len(waits_for)
        for name in waits_for:
            readers[name].append(part)
    ready = deque([part for part in parts if not unknown[part.name]])
    started = deque([part for part in parts if unknown[part.name]])
    looked_at = set()
    while ready or started:
        part = ready.popleft() if ready else started.popleft()
        if part.name in looked_at:
            continue
        most = max([decided.get(name) or existing.get(name, 0) for name in part.sources])
        if not most:
            continue
        looked_at.add(part.name)
        for name in part.repartition_sinks:
            if name in decided:
                continue
            decided[name] = most
            for reader in readers[name]:
                unknown[reader.name] -= 1
                (started if unknown[reader.name] else ready).append(reader)


def _copartition(
    parts: Iterable[Subtopology], existing: Mapping[str, int], decided: dict[str, int]
) -> None:
    """Give copartitioned repartition topics the same number of partitions."""
    for part in parts:
        for group in part.copartitioned:
            internal = [part.repartition_sources[n] for n in group.repartition_sources]
            names = {part.source_topics[n] for n in group.source_topics}
            names.update([topic.name for topic in internal if topic.partitions])
            fixed = {name: existing.get(name) or decided[name] for name in names}
            if len(set(fixed.values())) > 1:
                numbers = ", ".join([f"{name} ({fixed[name]})" for name in sorted(fixed)])
                text = f"these topics need the same number of partitions: {numbers}"
                raise _Unusable(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, text)
            free = [existing.get(topic.name) or decided[topic.name] for topic in internal]
            needed = max(fixed.values() or free, default=0)
            decided.update({topic.name: needed for topic in internal})
