"""Handles WriteTxnMarkers (27), which ends transactions in the partitions that this broker leads.

Our brokers have their own request for that (`coordinators.transactions.markers`). Kafka's tools use
this one to abort a hanging transaction, which no coordinator knows of.
"""

from functools import partial

from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.transactions.services import TransactionServices
from partitions.broker.coordinators.transactions.transaction import BUMPS_EPOCH
from partitions.broker.security import CLUSTER, Operation
from partitions.broker.storage import TransactionEnd
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import write_txn_markers as schema

TIMEOUT_US = 10_000_000


def handle(
    services: TransactionServices, context: RequestContext, request: schema.WriteTxnMarkersRequest
) -> Answer[schema.WriteTxnMarkersResponse]:
    """Write a commit or abort marker to each partition, and respond once all are committed."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    gather: Gather[schema.WriteTxnMarkersResponse] = Gather()
    body = _body(request, ErrorCode.REQUEST_TIMED_OUT)

    def done(answer: schema.WritableTxnMarkerPartitionResult, error: ErrorCode) -> None:
        answer.error_code = error.value
        gather.arrived()

    for marker, result in zip(request.markers, body.markers, strict=True):
        end = TransactionEnd(
            marker.producer_id,
            marker.producer_epoch,
            max(0, marker.coordinator_epoch),
            marker.transaction_result,
            marker.transaction_version >= BUMPS_EPOCH,
        )
        for topic in result.topics:
            for answer in topic.partitions:
                gather.expect()
                partition = (topic.name, answer.partition_index)
                services.markers.write(partition, end, guarded(context, partial(done, answer)))
    producers = {marker.producer_id for marker in request.markers}
    services.access.audit.changed(context, [(f"producer:{each}", "STARTED") for each in producers])
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def _body(
    request: schema.WriteTxnMarkersRequest, error: ErrorCode
) -> schema.WriteTxnMarkersResponse:
    return schema.WriteTxnMarkersResponse(
        markers=[
            schema.WritableTxnMarkerResult(
                producer_id=marker.producer_id,
                topics=[
                    schema.WritableTxnMarkerTopicResult(
                        name=topic.name,
                        partitions=[
                            schema.WritableTxnMarkerPartitionResult(
                                partition_index=number, error_code=error.value
                            )
                            for number in topic.partition_indexes
                        ],
                    )
                    for topic in marker.topics
                ],
            )
            for marker in request.markers
        ]
    )


def refuse(
    context: RequestContext, request: schema.WriteTxnMarkersRequest, error: KafkaError
) -> schema.WriteTxnMarkersResponse:
    """Build a response in which every requested partition has this error."""
    return _body(request, error.code)
