"""Handles CreateTopics (19), DeleteTopics (20) and CreatePartitions (37) through the controller.

Any broker accepts these requests. There is one result for each requested topic, in the same order,
because some clients abort if one is missing or repeated. Invalid items (an unknown topic, a
duplicate, a missing permission) are refused here, and only the others are forwarded.
"""

from collections import Counter
from collections.abc import Mapping
from functools import partial
from typing import Any

from metadata.cluster.decisions.topics import PARTITIONS_PER_REQUEST_MAX
from metadata.cluster.image import Topic
from metadata.cluster.quorum.controller_operations import (
    CREATE_PARTITIONS,
    CREATE_TOPICS,
    DELETE_TOPICS,
)
from metadata.cluster.settings import ConfigSource
from metadata.cluster.settings.brokers import MIN_REPLICATION_FACTOR
from metadata.cluster.settings.kinds import FILLING, state_of
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import (
    Mutations,
    RequestItems,
)
from partitions.broker.api.framework.setting_permissions import require_setting_permissions
from partitions.broker.security import CLUSTER, Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import (
    check_not_internal,
    check_registry_can_go,
    check_registry_can_grow,
)
from partitions.protocol.wire import create_partitions, create_topics, delete_topics

NO_ID = bytes(16)
BY_DEFAULT = -1


def create(
    services: AdminServices, context: RequestContext, request: create_topics.CreateTopicsRequest
) -> Answer[create_topics.CreateTopicsResponse]:
    """Create topics, or with `validate_only` only check the request."""
    times = Counter(topic.name for topic in request.topics)
    items = RequestItems[create_topics.CreatableTopicResult]()
    for topic in {each.name: each for each in request.topics}.values():
        answer = create_topics.CreatableTopicResult(
            name=topic.name, error_code=0, error_message=None
        )
        try:
            _check_create(services, context, topic, times[topic.name])
            items.ask(answer, _creation(topic), f"topic:{topic.name}")
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    body = create_topics.CreateTopicsResponse(topics=items.answers)
    given = {item["name"]: item["configs"] for item in items.asked}
    return services.calls.forward(
        context,
        CREATE_TOPICS,
        {"validate_only": request.validate_only},
        items,
        body,
        request.timeout,
        lambda answer, values: _show_created(services, context, answer, values, given[answer.name]),
        Mutations(partial(_created, services), 6),
        partial(_show_minimum, services),
    )


def _show_minimum(services: AdminServices, answer: create_topics.CreatableTopicResult) -> None:
    """Put the cluster's minimum, if it has one, into the refusal of a replication factor."""
    if answer.error_code == ErrorCode.INVALID_REPLICATION_FACTOR:
        minimum = int(services.configs.of_broker()[MIN_REPLICATION_FACTOR].text or 1)
        if minimum > 1:
            answer.replication_factor = minimum


def _check_create(
    services: AdminServices,
    context: RequestContext,
    topic: create_topics.CreatableTopic,
    times: int,
) -> None:
    if times > 1:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"topics: {topic.name} is listed {times} times")
    check_not_internal(topic.name)
    resource = topic_resource(topic.name)
    services.access.require(context, Operation.CREATE, CLUSTER, resource)
    given = [(config.name, config.value) for config in topic.configs]
    require_setting_permissions(services, context, resource, given, is_new=True)
    if topic.assignments and (
        topic.num_partitions != BY_DEFAULT or topic.replication_factor != BY_DEFAULT
    ):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            "num_partitions and replication_factor must be -1 when assignments are given",
        )


def _creation(topic: create_topics.CreatableTopic) -> dict[str, Any]:
    """Return the controller's arguments for creating `topic`."""
    configs: dict[str, str] = {}
    for config in topic.configs:
        if config.value is None:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"configs: {config.name} has no value")
        configs[config.name] = config.value
    return {
        "name": topic.name,
        "partitions": topic.num_partitions,
        "replication_factor": topic.replication_factor,
        "assignments": _assignments(topic),
        "configs": configs,
    }


def _assignments(topic: create_topics.CreatableTopic) -> list[list[int]]:
    """Return each partition's broker ids, by index. The request may list them in any order."""
    by_index = {a.partition_index: list(a.broker_ids) for a in topic.assignments}
    count = len(topic.assignments)
    if sorted(by_index) != list(range(count)):
        raise KafkaError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"assignments: partitions must be 0 to {count - 1}, each once",
        )
    return [by_index[index] for index in range(count)]


