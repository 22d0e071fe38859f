"""Says of each record whether it must exist, may be gone, or must be gone.

The model knows what the operator and the clients have done, but not where segments begin or which
broker leads. So it reads each rule twice: as early as a broker may apply it, and as late.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import Enum
from math import inf
from typing import Final, NamedTuple

from jepsen.simulated.life.limits import BrokerDefaults, ModelledLimits, Settings, keeping_most

GRACE_MS: Final = 1500
"""Brokers that are left alone for this long have deleted what is due."""
CALL_TIMEOUT_MS: Final = 5000
"""A leader waits this long for a coordinator that was down when it asked. It is no setting."""
CURRENT_MS: Final = 1000
"""A younger timestamp counts as the record's arrival."""
BACKFILL_MS: Final = 60_000
"""A record with an older timestamp may stay this much longer."""
MERGED_SHARE: Final = 1 / 16
"""With `compact,delete`, a compaction delays a record's expiry by this share of the retention."""


class RecordFate(Enum):
    MUST_EXIST = "must exist"
    MAY_BE_GONE = "may be gone"
    MUST_BE_GONE = "must be gone"


class Now(NamedTuple):
    """A moment, by a correct wall clock and by a clock that ignores the days that are skipped."""

    wall_ms: int
    uptime_ms: int


@dataclass
class ModelledRecord:
    """An acknowledged record, which is alone in its batch."""

    offset: int
    key: bytes
    value: bytes
    size_bytes: int
    timestamp_ms: int
    sent_ms: int
    acknowledged_ms: int
    unnoticed_lag_ms: int = 0
    """The brokers' clocks were this far behind when it arrived, and they could not tell."""
    merged_until_ms: float = 0
    """A compaction may have put it into one file with the records that were sent until then."""
    may_have_expired: bool = False
    may_be_compacted: bool = False
    is_removed: bool = False
    """Whether a trim or a requested compaction has removed it."""
    due_since_ms: float = inf
    """The uptime since which retention has had to delete it."""

    @property
    def earliest_start_ms(self) -> int:
        """The earliest time from which its age may count."""
        return max(self.timestamp_ms, self.sent_ms - self.unnoticed_lag_ms)

    @property
    def latest_start_ms(self) -> int:
        """The latest time from which its age may count."""
        is_current = self.acknowledged_ms - self.timestamp_ms < CURRENT_MS
        return self.acknowledged_ms + (0 if is_current else BACKFILL_MS)


@dataclass
class TopicReader:
    """What one share group has done in one topic. The sets have the values of records."""

    has_joined: bool = False
    is_queue: bool = False
    is_assumed: bool = False
    """Whether it is a queue only because the group has the topic's name."""
    finished: set[bytes] = field(default_factory=set)
    perhaps_finished: set[bytes] = field(default_factory=set)
    """Also has the records whose acknowledgement has failed."""


@dataclass
class ModelledTopic:
    """A topic, from its creation to its deletion. Another of the same name inherits nothing."""

    name: str
    settings: dict[str, str]
    partitions: list[list[ModelledRecord]]
    """The records from each partition's log start on."""
    readers: dict[str, TopicReader] = field(default_factory=dict)
    has_met_fast_clock: bool = False
    may_be_compacted: bool = False

    def records(self) -> Iterator[ModelledRecord]:
        """Yield the records of all partitions."""
        for partition in self.partitions:
            yield from partition


