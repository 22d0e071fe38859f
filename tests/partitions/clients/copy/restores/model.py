"""What a source held at each moment, what its backup holds, and so what a restore must bring.

This module imports nothing from the copier. It reads the bucket as backup-format.md describes it.
"""

import gzip
import json
from dataclasses import dataclass, field, replace
from functools import partial

from partitions.protocol.records import iter_records, split_batches

SCHEMAS = "_schemas"


@dataclass
class Transaction:
    committed_ms: float = float("inf")
    """Infinite while the transaction is open, and after an abort."""


@dataclass(frozen=True)
class Written:
    partition: int
    offset: int
    timestamp: int
    key: bytes
    value: bytes | None
    transaction: Transaction = field(compare=False, repr=False)

    @property
    def position(self):
        return self.partition, self.offset

    @property
    def is_ever_committed(self):
        return self.transaction.committed_ms < float("inf")


@dataclass
class Topic:
    id: str
    name: str
    partitions: int
    settings: dict
    written: tuple = ()
    deleted: frozenset = frozenset()
    """The records that a trim, retention or compaction has removed."""
    offsets: dict = field(default_factory=dict)
    """Maps (group, partition) to the first offset that the group has not finished."""

    def snapshot(self):
        return replace(self, settings=dict(self.settings), offsets=dict(self.offsets))


@dataclass
class Moment:
    time_ms: int
    topics: dict
    schemas: frozenset
    access: frozenset
    """The principals that an ACL allows something, and the names of the users."""


@dataclass(frozen=True)
class Schema:
    subject: str
    version: int
    id: int
    offset: int
    """That of its record in the registry's topic."""


def is_compacted(settings):
    return "compact" in settings["cleanup.policy"]


class Point:
    """A recovery point, as it is stored."""

    def __init__(self, key, objects, is_mistake):
        content = json.loads(gzip.decompress(objects[key]))
        survey = content["survey"]
        self.key = key
        self.time_ms = survey["taken_ms"]
        self.topics = {topic["id"]: topic for topic in survey["topics"]}
        self.left_out = survey["left_out"]
        self.is_mistake = is_mistake
        """Whether topics are left out by `--topic`, and not on purpose by `--exclude`."""
        self.offsets = {
            (each["topic_id"], group["name"], each["partition"]): each["offset"]
            for group in survey["groups"]
            for each in group.get("offsets", ())
        }
        self.records = {topic_id: set() for topic_id in self.topics}
        for topic_id, topic in self.topics.items():
            for number, span in enumerate(topic["partitions"]):
                if span:
                    generation = content["copies"][topic_id][number][0]
                    stored = _offsets_in(f"records/{topic_id}/{number}_{generation}/", objects)
                    inside = stored.intersection(range(span["start"], span["end"]))
                    self.records[topic_id] |= {(number, offset) for offset in inside}

    def has_schema(self, schema):
        own = [id for id, topic in self.topics.items() if topic["name"] == SCHEMAS]
        return any((0, schema.offset) in self.records[id] for id in own)

    def names(self):
        return {topic["name"] for topic in self.topics.values()} - {SCHEMAS}

    def settings(self, topic):
        return self.topics[topic.id]["inherited"] | self.topics[topic.id]["settings"]

    def end(self, topic, partition):
        spans = self.topics[topic.id]["partitions"] if topic.id in self.topics else []
        return spans[partition]["end"] if partition < len(spans) and spans[partition] else 0


def _offsets_in(folder, objects):
    return {
        record.offset
        for key, data in objects.items()
        if key.startswith(folder) and key.endswith(".log")
        for _, batch in split_batches(data)
        for record in iter_records(batch)
    }