def _show_created(
    services: AdminServices,
    context: RequestContext,
    answer: create_topics.CreatableTopicResult,
    values: Mapping[str, Any],
    given: Mapping[str, str],
) -> None:
    """Write a new topic's id, size, replication factor and settings into `answer`.

    `given` has the request's settings, which the metadata lacks after `validate_only`.
    """
    answer.topic_id = values.get("topic_id", NO_ID)
    resource = topic_resource(answer.name)
    if not services.access.is_allowed(context, Operation.DESCRIBE_CONFIGS, resource):
        answer.topic_config_error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED.value
        return
    answer.num_partitions = values.get("partitions", -1)
    answer.replication_factor = values.get("replication_factor", -1)
    answer.configs = [
        create_topics.CreatableTopicConfigs(
            name=name,
            value=entry.definition.shown(given[name]) if name in given else entry.text,
            read_only=entry.read_only,
            config_source=int(ConfigSource.DYNAMIC_TOPIC if name in given else entry.source),
            is_sensitive=False,
        )
        for name, entry in services.configs.of_topic(answer.name).items()
    ]


def delete(
    services: AdminServices, context: RequestContext, request: delete_topics.DeleteTopicsRequest
) -> Answer[delete_topics.DeleteTopicsResponse]:
    """Delete topics by name, or from version 6 by name or id."""
    if not services.settings.delete_topics:
        text = "topics cannot be deleted, because delete.topic.enable is false"
        raise KafkaError(ErrorCode.TOPIC_DELETION_DISABLED, text)
    times = Counter(_deletions(request))
    image, items = services.image(), RequestItems[delete_topics.DeletableTopicResult]()
    for name, topic_id in times:
        named = image.topics.get(topic_id) if name is None else None
        if named is not None and times[named.name, NO_ID] == times[name, topic_id] == 1:
            continue  # it is refused under its name
        answer = delete_topics.DeletableTopicResult(name=name, topic_id=topic_id, error_code=0)
        try:
            if times[name, topic_id] > 1:
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST, "the topic is duplicated in the request"
                )
            topic = _found(services, context, name, topic_id)
            answer.name, answer.topic_id = topic.name, topic.topic_id
            if name is not None and times[None, topic.topic_id]:
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST,
                    "the topic is given by name and by id: give only one of them",
                )
            _check_not_registry(services, topic)
            items.ask(answer, {"topic_id": topic.topic_id}, f"topic:{topic.name}")
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    body = delete_topics.DeleteTopicsResponse(responses=items.answers)
    quota = Mutations(partial(_deleted, services), 5)
    return services.calls.forward(
        context, DELETE_TOPICS, {}, items, body, request.timeout, mutations=quota
    )


def _check_not_registry(services: AdminServices, topic: Topic) -> None:
    if topic.name == services.settings.schemas_topic:
        policy = services.configs.of_topic(topic.name)["cleanup.policy"].text
        is_copy = state_of(services.image().topic_config(topic.name)) is FILLING
        check_registry_can_go(topic.name, policy, is_copy=is_copy)


def _deletions(request: delete_topics.DeleteTopicsRequest) -> list[tuple[str | None, bytes]]:
    """Return each topic's name (or None) and id (or zeros), in any version of the request."""
    by_name: list[tuple[str | None, bytes]] = [(name, NO_ID) for name in request.topic_names]
    return by_name + [(topic.name, topic.topic_id) for topic in request.topics]


def _found(
    services: AdminServices, context: RequestContext, name: str | None, topic_id: bytes
) -> Topic:
    """Return the topic to delete. Raise KafkaError if it is unknown or may not be deleted."""
    if (name is None) == (topic_id == NO_ID):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "give either the topic's name or its id")
    image = services.image()
    topic = image.topics.get(topic_id) if name is None else image.topic(name)
    known = name if topic is None else topic.name
    if known is not None:
        resource = topic_resource(known)
        # A client that knows only the id must not learn that the topic exists, or its name.
        if name is None and not services.access.may_access(context, Operation.DESCRIBE, resource):
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, "no topic has this id")
        services.access.require(context, Operation.DELETE, resource)
        check_not_internal(known)
    if topic is None:
        by_id = name is None
        code = ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        raise KafkaError(code, "no topic has this id" if by_id else f"there is no topic {name}")
    return topic


