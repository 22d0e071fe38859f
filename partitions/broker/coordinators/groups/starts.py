"""Decides where a consumer group starts in a partition in which it has no commit.

No request tells a consumer's `auto.offset.reset`. The log start offset is right for `earliest` and
for `latest` only if no record of the partition is older than the group's subscription. That is so
if the partition was empty or absent when the group began to read the topic, or if the topic is new
(`memberships`). In all other partitions, and where that is unknown, the client's policy holds.

A group begins to read a topic when a member first asks for its offsets there, or with its first
commit. The result is a record of `__consumer_offsets` (`start_records`). Two things return a
partition to the client's policy, so that the group does not get its records again:

- Its offset is deleted, or expires.
- The group has no commit in the whole topic NOTICE_MS after it could have read the partition.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.feature_levels import GROUP_STARTS
from metadata.cluster.image import MetadataImage, Topic
from partitions.broker.coordinators.groups.log_lengths import LogLengths
from partitions.broker.coordinators.groups.memberships import NOTICE_MS, Memberships
from partitions.broker.coordinators.groups.offsets import CommittedGroups, TopicPartition
from partitions.broker.coordinators.groups.records import CommittedOffset, OffsetKey, TopicKey
from partitions.broker.coordinators.groups.start_records import (
    NEVER,
    TopicStart,
    all_of,
    decode_start,
    encode_start,
    is_about,
)
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.guard import CoordinatorGuard
from partitions.broker.coordinators.runtime.state import Done, StateChange
from partitions.protocol.errors import ErrorCode
from partitions.protocol.partition_masks import PartitionMask, mask_of, partitions_in
from raftlog.only_reads import only_reads

BYTES_MAX: Final = 64 * 1024 * 1024
"""One partition of `__consumer_offsets` keeps about this much of these records, beside its
offsets."""


class _Question(NamedTuple):
    """The partitions of one topic whose leaders are asked whether they are empty."""

    key: TopicKey
    topic: Topic
    unexamined: PartitionMask
    """The group reads those from their start that are empty."""
    uncommitted: PartitionMask
    """NOTICE_MS begins for those that are not empty."""


class GroupStarts:
    """Reads and writes where the groups of one coordinator start."""

    def __init__(
        self,
        *,
        committed: CommittedGroups,
        appender: Appender,
        guard: CoordinatorGuard,
        image: Callable[[], MetadataImage],
        is_being_filled: Callable[[str], bool],
        lengths: LogLengths,
    ) -> None:
        self.memberships = Memberships()
        self._committed = committed
        self._appender = appender
        self._guard = guard
        self._image = image
        self._is_being_filled = is_being_filled
        self._lengths = lengths
        self._submitted: dict[TopicKey, bytes | None] = {}
        """The last value that was submitted for a key. It counts while the key is pending."""
        self._deletions = 0
        """Counts the deletions of offsets, which outdate what a leader has said before."""

    @only_reads
    def from_start(self, group_id: str, name: str) -> PartitionMask:
        """Return the partitions of a topic that the group reads from their start, unless it has a
        commit there."""
        topic, value = self._image().topic(name), self._committed.value(TopicKey(group_id, name))
        start = decode_start(value, topic) if topic and isinstance(value, bytes) else None
        return start.from_start(topic) if topic and start else 0

    @only_reads
    def topics(self, group_id: str) -> Collection[str]:
        """Return the names of the topics that the group has begun to read."""
        return self._committed.starts.get(group_id, {}).keys()

    @only_reads
    def is_settled(self, group_id: str, name: str) -> bool:
        """Return whether `begin` and `review` have nothing to do for a topic."""
        key, topic = TopicKey(group_id, name), self._image().topic(name)
        if topic is None:
            return True
        start = self._start(key, topic)
        if start is None or start.noticed_ms != NEVER or self._appender.is_pending(key):
            return False
        question = self._question(key, topic, start)
        return not (question.unexamined or question.uncommitted)

    # --- beginning to read

    def begin(self, group_id: str, names: Iterable[str], *, knows_topics: bool) -> list[str]:
        """Write the records of those topics that the group has not read before, and return their
        names.

        The record of another topic with the same name is only replaced if the metadata is known to
        be current. A write that is refused is repeated by the next call.
        """
        begun, image = [], self._image()
        for name in names:
            key, topic = TopicKey(group_id, name), image.topic(name)
            value = self._value(key)
            if topic is None or (
                value is not None and (is_about(value, topic) or not knows_topics)
            ):
                continue
            if self._committed.starts_bytes < BYTES_MAX:
                self._write(key, TopicStart(topic.topic_id, self._first_by_policy(group_id, topic)))
                begun.append(name)
        return begun

    def _first_by_policy(self, group_id: str, topic: Topic) -> PartitionMask:
        is_new = self.memberships.is_new(group_id, topic, self._guard.wall_ms())
        return 0 if is_new and not self._is_being_filled(topic.name) else all_of(topic)

    def copy(self, group_id: str, masks: Mapping[str, PartitionMask], done: Done) -> None:
        """Set the partitions that a group reads from their start, in those of these topics that a
        restore or a mirror is filling."""
        changes = []
        for name, mask in masks.items():
            key, topic = TopicKey(group_id, name), self._image().topic(name)
            if topic is not None and self._is_being_filled(name):
                start = TopicStart(topic.topic_id, all_of(topic) & ~mask)
                if self._appender.is_pending(key) or start != self._start(key, topic):
                    changes.append((key, start))
        if changes and self._committed.starts_bytes >= BYTES_MAX:
            done(ErrorCode.POLICY_VIOLATION)
        else:
            self._appender.submit([self._change(*each) for each in changes], done)

    def review(self, group_id: str, names: Iterable[str], done: Done = lambda error: None) -> None:
        """Bring the records of these topics up to date, which the group reads or has committed in.
        Call `done` when the writes have ended; until then, `from_start` may be outdated."""
        keys, questions = [TopicKey(group_id, name) for name in names], []
        for key in keys:
            if (topic := self._image().topic(key.topic)) and (start := self._start(key, topic)):
                question = self._question(key, topic, self._after_limit(key, topic, start))
                if question.unexamined or question.uncommitted:
                    questions.append(question)
        finish = partial(self._after_writes, keys, done)
        if self._image().feature_level < GROUP_STARTS:  # A leader may not know the call.
            for question in questions:
                self._learn(question, empty=0, filled=all_of(question.topic))
            finish()
        else:
            asked = [
                each.topic.partitions[number].group
                for each in questions
                for number in partitions_in(each.unexamined | each.uncommitted)
            ]
            answered = partial(self._answered, questions, self._deletions, finish)
            self._lengths.ask(asked, self._guard.callback(answered))

    def _question(self, key: TopicKey, topic: Topic, start: TopicStart) -> _Question:
        unexamined = uncommitted = 0
        # An empty partition of a copy may yet get the source's old records.
        if not (start.is_examined or self._is_being_filled(topic.name)):
            offsets = self._offsets(key.group)
            numbers = partitions_in(start.by_policy & all_of(topic))
            unexamined = mask_of([n for n in numbers if (topic.name, n) not in offsets])
        if start.from_start(topic) and not start.due and not self._has_commit(key.group, topic):
            uncommitted = start.from_start(topic)
        return _Question(key, topic, unexamined, uncommitted)

    def _answered(
        self,
        questions: list[_Question],
        deletions: int,
        finish: Callable[[], None],
        lengths: dict[int, int],
    ) -> None:
        for question in questions if deletions == self._deletions else ():
            asked = partitions_in(question.unexamined | question.uncommitted)
            told = {n: lengths.get(question.topic.partitions[n].group, -1) for n in asked}
            empty = mask_of([number for number in asked if told[number] == 0])
            self._learn(question, empty, mask_of([number for number in asked if told[number] > 0]))
        finish()

    def _learn(self, question: _Question, empty: PartitionMask, filled: PartitionMask) -> None:
        key, topic, unexamined, uncommitted = question
        if (before := self._start(key, topic)) is None:
            return
        start = before._replace(by_policy=before.by_policy & ~(unexamined & empty))
        is_told = self._image().feature_level >= GROUP_STARTS and not unexamined & ~(empty | filled)
        if unexamined and is_told:
            start = start._replace(is_examined=True)
        if uncommitted & filled and not start.due:
            start = start._replace(noticed_ms=self._guard.wall_ms(), due=uncommitted & filled)
        if start != before:
            self._write(key, start)

    def _after_writes(self, keys: list[TopicKey], done: Done) -> None:
        if any(map(self._appender.is_pending, keys)):
            self._appender.submit([], done)
        else:
            done(ErrorCode.NONE)

    # --- returning partitions to the client's policy

    def _after_limit(self, key: TopicKey, topic: Topic, before: TopicStart) -> TopicStart:
        """Apply NOTICE_MS to a topic that the group has not given up."""
        start = before
        if start.noticed_ms != NEVER:
            if not start.due or self._has_commit(key.group, topic):
                start = start._replace(noticed_ms=NEVER, due=0)
            elif self._has_passed(start.noticed_ms):
                start = TopicStart(start.topic_id, start.by_policy | start.due, start.is_examined)
        if start != before:
            self._write(key, start)
        return start

    def pause(self, group_id: str, name: str) -> None:
        """Keep the record of a topic without a commit, while a group with other offsets has no
        members."""
        key, topic = TopicKey(group_id, name), self._image().topic(name)
        if topic and (start := self._start(key, topic)):
            self._after_limit(key, topic, start)
        else:
            self._write(key, None)

    def abandon(self, group_id: str, name: str, left_ms: int) -> None:
        """Delete the record of a topic that the group neither reads nor has a commit in, unless it
        may only be restarting. Its last member left at `left_ms`, or NEVER."""
        key, topic = TopicKey(group_id, name), self._image().topic(name)
        start = self._start(key, topic) if topic else None
        if topic is None or start is None or not start.from_start(topic):
            self._write(key, None)
            return
        if self._is_being_filled(name):  # The members of a mirrored group are in another cluster.
            return
        if any(map(self._has_passed, {start.noticed_ms, left_ms} - {NEVER})):
            self._write(key, None)
        elif start.noticed_ms == left_ms == NEVER:
            self._write(key, start._replace(noticed_ms=self._guard.wall_ms()))

    def before_deleting(self, group_id: str, keys: Iterable[OffsetKey]) -> list[StateChange]:
        """Return the records that must be submitted ahead of the tombstones of these offsets.

        A group that loses all its offsets in a topic starts there like a new one.
        """
        self._deletions += 1
        by_topic: dict[str, set[int]] = {}
        for key in keys:
            by_topic.setdefault(key.topic, set()).add(key.partition)
        committed: dict[str, set[int]] = {}
        for name, number in self._offsets(group_id):
            committed.setdefault(name, set()).add(number)
        changes = []
        for name, numbers in by_topic.items():
            record_key, topic = TopicKey(group_id, name), self._image().topic(name)
            if topic is None or (start := self._start(record_key, topic)) is None:
                continue
            if name in committed and committed[name] <= numbers:
                changes.append(self._change(record_key, None))
            elif (by_policy := start.by_policy | mask_of(numbers)) != start.by_policy:
                changes.append(self._change(record_key, start._replace(by_policy=by_policy)))
        return changes

    def before_deleting_group(self, group_id: str) -> list[StateChange]:
        """Return the tombstones of all records of a group."""
        self._deletions += 1
        self.memberships.forget(group_id)
        pending = [key.topic for key in self._appender.keys_of(group_id) if type(key) is TopicKey]
        names = sorted({*self.topics(group_id), *pending})
        return [self._change(TopicKey(group_id, name), None) for name in names]

    # --- records

    def forget_settled(self) -> None:
        """Free the values that were not submitted by `_write`, and are no longer pending."""
        for key in list(self._submitted):
            self._settled(key, ErrorCode.NONE)

    def _has_passed(self, since_ms: int) -> bool:
        # A time far ahead is from a clock that was wrong.
        return abs(self._guard.wall_ms() - since_ms) >= NOTICE_MS

    def _offsets(self, group_id: str) -> Mapping[TopicPartition, CommittedOffset]:
        group = self._committed.groups.get(group_id)
        return {} if group is None else group.offsets

    def _has_commit(self, group_id: str, topic: Topic) -> bool:
        return self._committed.has_offsets_in(group_id, topic.name, topic.topic_id)

    def _value(self, key: TopicKey) -> bytes | None:
        """Return a key's latest value, which may not be committed yet."""
        if self._appender.is_pending(key):
            return self._submitted[key]
        return self._committed.starts.get(key.group, {}).get(key.topic)

    def _start(self, key: TopicKey, topic: Topic) -> TopicStart | None:
        value = self._value(key)
        return None if value is None else decode_start(value, topic)

    def _change(self, key: TopicKey, start: TopicStart | None) -> StateChange:
        if start is None and (topic := self._image().topic(key.topic)) and self._start(key, topic):
            self.memberships.give_up(key.group, topic)
        value = self._submitted[key] = None if start is None else encode_start(start)
        return StateChange(key, value)

    def _write(self, key: TopicKey, start: TopicStart | None) -> None:
        self._appender.submit([self._change(key, start)], partial(self._settled, key))

    def _settled(self, key: TopicKey, error: ErrorCode) -> None:
        if not self._appender.is_pending(key):
            self._submitted.pop(key, None)
