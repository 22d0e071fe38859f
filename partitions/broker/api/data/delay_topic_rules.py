"""Applies the limits of a target topic to the delay topic that holds records for it until they are
due. A record that the target would refuse on delivery is thus refused when it is produced."""

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache

from metadata.cluster.image import MetadataImage
from metadata.cluster.settings import BrokerLayers, TopicConfig, topic_config
from partitions.broker.api.framework.leader_calls import BATCH_BYTES_MAX


class DelayTopicRules:
    """Combines a delay topic's settings with its targets'. A deleted target restricts nothing."""

    def __init__(
        self, image: Callable[[], MetadataImage], layers: Callable[[], BrokerLayers]
    ) -> None:
        self._image = image
        self._layers = layers

    def config(self, topic: str) -> TopicConfig:
        """Return a topic's effective settings, even if this broker has no replica of it."""
        return topic_config(self._image().topic_config(topic), self._layers(), topic)

    def for_producers(self, delay_topic: TopicConfig) -> TopicConfig:
        """Return the settings against which to validate the batches produced to a delay topic.

        They are the topic's own, plus the limits on batch sizes, keys and schemas of the target
        topics to which it will deliver the records.
        """
        return _joined(delay_topic, *self._targets(delay_topic).values())

    def subject_topics(self, topic: str, field: str) -> list[str]:
        """Return the names of the topics whose schema registry subjects are searched when the
        schema of a record's `field` ("key" or "value") is validated for `topic`.

        For an ordinary topic, that is the topic itself. A delay topic delivers to a target topic,
        which may be a delay topic again; the result is then the last target in this chain that
        validates schemas. If none does, it is the delay topic and its final target.
        """
        targets = self._targets(self.config(topic))
        setting = f"confluent_{field}_schema_validation"
        checking = [name for name, config in targets.items() if getattr(config, setting)]
        return checking[-1:] or [topic, *list(targets)[-1:]]

    def _targets(self, config: TopicConfig) -> dict[str, TopicConfig]:
        """Return, by name, the settings of every topic that a delay topic's records pass through
        when they are due. These are its target topic and, if that is a delay topic too, that
        topic's target, and so on. The chain never has a cycle."""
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
