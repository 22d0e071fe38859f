"""A delay topic stands for its target: it refuses at once what would be refused later."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache

from metadata.cluster.image import MetadataImage
from metadata.settings import BrokerLayers, TopicConfig, topic_config
from partitions.api.framework.leader_calls import BATCH_BYTES_MAX


class DelayTopicRules:
    """The rules of the topics that a delay topic's records pass. A deleted target has none."""

    def __init__(
        self, image: Callable[[], MetadataImage], layers: Callable[[], BrokerLayers]
    ) -> None:
        self._image = image
        self._layers = layers

    def config(self, topic: str) -> TopicConfig:
        """Return the settings in force of a topic that need not be on this broker."""
        return topic_config(self._image().topic_config(topic), self._layers(), topic)

    def for_producers(self, delay_topic: TopicConfig) -> TopicConfig:
        """Return a delay topic's settings with the sizes, keys and schemas that its targets
        demand."""
        return _joined(delay_topic, *self._targets(delay_topic).values())

    def subject_topics(self, topic: str, field: str) -> list[str]:
        """Return the topics of whose subjects one must have the schema of a "key" or a "value".
        If only the delay topic checks schemas, the target's serve as well as its own."""
        targets = self._targets(self.config(topic))
        setting = f"confluent_{field}_schema_validation"
        checking = [name for name, config in targets.items() if getattr(config, setting)]
        return checking[-1:] or [topic, *list(targets)[-1:]]

    def _targets(self, config: TopicConfig) -> dict[str, TopicConfig]:
        """A target can be a delay topic itself. Delay topics form no circle, so the walk ends."""
        found, topics = {}, self._image().topics
        while (target := topics.get(bytes.fromhex(config.delay_target_id))) is not None:
            config = found[target.name] = self.config(target.name)
        return found


@lru_cache(maxsize=1024)
def _joined(delay_topic: TopicConfig, *targets: TopicConfig) -> TopicConfig:
    sizes = [each.max_message_bytes for each in (delay_topic, *targets)]
    delay_topic = replace(delay_topic, max_message_bytes=min(*sizes, BATCH_BYTES_MAX))
    for target in targets:
        if target.compacts:
            delay_topic = replace(delay_topic, cleanup_policy=target.cleanup_policy)
        if target.confluent_key_schema_validation:
            delay_topic = replace(
                delay_topic,
                confluent_key_schema_validation=True,
                confluent_key_subject_name_strategy=target.confluent_key_subject_name_strategy,
            )
        if target.confluent_value_schema_validation:
            delay_topic = replace(
                delay_topic,
                confluent_value_schema_validation=True,
                confluent_value_subject_name_strategy=target.confluent_value_subject_name_strategy,
            )
    return delay_topic
