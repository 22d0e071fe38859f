"""Hides the names of topics that a user may not describe, in the responses to admin requests that
cover the whole cluster, such as the health report."""

from metadata.input.partition_names import HIDDEN, hidden_number
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.security import Operation, topic_resource


class TopicFilter:
    """Decides which topic names one request may see, asking the authorizer once for each."""

    def __init__(self, services: AdminServices, context: RequestContext) -> None:
        self._services = services
        self._context = context
        self._allowed: dict[str, bool] = {}

    def allows(self, topic: str) -> bool:
        """Return whether the user may describe this topic."""
        if topic not in self._allowed:
            self._allowed[topic] = self._services.access.is_allowed(
                self._context, Operation.DESCRIBE, topic_resource(topic)
            )
        return self._allowed[topic]

    def place(self, topic: str, number: int) -> tuple[str, int]:
        """Return the topic name and partition number to show to the user. For a topic that the user
        may not describe, return the placeholder "(hidden)" and a substitute number."""
        if self.allows(topic):
            return topic, number
        found = self._services.image().topic(topic)
        if found is None or number >= len(found.partitions):
            return HIDDEN, 0
        return HIDDEN, hidden_number(found.partitions[number].group)
