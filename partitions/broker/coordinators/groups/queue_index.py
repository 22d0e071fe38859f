"""Looks up the queues of the cluster's metadata by their topics."""

from collections.abc import Callable, Mapping, Sequence

from metadata.cluster.image import MetadataImage
from metadata.cluster.records import ConfigResource, ConfigResourceType, QueueTopics
from metadata.cluster.settings.consistency import DEAD_LETTERS


class QueueIndex:
    """Tables that are built when they are needed, and again after the metadata has changed."""

    def __init__(self, image: Callable[[], MetadataImage]) -> None:
        self._image = image
        self._configs: Mapping[ConfigResource, Mapping[str, str]] = {}
        self._queues: Mapping[str, QueueTopics] = {}
        self._groups: list[str] = []
        self._unrecorded: list[str] = []
        self._readers: dict[bytes, list[str]] = {}

    def groups(self) -> Sequence[str]:
        """Return the groups that have a dead-letter topic."""
        self._update()
        return self._groups

    def unrecorded(self) -> Sequence[str]:
        """Return those of them whose topics are not recorded yet."""
        self._update()
        return self._unrecorded

    def readers(self, topic_id: bytes) -> Sequence[str]:
        """Return the groups for which this topic is recorded."""
        self._update()
        return self._readers.get(topic_id, ())

    def _update(self) -> None:
        image = self._image()
        if image.configs is self._configs and image.queues is self._queues:
            return
        if image.configs is not self._configs:
            self._groups = [
                resource.name
                for resource, own in image.configs.items()
                if resource.type is ConfigResourceType.GROUP and own.get(DEAD_LETTERS)
            ]
        if image.queues is not self._queues:
            self._readers = {}
            for group, topics in image.queues.items():
                for topic_id in topics.ids:
                    self._readers.setdefault(topic_id, []).append(group)
        self._unrecorded = [group for group in self._groups if group not in image.queues]
        self._configs, self._queues = image.configs, image.queues