def grow(
    services: AdminServices,
    context: RequestContext,
    request: create_partitions.CreatePartitionsRequest,
) -> Answer[create_partitions.CreatePartitionsResponse]:
    """Increase the number of partitions of topics."""
    times = Counter(topic.name for topic in request.topics)
    items = RequestItems[create_partitions.CreatePartitionsTopicResult]()
    for topic in {each.name: each for each in request.topics}.values():
        answer = create_partitions.CreatePartitionsTopicResult(name=topic.name, error_code=0)
        try:
            _check_growth(services, context, topic.name, times[topic.name])
            items.ask(answer, _growth(topic), f"topic:{topic.name} partitions={topic.count}")
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    body = create_partitions.CreatePartitionsResponse(results=items.answers)
    extra = {"validate_only": request.validate_only}
    quota = Mutations(partial(_added, services), 3)
    return services.calls.forward(
        context, CREATE_PARTITIONS, extra, items, body, request.timeout, mutations=quota
    )


def _growth(topic: create_partitions.CreatePartitionsTopic) -> dict[str, Any]:
    assignments = topic.assignments
    return {
        "name": topic.name,
        "count": topic.count,
        "assignments": assignments and [list(a.broker_ids) for a in assignments],
    }


def _check_growth(services: AdminServices, context: RequestContext, name: str, times: int) -> None:
    if times > 1:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"topics: {name} is listed {times} times")
    services.access.require(context, Operation.ALTER, topic_resource(name))
    check_not_internal(name)
    topic = services.image().topic(name)
    if topic is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic {name}")
    if name == services.settings.schemas_topic and len(topic.partitions) == 1:
        check_registry_can_grow(name, services.configs.of_topic(name)["cleanup.policy"].text)


# --- for clients' quotas: the partitions that an item creates or deletes


def _created(services: AdminServices, item: Mapping[str, Any]) -> int:
    count = len(item["assignments"]) or item["partitions"]
    if count == BY_DEFAULT:
        count = services.calls.default_partitions()
    return _possible(count)


def _deleted(services: AdminServices, item: Mapping[str, Any]) -> int:
    topic = services.image().topics.get(item["topic_id"])
    return 0 if topic is None else len(topic.partitions)


def _added(services: AdminServices, item: Mapping[str, Any]) -> int:
    topic = services.image().topic(item["name"])
    return _possible(item["count"] - (0 if topic is None else len(topic.partitions)))


def _possible(count: int) -> int:
    """Clamp a number of partitions to the range that the controller accepts."""
    return max(0, min(count, PARTITIONS_PER_REQUEST_MAX))


def refuse_create(
    context: RequestContext, request: create_topics.CreateTopicsRequest, error: KafkaError
) -> create_topics.CreateTopicsResponse:
    """Build a response in which every requested topic has this error."""
    return create_topics.CreateTopicsResponse(
        topics=[
            create_topics.CreatableTopicResult(
                name=topic.name, error_code=error.code.value, error_message=error.message
            )
            for topic in request.topics
        ]
    )


def refuse_delete(
    context: RequestContext, request: delete_topics.DeleteTopicsRequest, error: KafkaError
) -> delete_topics.DeleteTopicsResponse:
    """Build a response in which every requested topic has this error."""
    return delete_topics.DeleteTopicsResponse(
        responses=[
            delete_topics.DeletableTopicResult(
                name=name,
                topic_id=topic_id,
                error_code=error.code.value,
                error_message=error.message,
            )
            for name, topic_id in _deletions(request)
        ]
    )


def refuse_grow(
    context: RequestContext, request: create_partitions.CreatePartitionsRequest, error: KafkaError
) -> create_partitions.CreatePartitionsResponse:
    """Build a response in which every requested topic has this error."""
    return create_partitions.CreatePartitionsResponse(
        results=[
            create_partitions.CreatePartitionsTopicResult(
                name=topic.name, error_code=error.code.value, error_message=error.message
            )
            for topic in request.topics
        ]
    )
