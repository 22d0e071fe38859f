"""Handles ListClients, our own request behind `quorate client list`."""

from collections import Counter
from itertools import repeat

from metadata.input.partition_names import HIDDEN
from partitions.broker.api.admin.hidden_topics import TopicFilter
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.client_traffic import OTHER_TOPICS, ClientKey, ClientUsage
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.listings import Rows, answer_listing
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.wire import list_clients as schema


def handle(
    services: AdminServices, context: RequestContext, request: schema.ListClientsRequest
) -> Answer[schema.ListClientsResponse]:
    """Handle ListClients: the clients that are connected, or have been within the last minute."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    return answer_listing(
        services,
        services.listing_queue,
        context,
        request,
        lambda: _rows(services, TopicFilter(services, context)),
        lambda rows: schema.ListClientsResponse(clients=rows),
    )


def _rows(services: AdminServices, shown: TopicFilter) -> Rows[schema.ListedClient]:
    """Yield a row for each client, and None for each connection, usage and topic that is added."""
    usages, seconds = services.client_traffic.recent()
    sums: dict[ClientKey, ClientUsage] = {}
    connections: Counter[ClientKey] = Counter()
    for meter in list(services.client_traffic.connections):
        key = meter.usage.key
        connections[key] += 1
        sums.setdefault(key, ClientUsage(key)).software = meter.usage.software
        yield None
    for usage in usages:
        sums.setdefault(usage.key, ClientUsage(usage.key)).add(usage)
        yield from repeat(None, 1 + len(usage.written) + len(usage.read))

    def rates(topics: dict[str, int]) -> list[schema.TopicRate]:
        named: Counter[str] = Counter()
        for topic, size in topics.items():
            named[topic if topic == OTHER_TOPICS or shown.allows(topic) else HIDDEN] += size
        return [schema.TopicRate(topic=t, byte_rate=size / seconds) for t, size in named.items()]

    for key, usage in sums.items():
        age_us = services.reactor.now_us() - usage.last_error_us if usage.errors else 0
        yield schema.ListedClient(
            user=key.user,
            client_id=key.client_id,
            host=key.host,
            software_name=usage.software[0],
            software_version=usage.software[1],
            connections=connections[key],
            connection_rate=usage.connects / seconds,
            request_rate=usage.requests / seconds,
            byte_rate_in=usage.bytes_in / seconds,
            byte_rate_out=usage.bytes_out / seconds,
            throttled_ms=usage.throttled_us // 1000,
            writes=rates(usage.written),
            reads=rates(usage.read),
            errors=usage.errors,
            last_error=usage.last_error,
            last_error_age_ms=age_us // 1000,
            groups=sorted(key.groups),
        )
        yield from repeat(None, len(usage.written) + len(usage.read) + len(key.groups))
