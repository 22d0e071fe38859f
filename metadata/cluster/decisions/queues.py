"""Records which queue reads which topic, by the topic's id.

A queue is a share group with a dead-letter topic. Retention keeps the records that it has not
finished, so every broker has to know its topics, even while its coordinator is away.

| Event | Who tells the controller | Decision |
|---|---|---|
| the group gets or loses its dead-letter topic | the change of settings | `follow_settings` |
| a topic of the group's name is created | that creation | `follow_creation` |
| `queue create`, `apply`, a restore, a mirror | the request AlterQueue | `alter_queue` |
| the group begins to read a topic | its coordinator | `report_topics` |
| the group or its offsets are deleted | its coordinator | `end_topics` |

Until somebody names its topics, a new queue is assumed to read the topic of its group's name. That
holds for one topic only, so a later one of the same name inherits nothing.

Nothing is recorded below feature level 13.
"""

from collections.abc import Collection, Mapping
from typing import Final

from metadata.cluster.codec import QUEUE_TOPICS_MAX
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.topics import require_topic
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import RECORDED_QUEUES
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import ConfigResource, ConfigResourceType, QueueSet, QueueTopics
from metadata.cluster.settings.consistency import DEAD_LETTERS

_UNCHANGED: Final = Decision((), None)


def has_dead_letters(image: MetadataImage, group: str) -> bool:
    return bool(image.config(ConfigResource(ConfigResourceType.GROUP, group)).get(DEAD_LETTERS))


def is_recordable(image: MetadataImage, group: str) -> bool:
    """Return whether the cluster records the topics of this group."""
    return image.feature_level >= RECORDED_QUEUES and has_dead_letters(image, group)


def follow_settings(image: MetadataImage, group: str, after: Mapping[str, str]) -> list[QueueSet]:
    """Return the records that go with a change of a group's settings to `after`."""
    if not after.get(DEAD_LETTERS):
        return [QueueSet(group, None)] if group in image.queues else []
    if image.feature_level < RECORDED_QUEUES or has_dead_letters(image, group):
        return []
    named = image.topic(group)
    return [QueueSet(group, QueueTopics((named.topic_id,) if named else (), is_assumed=True))]


def follow_creation(image: MetadataImage, name: str, topic_id: bytes) -> list[QueueSet]:
    """Return the records that go with the creation of a topic."""
    present = image.queues.get(name)
    if present is None or present.ids or not present.is_assumed:
        return []
    return [QueueSet(name, present._replace(ids=(topic_id,)))]


def alter_queue(
    image: MetadataImage, group: str, added: Collection[str], removed: Collection[str]
) -> Decision[None]:
    """Add and remove topics of a queue by their names. Raises UNKNOWN_TOPIC_OR_PARTITION for an
    added one, or COORDINATOR_LOAD_IN_PROGRESS."""
    if not is_recordable(image, group):
        return _UNCHANGED
    present = image.queues.get(group)
    if present is None:
        text = f"the coordinator of the group {group} has yet to say which topics it reads"
        raise MetadataError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, text)
    ids = {*present.ids, *[require_topic(image, name).topic_id for name in added]}
    ids -= {image.topic_ids[name] for name in removed if name in image.topic_ids}
    return _set(image, group, ids, present.epoch)


def report_topics(
    image: MetadataImage, group: str, ids: Collection[bytes], epoch: int
) -> Decision[None]:
    """Add the topics that a coordinator has found after it saw `epoch`, unless that is over."""
    present = image.queues.get(group, QueueTopics())
    if not is_recordable(image, group) or epoch != present.epoch:
        return _UNCHANGED
    kept = () if present.is_assumed and ids else present.ids
    return _set(image, group, {*kept, *ids}, epoch)


def end_topics(image: MetadataImage, group: str, ids: Collection[bytes] | None) -> Decision[None]:
    """Remove these topics of a queue, or all."""
    if not is_recordable(image, group) or (ids is not None and group not in image.queues):
        return _UNCHANGED
    present = image.queues.get(group, QueueTopics())
    kept = set() if ids is None else set(present.ids).difference(ids)
    return _set(image, group, kept, present.epoch + 1)


def _set(image: MetadataImage, group: str, ids: set[bytes], epoch: int) -> Decision[None]:
    existing = sorted([each for each in ids if each in image.topics])
    if len(existing) > QUEUE_TOPICS_MAX:
        text = f"a queue can have at most {QUEUE_TOPICS_MAX} topics"
        raise MetadataError(ErrorCode.POLICY_VIOLATION, text)
    topics = QueueTopics(tuple(existing), epoch)
    if topics == image.queues.get(group):
        return _UNCHANGED
    return Decision((QueueSet(group, topics),), None)