class RetentionModel:
    """The topics and groups of a cluster, and the rules by which their records go."""

    def __init__(self, now: Callable[[], Now], first_file: Settings) -> None:
        self.defaults = BrokerDefaults(first_file)
        self.topics: dict[str, ModelledTopic] = {}
        self.share_groups: set[str] = set()
        self.with_dead_letters: set[str] = set()
        """The groups whose settings name a dead-letter topic. Settings outlive their group."""
        self._without_topic: set[str] = set()
        """Those of them that will get the next topic of their name."""
        self.clock_error_ms = 0
        """Some or all brokers' clocks are this far ahead."""
        self.unnoticed_lag_ms = 0
        """Clocks are this far behind, and a broker may know no better time."""
        self.remembers_fast_clock = False
        """Whether a broker may still run whose clock was ahead. It goes by that time for a day."""
        self.may_lack_coordinator = False
        self._keeps_jobs = first_file.get("group.share.keep.unfinished.records") != "false"
        self._now = now
        self._calm_since_ms = 0
        self._calls_end_ms = 0

    # --- what has happened

    def create_topic(self, topic: ModelledTopic) -> None:
        """Add an empty topic."""
        self.topics[topic.name] = topic
        if topic.name in self._without_topic:
            self.create_queue(topic.name, is_assumed=True)

    def create_queue(self, name: str, *, is_assumed: bool = False) -> None:
        """Make the topic `name` a queue of the group of that name, which need not exist."""
        self._without_topic.discard(name)
        reader = self.topics[name].readers.setdefault(name, TopicReader())
        reader.is_queue, reader.is_assumed = True, is_assumed

    def join(self, group: str, topic: ModelledTopic) -> TopicReader:
        """Note that a worker of a share group reads a topic."""
        self.share_groups.add(group)
        reader = topic.readers.setdefault(group, TopicReader())
        self._without_topic.discard(group)
        for each in self._readers(group):
            if each.is_assumed:
                each.is_queue = each.is_assumed = False
        reader.has_joined = True
        reader.is_queue |= group in self.with_dead_letters
        return reader

    def set_dead_letters(self, group: str) -> None:
        """Give a group a dead-letter topic, which makes queues of the topics that it reads.
        If it has read none, it gets the topic of its name."""
        is_new = group not in self.with_dead_letters
        if is_new and not any(reader.has_joined for reader in self._readers(group)):
            self._without_topic.add(group)
            if group in self.topics:
                self.create_queue(group, is_assumed=True)
        self.with_dead_letters.add(group)
        for reader in self._readers(group):
            reader.is_queue |= reader.has_joined

    def unset_dead_letters(self, group: str) -> None:
        """Take a group's dead-letter topic away, which ends its queues."""
        self.with_dead_letters.discard(group)
        self._without_topic.discard(group)
        for reader in self._readers(group):
            reader.is_queue = False

    def delete_group(self, group: str) -> None:
        """Forget a group's progress and its queues."""
        self.share_groups.discard(group)
        self._without_topic.discard(group)
        for topic in self.topics.values():
            topic.readers.pop(group, None)

    def compact(self, topic: ModelledTopic) -> list[ModelledRecord]:
        """Note that all replicas were compacted on request, and return the removed records."""
        removed = [
            record
            for records in topic.partitions
            for position, record in enumerate(records)
            if _is_superseded(records, position)
        ]
        for record in removed:
            record.is_removed = True
        return removed

    def believe_clocks(self) -> None:
        """Note that a broker has started, or that a day has passed. Either ends its doubt about a
        clock that was set back."""
        self.unnoticed_lag_ms = max(0, -self.clock_error_ms)

    def disturb(self) -> None:
        """Note that leaders may have moved, so that their work begins anew."""
        self._calm_since_ms = self._now().uptime_ms

    def lose_calls(self) -> None:
        """Note that until now, leaders may have asked a broker that was down about their queues."""
        self._calls_end_ms = self._now().uptime_ms + CALL_TIMEOUT_MS

    def _readers(self, group: str) -> list[TopicReader]:
        return [topic.readers[group] for topic in self.topics.values() if group in topic.readers]

    # --- what follows from it

    def limits(self, topic: ModelledTopic) -> ModelledLimits:
        """Return the limits that brokers must enforce."""
        return keeping_most(self.defaults.for_topic(topic.settings))

    def fate(self, topic: ModelledTopic, record: ModelledRecord) -> RecordFate:
        """Return what holds for a record since the last call of `apply_rules`."""
        patience_ms: float = GRACE_MS
        if topic.has_met_fast_clock:
            patience_ms += self.limits(topic).age_ms
        waited_ms = self._now().uptime_ms - max(record.due_since_ms, self._calm_since_ms)
        if record.is_removed or waited_ms > patience_ms:
            return RecordFate.MUST_BE_GONE
        if record.may_have_expired or record.may_be_compacted:
            return RecordFate.MAY_BE_GONE
        return RecordFate.MUST_EXIST

    def queues(self, topic: ModelledTopic) -> list[TopicReader]:
        """Return the groups whose unfinished jobs `retention.ms` must spare."""
        if "retention.ms" in topic.settings or not self._keeps_jobs:
            return []
        return [reader for reader in topic.readers.values() if reader.is_queue]

    def apply_rules(self) -> None:
        """Apply the present rules at the present time. Call it before and after they change."""
        self.remembers_fast_clock |= self.clock_error_ms > 0
        for topic in self.topics.values():
            topic.has_met_fast_clock |= self.remembers_fast_clock
            for records in topic.partitions:
                for limits in self.defaults.for_topic(topic.settings):
                    if "compact" in limits.policy:
                        self._permit_compaction(topic, records, limits)
                    if "delete" in limits.policy:
                        self._permit_deletion(topic, records, limits)
                self._demand_deletion(topic, records)

    def _permit_compaction(
        self, topic: ModelledTopic, records: list[ModelledRecord], limits: ModelledLimits
    ) -> None:
        topic.may_be_compacted = True
        merged_ms = limits.age_ms * MERGED_SHARE if "delete" in limits.policy else inf
        for position, record in enumerate(records):
            record.may_be_compacted |= _is_superseded(records, position)
            until_ms = record.latest_start_ms + int(topic.settings["segment.ms"]) + merged_ms
            record.merged_until_ms = max(record.merged_until_ms, min(until_ms, self._now().wall_ms))

    def _permit_deletion(
        self, topic: ModelledTopic, records: list[ModelledRecord], limits: ModelledLimits
    ) -> None:
        fastest_ms = self._now().wall_ms + max(0, self.clock_error_ms)
        queues, is_held = self.queues(topic), False
        later_bytes = sum(record.size_bytes for record in records)
        for record in records:
            later_bytes -= record.size_bytes
            if not (record.is_removed or record.may_have_expired or record.may_be_compacted):
                is_held |= any(record.value not in each.perhaps_finished for each in queues)
            is_old = fastest_ms - record.earliest_start_ms >= limits.age_ms
            if (is_old and not is_held) or later_bytes >= limits.size_bytes:
                record.may_have_expired = True

    def _demand_deletion(self, topic: ModelledTopic, records: list[ModelledRecord]) -> None:
        limits, uptime_ms = self.limits(topic), self._now().uptime_ms
        due = 0
        if "delete" in limits.policy:
            due = max(self._due_by_age(topic, records), self._due_by_size(topic, records))
        for position, record in enumerate(records):
            record.due_since_ms = min(record.due_since_ms, uptime_ms) if position < due else inf

    def _due_by_age(self, topic: ModelledTopic, records: list[ModelledRecord]) -> int:
        """Return how many of a partition's first records `retention.ms` must delete.

        Whole segments go, oldest first. So a record waits for those that may share its segment.
        """
        queues = self.queues(topic)
        if queues and (self.may_lack_coordinator or self._now().uptime_ms < self._calls_end_ms):
            return 0
        slowest_ms = self._now().wall_ms + min(0, self.clock_error_ms)
        expired_until_ms = slowest_ms - self.limits(topic).age_ms
        first_kept_ms = next(
            (
                record.sent_ms
                for record in records
                if record.latest_start_ms >= expired_until_ms
                or any(record.value not in each.finished for each in queues)
            ),
            inf,
        )
        span_ms = int(topic.settings["segment.ms"])
        return sum(
            max(record.acknowledged_ms + span_ms, record.merged_until_ms) < first_kept_ms
            for record in records
        )

    def _due_by_size(self, topic: ModelledTopic, records: list[ModelledRecord]) -> int:
        """Return how many of a partition's first records `retention.bytes` must delete."""
        enough_bytes = self.limits(topic).size_bytes + int(topic.settings["segment.bytes"])
        later_bytes = 0
        for position in reversed(range(len(records))):
            if later_bytes >= enough_bytes:
                return position + 1
            if not records[position].may_be_compacted:
                later_bytes += records[position].size_bytes
        return 0


def _is_superseded(records: list[ModelledRecord], position: int) -> bool:
    return any(later.key == records[position].key for later in records[position + 1 :])
