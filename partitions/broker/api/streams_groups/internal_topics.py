"""Creates the internal topics of streams applications: repartition topics and changelogs."""

from collections.abc import Sequence

from metadata.cluster.image import MetadataImage
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import RequestContext, guarded
from partitions.broker.api.framework.controller_calls import ControllerCalls
from partitions.broker.api.framework.setting_permissions import require_setting_permissions
from partitions.broker.api.framework.topic_creation import (
    BY_DEFAULT,
    MAKING_MAX,
    TopicCreation,
    new_topic,
)
from partitions.broker.coordinators.groups.streams.topology import InternalTopic
from partitions.broker.security import CLUSTER, Operation, topic_resource
from partitions.protocol.errors import KafkaError

AGAIN_US = 10_000_000
"""The creation of an internal topic is not retried until this long after it has failed."""
SHOWN = 3
"""A heartbeat's status message names at most this many topics."""


class StreamsTopics:
    """Creates the internal topics of streams applications, and remembers recent failures."""

    def __init__(self, services: GroupServices, calls: ControllerCalls) -> None:
        self._services = services
        self._refused: dict[str, tuple[str, int]] = {}
        """By topic: why its creation failed, and the time of the next attempt."""
        self._creation = TopicCreation(
            calls, "cannot create a topic that a streams application needs"
        )

    def create(
        self,
        context: RequestContext,
        seen: MetadataImage,
        topics: Sequence[InternalTopic],
    ) -> str:
        """Start to create a Kafka Streams application's internal topics, with the client's
        permissions. Return a text to append to the heartbeat's status message: empty, or why some
        are not created.

        Their partition counts were derived from the source topics in the metadata snapshot `seen`,
        and are permanent. So if the cluster's topics have changed since that snapshot, nothing is
        created, and the next heartbeat tries again.
        """
        services = self._services
        if not services.access.is_allowed(context, Operation.CREATE, CLUSTER):
            denied = [
                topic.name
                for topic in topics
                if not services.access.is_allowed(
                    context, Operation.CREATE, topic_resource(topic.name)
                )
            ]
            if denied:
                return f"; the client may not create {', '.join(denied[:SHOWN])}"
        for topic in topics:
            owner = topic_resource(topic.name)
            try:
                require_setting_permissions(services, context, owner, topic.configs, is_new=True)
            except KafkaError as error:
                return f"; cannot create {topic.name}: {error.message}"
        delay_topics = [topic.name for topic in topics if DELAY_TARGET in dict(topic.configs)]
        if delay_topics:
            return f"; an internal topic cannot be a delay topic: {', '.join(delay_topics[:SHOWN])}"
        now_us = services.reactor.now_us()
        refused = {
            topic.name: self._refused[topic.name][0]
            for topic in topics
            if self._refused.get(topic.name, ("", 0))[1] > now_us
        }
        wanted = [each for each in topics if each.name not in refused]

        def caught_up(sure: bool) -> None:
            if sure and services.image().topics is seen.topics:
                self._begin(context, wanted)

        if wanted:
            services.catch_up(guarded(context, caught_up))
        reasons = [f"{name}: {reason}" for name, reason in list(refused.items())[:SHOWN]]
        return f"; cannot create {', '.join(reasons)}" if reasons else ""

    def _begin(self, context: RequestContext, topics: Sequence[InternalTopic]) -> None:
        for topic in topics:
            self._refused.pop(topic.name, None)

        def refused(name: str, reason: str) -> None:
            if len(self._refused) >= MAKING_MAX:
                self._refused.clear()
            self._refused[name] = reason, self._services.reactor.now_us() + AGAIN_US

        wanted = [
            new_topic(
                topic.name,
                topic.partitions,
                topic.replication_factor or BY_DEFAULT,
                dict(topic.configs),
            )
            for topic in topics
        ]
        self._creation.begin(wanted, context, refused)
