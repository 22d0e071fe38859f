"""Which topics are created when a client requests their metadata (auto.create.topics.enable).

As in Kafka the response does not wait for them: a topic is unknown until it can be used, and the
client retries.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from metadata.cluster.decisions.topics import name_fault
from partitions.api.discovery.services import DiscoveryServices
from partitions.api.framework.context import RequestContext
from partitions.internal_topics import INTERNAL_TOPICS
from partitions.security import CLUSTER, Operation
from partitions.security import topic_resource as _topic
from partitions.wire import metadata as schema

AUTO_CREATE_MAX = 100
"""Topics that one Metadata request may create."""


class Missing(NamedTuple):
    """Requested topics that do not exist, by whether the client may create them."""

    creatable: Sequence[str] = ()
    refused: frozenset[str] = frozenset()


def missing(
    services: DiscoveryServices,
    context: RequestContext,
    request: schema.MetadataRequest,
    wanted: list[schema.MetadataRequestTopic] | None,
) -> Missing:
    """The topics that this request is to create, without duplicates."""
    if not wanted or not request.allow_auto_topic_creation:
        return Missing()
    if not services.settings.auto_create_topics:
        return Missing()
    image = services.image()
    named = [w.name for w in wanted if w.name is not None and not any(w.topic_id)]
    names = [name for name in named if image.topic(name) is None]
    possible = [n for n in dict.fromkeys(names) if n not in INTERNAL_TOPICS and not name_fault(n)]
    if not possible:
        return Missing()
    known = [
        n for n in possible if services.access.is_allowed(context, Operation.DESCRIBE, _topic(n))
    ]
    if services.access.is_allowed(context, Operation.CREATE, CLUSTER):
        return Missing(known[:AUTO_CREATE_MAX])
    allowed = [n for n in known if services.access.may_access(context, Operation.CREATE, _topic(n))]
    return Missing(allowed[:AUTO_CREATE_MAX], frozenset(known).difference(allowed))
