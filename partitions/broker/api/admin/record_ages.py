"""Handles DescribeRecordAges, our own request for the age of groups' lag
(`partitions.broker.replicas.waiting_records`)."""

from typing import Final

from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_record_ages as schema

POSITIONS_MAX: Final = 100


def describe(
    services: AdminServices, context: RequestContext, request: schema.DescribeRecordAgesRequest
) -> schema.DescribeRecordAgesResponse:
    if len(request.positions) > POSITIONS_MAX:
        text = f"a request may have at most {POSITIONS_MAX} positions"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    ages = [_age(services, context, each) for each in request.positions]
    return schema.DescribeRecordAgesResponse(ages=ages)


def _age(
    services: AdminServices, context: RequestContext, position: schema.RecordPosition
) -> schema.RecordAge:
    try:
        services.access.require(context, Operation.DESCRIBE, topic_resource(position.topic))
        topic = services.image().topic(position.topic)
        replica = services.leadership.leading_replica(topic, position.partition)
    except KafkaError as error:
        return schema.RecordAge(error_code=error.code.value)
    found = services.configs.waiting_record(replica.group, position.offset)
    if found is None:
        return schema.RecordAge(error_code=ErrorCode.OFFSET_NOT_AVAILABLE.value)
    return schema.RecordAge(age_ms=-1 if found.age_ms is None else found.age_ms)
