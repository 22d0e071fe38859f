"""The topics of the cluster that a member of a group may subscribe to."""

from __future__ import annotations

from collections.abc import Mapping

from partitions.api.consumer_groups.services import GroupServices
from partitions.api.consumer_groups.topic_patterns import matching
from partitions.api.framework.context import RequestContext
from partitions.security import Operation, topic_resource


class VisibleTopics:
    """The topics as one client may see them, for `ConsumerGroup`."""

    def __init__(self, services: GroupServices, context: RequestContext) -> None:
        self._services = services
        self._context = context
        self._image = services.image()
        self.image = self._image.position.index
        self.time_ms = services.reactor.wall_ms()
        self.ids: Mapping[str, bytes] = self._image.topic_ids

    def size(self, topic_id: bytes) -> int:
        return len(self._image.topics[topic_id].partitions)

    def matching(self, pattern: str) -> frozenset[str]:
        services = self._services
        found = matching(pattern, self.ids)
        return frozenset(
            [
                name
                for name in found
                if services.access.is_allowed(
                    self._context, Operation.DESCRIBE, topic_resource(name)
                )
            ]
        )
