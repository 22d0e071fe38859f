"""Remembers how many partitions a topic had when a consumer group began to read it.

All records of a later partition are newer than the group's subscription, so the group must read
them from the start. In the earlier partitions, the consumer's `auto.offset.reset` applies until it
has committed.

The number is a record of `__consumer_offsets`, which is written before the group's first commit in
the topic, or when a member first asks for its offsets. It stays while the group has offsets in the
topic or subscribes to it. Share groups keep that number in their own record.
"""

from collections.abc import Callable, Collection, Iterable
from struct import Struct
from typing import Final

from metadata.cluster.image import Topic
from partitions.broker.coordinators.groups.offsets import CommittedGroups
from partitions.broker.coordinators.groups.records import TopicKey
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.state import StateChange

BYTES_MAX = 64 * 1024 * 1024
"""One partition of `__consumer_offsets` keeps about this much of these records, beside its
offsets."""
NOTICE_MS = 15 * 60_000
"""How long a group that has never committed in a topic is sent to the start of its added
partitions. Clients find them within five minutes. Without a limit, a consumer that never commits
would read them again after every rebalance."""
_VALUE: Final = Struct(">h16si")
"""The version, the topic's id and its number of partitions."""


class FirstSizes:
    """Reads and writes the first sizes of topics, for the groups of one coordinator."""

    def __init__(
        self, committed: CommittedGroups, appender: Appender, topic: Callable[[str], Topic | None]
    ) -> None:
        self._committed = committed
        self._appender = appender
        self._topic = topic
        self._grown: dict[TopicKey, tuple[int, int]] = {}
        """For groups without a commit in a topic that has grown: when that was noticed, and the
        topic's size then."""

    def of(self, group_id: str, name: str) -> int | None:
        """Return the topic's size when the group began to read it, or None if that is unknown."""
        value, topic = self._stored(group_id).get(name), self._topic(name)
        if value is None or topic is None or len(value) < _VALUE.size:
            return None
        _, topic_id, size = _VALUE.unpack_from(value)
        return int(size) if topic_id == topic.topic_id else None

    def _stored(self, group_id: str) -> dict[str, bytes]:
        return self._committed.first_sizes.get(group_id, {})

    def remember(self, group_id: str, names: Iterable[str], *, knows_topics: bool) -> None:
        """Store the present size of those topics that are new to the group.

        The record of another topic with the same name is only replaced if the metadata is known to
        be current. A write that is refused is repeated by the next call.
        """
        for name in names:
            key, is_stored = TopicKey(group_id, name), name in self._stored(group_id)
            if self._appender.is_pending(key):
                is_new = is_stored  # It is being deleted.
            else:
                is_new = not is_stored or (knows_topics and self.of(group_id, name) is None)
            if is_new and (topic := self._topic(name)) is not None:
                if self._committed.first_sizes_bytes < BYTES_MAX:
                    self._write(key, _VALUE.pack(0, topic.topic_id, len(topic.partitions)))

    def forget(self, group_id: str, but: Collection[str] = ()) -> None:
        """Let the group start like a new one in its topics, except for those in `but`."""
        pending = [key.topic for key in self._appender.keys_of(group_id) if type(key) is TopicKey]
        for name in sorted({*self._stored(group_id), *pending}.difference(but)):
            self._write(TopicKey(group_id, name), None)

    def follow_growth(self, group_id: str, uncommitted: Iterable[str], now_ms: int) -> None:
        """Apply NOTICE_MS to the topics that the group reads without having committed there."""
        for name in uncommitted:
            key, first = TopicKey(group_id, name), self.of(group_id, name)
            topic = self._topic(name)
            if first is not None and topic is not None and first < len(topic.partitions):
                since_ms, size = self._grown.setdefault(key, (now_ms, len(topic.partitions)))
                if now_ms >= since_ms + NOTICE_MS:
                    self._write(key, _VALUE.pack(0, topic.topic_id, size))

    def _write(self, key: TopicKey, value: bytes | None) -> None:
        self._grown.pop(key, None)
        self._appender.submit([StateChange(key, value)], lambda error: None)
