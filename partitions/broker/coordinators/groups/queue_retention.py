"""Finds the first record of a partition that a queue has not finished, for retention to keep.

A queue is a topic and a share group that reads it and has a dead-letter topic. Until a worker
joins, there is no group, but only its settings. They count for the topic of the group's name.
Settings also outlive their group, so its deletion leaves a marker (`mark_deleted`).

A broker asks only when the default `retention.ms` would delete something. Without an answer,
nothing is deleted by age until the next check.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import ConfigResource, ConfigResourceType
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStates
from partitions.broker.coordinators.groups.share.state_records import (
    NO_OFFSET,
    ShareKey,
    ShareSnapshot,
)
from partitions.broker.coordinators.groups.share_topics import ShareGroupTopics, TopicsOfGroup
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, sleep
from raftlog.time_slices import slices

log = get_logger()

MARKER_EPOCH: Final = 0
"""The leader epoch of the state that marks a deleted group. Real leaders have higher ones."""
SLICE = 50
"""Other work runs after this many groups or partitions, since some need no waiting."""
_DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"


class _Reader(NamedTuple):
    group_id: str
    exists: bool


class QueueRetention:
    """Asks the coordinators how far queues have got."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        live: LiveSettings,
        image: Callable[[], MetadataImage],
        group_topics: ShareGroupTopics,
        states: ShareStates,
    ) -> None:
        self._reactor = reactor
        self._live = live
        self._image = image
        self._group_topics = group_topics
        self._states = states
        self._is_enabled = live.switch("group.share.keep.unfinished.records")
        self._configs: Mapping[ConfigResource, Mapping[str, str]] = {}
        self._group_ids: list[str] = []
        """The groups that have a dead-letter topic in `_configs`."""
        self._asked: dict[Replica, Callable[[int], None]] = {}
        self._is_running = False

    def may_keep(self, replica: Replica) -> bool:
        """Return whether a queue could keep records of this partition: the cluster has one, and
        nobody has chosen the topic's `retention.ms`."""
        is_explicit = "retention.ms" in self._image().topic_config(replica.topic) or any(
            "log.retention.ms" in layer for layer in self._live.layers()
        )
        return self._is_enabled and not is_explicit and bool(self._queue_groups())

    def ask(self, replica: Replica, done: Callable[[int], None]) -> None:
        """Call `done` later with the first offset that queues need, unless that is unknown."""
        self._asked[replica] = done
        self._start()

    def _start(self) -> None:
        if self._asked and not self._is_running:
            self._is_running = True
            Task(self._reactor, "retention", self._answer_all, on_end=self._ended)

    def _ended(self) -> None:
        self._is_running = False
        self._start()

    def _queue_groups(self) -> list[str]:
        if (configs := self._image().configs) is not self._configs:
            self._configs = configs
            self._group_ids = [
                resource.name
                for resource, own in configs.items()
                if resource.type is ConfigResourceType.GROUP and own.get(_DEAD_LETTER_TOPIC)
            ]
        return self._group_ids

    async def _answer_all(self) -> None:
        failure = None
        try:
            readers = await self._readers()
        except KafkaError as error:
            self._asked.clear()
            _warn(error)
            return
        asked, self._asked = self._asked, {}
        for some in slices(asked.items(), SLICE):
            for replica, done in some:
                try:
                    own = readers.get(replica.topic_id, ())
                    firsts = [await self._first_unfinished(each, replica) for each in own]
                except KafkaError as error:
                    failure = error
                else:
                    done(min(firsts, default=replica.high_watermark))
            await sleep(self._reactor, 0)
        if failure is not None:
            _warn(failure)

    async def _readers(self) -> dict[bytes, list[_Reader]]:
        """Return the groups with a dead-letter topic, by the ids of the topics that they read."""
        found: dict[bytes, list[_Reader]] = {}
        for some in slices(self._queue_groups(), SLICE):
            for group_id in some:
                topic_ids = await self._topics_of(group_id)
                named = self._image().topic(group_id)
                for topic_id in topic_ids or ([] if named is None else [named.topic_id]):
                    found.setdefault(topic_id, []).append(_Reader(group_id, topic_ids is not None))
            await sleep(self._reactor, 0)
        return found

    async def _topics_of(self, group_id: str) -> Sequence[bytes] | None:
        """Return the ids of a share group's topics, or None if there is no such group."""
        found = await Call[TopicsOfGroup](partial(self._group_topics.ask, group_id))
        if not found.is_known:
            text = f"the coordinator of the group {group_id} does not answer"
            raise KafkaError(found.error, text)
        return None if found.error else found.ids

    async def _first_unfinished(self, reader: _Reader, replica: Replica) -> int:
        if reader.exists:
            stored = await self._state(
                ShareKey(reader.group_id, replica.topic_id, replica.partition)
            )
            return 0 if stored is None else max(0, stored.surviving(replica.histories).state.start)
        stored = await self._state(ShareKey(reader.group_id, replica.topic_id, 0))
        is_deleted = stored is not None and _is_marker(stored)
        return replica.high_watermark if is_deleted else 0

    async def _state(self, key: ShareKey) -> ShareSnapshot | None:
        if self._image().topic(SHARE_GROUP_STATE) is None:
            return None
        error, stored = await Call[tuple[ErrorCode, ShareSnapshot | None]](
            lambda done: self._states.look(key, lambda error, stored: done((error, stored)))
        )
        if error not in (ErrorCode.NONE, ErrorCode.POLICY_VIOLATION):
            raise KafkaError(error, f"the state of the share group {key.group_id} is out of reach")
        return stored


def _warn(error: KafkaError) -> None:
    log.warning(
        "retention by age waits, because a queue may need the records",
        reason=error.message,
        error=error.code.name,
    )


async def mark_deleted(image: MetadataImage, states: ShareStates, group_id: str) -> ErrorCode:
    """Store that a queue's group is being deleted, after all its states are.

    The marker is a state without a start offset in partition 0 of the topic of the group's name. A
    new group of that name replaces it, and it goes with the topic.
    """
    topic = image.topic(group_id)
    own = image.config(ConfigResource(ConfigResourceType.GROUP, group_id))
    if topic is None or not own.get(_DEAD_LETTER_TOPIC) or not image.topic(SHARE_GROUP_STATE):
        return ErrorCode.NONE
    key = ShareKey(group_id, topic.topic_id, 0)
    error = await Call[ErrorCode](
        lambda done: states.read(key, MARKER_EPOCH, (), lambda error, _: done(error))
    )
    # A full coordinator must let groups be deleted, and a leader may have read the state again.
    is_refused = error in (ErrorCode.POLICY_VIOLATION, ErrorCode.FENCED_LEADER_EPOCH)
    return ErrorCode.NONE if is_refused else error


def _is_marker(stored: ShareSnapshot) -> bool:
    return stored.state.start == NO_OFFSET and stored.leader_epoch == MARKER_EPOCH