class Expectation:
    """What a restore to one moment must bring. `points` are those that no prune has removed.

    With a topic's `name`, the points that have left it out do not count.
    """

    def __init__(self, moment, points, pruned, *, all_records, name=None):
        self.moment = moment
        self.is_listed = any(each.time_ms == moment.time_ms for each in points)
        self.about = partial(Expectation, moment, points, pruned, all_records=all_records)
        points = [each for each in points if name not in each.left_out]
        earlier = [each for each in points if each.time_ms <= moment.time_ms]
        self.before = earlier[-1] if earlier else None
        later = [] if self.is_listed else points[len(earlier) :]
        self.after = later[0] if later else None
        self.neighbours = earlier[-1:] + later[:1]
        self._all_records = all_records
        self._suppliers = earlier[-1:] if self.is_listed and not all_records else earlier + later
        self._witnesses = (pruned if all_records else []) + earlier + later[:1]

    def schemas(self):
        """Return the schemas that the source had, and that a point around the time holds."""
        return {e for e in self.moment.schemas if any(p.has_schema(e) for p in self.neighbours)}

    def has_older_records(self):
        """Return whether an earlier point has a record that the last one before the time lacks."""
        return any(
            own - self.before.records.get(topic_id, own)
            for point in self._witnesses
            if point.time_ms < self.before.time_ms
            for topic_id, own in point.records.items()
        )

    def is_new(self, group):
        """Return whether the earlier point has no offset at all of a group."""
        return all(name != group for _, name, _ in self.before.offsets)

    def may_skip(self, topic, group, partition):
        """Return whether the points leave a doubt about a group's offset in a partition."""
        seen = [each.offsets.get((topic.id, group, partition)) for each in self.neighbours]
        return not self.before or seen[0] is None or (seen[-1] is not None and seen[-1] < seen[0])

    def is_table(self, topic):
        """Return whether the topic was always compacted, as far as any backup has seen."""
        seen = [each.settings(topic) for each in self._witnesses if topic.id in each.topics]
        return all(map(is_compacted, seen))

    def records(self, topic):
        """Return the committed records that the source had, and that the backup holds."""
        time_ms = self.moment.time_ms
        wanted = [each for each in topic.written if each.transaction.committed_ms <= time_ms]
        if not self.is_listed:
            wanted = [each for each in wanted if each.offset < self._cut(topic, each.partition)]
        if self.is_table(topic):
            wanted = {(each.partition, each.key): each for each in wanted}.values()
        held = set().union(*[each.records.get(topic.id, ()) for each in self._suppliers])
        wanted = {each for each in wanted if each.position in held}
        return wanted if self._all_records else wanted - topic.deleted

    def _cut(self, topic, partition):
        """Return the first offset after the earlier point whose timestamp is too late."""
        certain = self.before.end(topic, partition) if self.before else 0
        too_late = [
            each.offset
            for each in topic.written
            if each.partition == partition and each.offset >= certain
            if each.timestamp > self.moment.time_ms and each.is_ever_committed
        ]
        return min(too_late, default=float("inf"))

    def missing(self, topic, found):
        """Return the expected records that are not among the restored ones, `found`."""
        lacking = self.records(topic) - found
        if not self.is_table(topic):
            return lacking
        # A later value may take a record's place, and a tombstone may have done its work.
        last = {(e.partition, e.key): e for e in sorted(found, key=lambda each: each.offset)}

        def is_lost(record):
            other = last.get((record.partition, record.key))
            if other and other.offset > record.offset:
                return False
            return record.value is not None or bool(other and other.value is not None)

        return set(filter(is_lost, lacking))

    def unfinished(self, topic, group):
        """Return the records that a group had still to read, where a recovery point can tell.

        No backup shows offsets that came and went between two points, or a reset from which the
        group had caught up again.
        """
        found = set()
        for record in self.records(topic):
            offset = topic.offsets.get((group, record.partition))
            key = topic.id, group, record.partition
            seen = [each.offsets[key] for each in self.neighbours if key in each.offsets]
            if offset is None or not seen:
                continue
            if self.before and key in self.before.offsets:
                offset = max(offset, min(seen))
            if record.offset >= offset:
                found.add(record)
        return found
