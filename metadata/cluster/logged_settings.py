"""Reads the topics' settings from a starting broker's metadata log, including entries that may not
be committed.

A starting broker only knows the metadata in its last snapshot, until a controller is elected and
tells it which later entries are committed. But before that, it already replays the partitions' logs
and appends as a follower. For that it needs `segment.bytes`, which any of the later entries may
have set. Such an entry may never be committed, so nothing that clients see or that deletes data may
depend on these settings.
"""

from collections.abc import Mapping, Sequence

from metadata.cluster.codec import settings_in
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import ConfigResource, ConfigResourceType, TopicCreated
from metadata.cluster.settings import TopicConfig, topic_config
from raftlog.types import Entry, EntryKind


class LoggedSettings:
    """Tracks the topics' settings in a starting broker's metadata log, including uncommitted
    entries."""

    def __init__(self, static: Mapping[str, str], node: int) -> None:
        """Start without any dynamic settings. `static` has the settings that broker `node` got from
        its file, environment and flags, which supply the topics' defaults."""
        self._configs: dict[ConfigResource, Mapping[str, str]] = {}
        self._image = MetadataImage(configs=self._configs)
        self._broker = LiveSettings(static, node, lambda: self._image)
        self._topics: dict[str, TopicConfig] = {}

    def begin(self, snapshot: MetadataImage) -> None:
        """Start from the settings in the snapshot that precedes the log's entries."""
        self._configs.update(snapshot.configs)
        self._forget()

    def _forget(self) -> None:
        """Drop what was derived from the settings. `LiveSettings` does so for a new image."""
        self._topics.clear()
        self._image = MetadataImage(configs=self._configs)

    def add(self, entries: Sequence[Entry]) -> None:
        """Apply the changes of settings in the next entries of the metadata log."""
        for entry in entries:
            if entry.kind is EntryKind.DATA:
                for record in settings_in(entry.payload):
                    self._forget()
                    if isinstance(record, TopicCreated):  # a deleted topic may have had this name
                        self._configs.pop(
                            ConfigResource(ConfigResourceType.TOPIC, record.name), None
                        )
                        continue
                    resource = ConfigResource(record.resource_type, record.resource_name)
                    values = self._configs[resource] = dict(self._image.config(resource))
                    if record.value is None:
                        values.pop(record.key, None)
                    else:
                        values[record.key] = record.value

    def of_topic(self, name: str) -> TopicConfig:
        """Return the topic's effective settings: its own, and the broker's defaults for the
        rest."""
        config = self._topics.get(name)
        if config is None:
            own = self._image.topic_config(name)
            config = self._topics[name] = topic_config(own, self._broker.layers(), name)
        return config
