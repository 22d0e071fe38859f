"""Handles DescribeCluster (60), which lists the brokers and the controller for administration
tools."""

from metadata.cluster.image import MetadataImage
from partitions.broker.api.discovery.metadata import broker_list, controller_node, reachable_brokers
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.authorization import NOT_ASKED
from partitions.broker.api.framework.context import RequestContext
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_cluster as schema
from partitions.protocol.wire import metadata as listing
from raftlog.addresses import NO_ADDRESS

BROKERS, CONTROLLERS = 1, 2
"""A request's `endpoint_type` is 1 if it is meant for a broker, and 2 for a controller's own port
(KIP-919)."""


def handle(
    services: DiscoveryServices, context: RequestContext, request: schema.DescribeClusterRequest
) -> schema.DescribeClusterResponse:
    """Describe the brokers and the controller as Metadata does, adding fenced brokers if
    requested."""
    if request.endpoint_type != BROKERS:
        is_known = request.endpoint_type == CONTROLLERS
        raise KafkaError(
            ErrorCode.MISMATCHED_ENDPOINT_TYPE if is_known else ErrorCode.UNSUPPORTED_ENDPOINT_TYPE,
            f"endpoint_type is {request.endpoint_type}; this is a broker's listener (1)",
        )
    image = services.image()
    live = broker_list(services, context.listener)
    shown = live
    if request.include_fenced_brokers:
        shown = _registered(image, context.listener)
    operations = NOT_ASKED
    if request.include_cluster_authorized_operations:
        operations = services.access.operations_on_cluster(context)
    return schema.DescribeClusterResponse(
        error_code=0,
        error_message=None,
        endpoint_type=BROKERS,
        cluster_id=services.cluster_id,
        controller_id=controller_node(services, live),
        brokers=[
            schema.DescribeClusterBroker(
                broker_id=node,
                host=entry.host,
                port=entry.port,
                rack=entry.rack,
                is_fenced=image.brokers[node].fenced or services.partitions.has_stopped(node),
            )
            for node, entry in shown.items()
        ],
        cluster_authorized_operations=operations,
    )


def _registered(image: MetadataImage, listener: str) -> dict[int, listing.MetadataResponseBroker]:
    """Return the brokers of `listener`, fenced or not, by id.

    One that has not registered since a restore is included without an address, so that an operator
    can still replace or remove it.
    """
    found = reachable_brokers(image.brokers.values(), listener)
    host, port = NO_ADDRESS
    for node, broker in image.brokers.items():
        if not broker.has_listeners:
            rack = broker.registration.rack
            found[node] = listing.MetadataResponseBroker(
                node_id=node, host=host, port=port, rack=rack
            )
    return dict(sorted(found.items()))
