"""Keeps a client from writing through a delay topic to a topic that it may not write to."""

from collections.abc import Iterator

from metadata.cluster.decisions.delays import target_of
from metadata.cluster.image import MetadataImage
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.framework.services import BaseServices
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError


def targets_of(image: MetadataImage, topic: str) -> Iterator[str]:
    """Yield every topic that the records of `topic` will be delivered to, if it is a delay topic.
    A target that was deleted counts by its name."""
    configs = image.topic_config(topic)
    while name := configs.get(DELAY_TARGET):
        yield name
        target = target_of(image, configs)
        configs = {} if target is None else image.topic_config(target.name)


def require_write_on_targets(services: BaseServices, context: RequestContext, topic: str) -> None:
    """Raise KafkaError unless the client may write to all of `targets_of` the topic."""
    for name in targets_of(services.image(), topic):
        if not services.access.may_access(context, Operation.WRITE, topic_resource(name)):
            text = f"{topic} delivers its records to the topic {name}, so this needs WRITE on that"
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, text)
