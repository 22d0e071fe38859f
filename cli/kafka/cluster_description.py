"""The brokers, topics and feature level of the cluster, as one broker knows them."""

from __future__ import annotations

from typing import Any, NamedTuple

from cli.kafka.connection import Unavailable, refused
from cli.shared_options import Address
from metadata.cluster.feature_levels import LEVEL_FEATURE
from partitions import wire
from partitions.client_connection import Connection
from partitions.errors import ErrorCode

METADATA_VERSION = 7
OLD_METADATA_VERSION = 1
DESCRIBE_VERSION = 2
UPDATE_TIMEOUT_MS = 30_000
VERSIONS_VERSION, UPDATE_VERSION = 3, 1


def metadata(connection: Connection) -> Any:
    """The Metadata response with the running brokers and all topics, without the leaders that the
    broker has only guessed: those without an epoch."""
    types = wire.messages(wire.ApiKey.METADATA)
    question = types.MetadataRequest(topics=None, allow_auto_topic_creation=False)
    answer = connection.call(wire.ApiKey.METADATA, METADATA_VERSION, question)
    parts = [part for topic in answer.topics for part in topic.partitions]
    guessed = [part for part in parts if part.leader_epoch < 0 <= part.leader_id]
    for part in guessed:
        part.leader_id, part.error_code = -1, ErrorCode.LEADER_NOT_AVAILABLE.value
    if guessed:
        up = running(connection) | {part.leader_id for part in parts}
        answer.brokers = [broker for broker in answer.brokers if broker.node_id in up]
    return answer


def running(connection: Connection) -> frozenset[int]:
    """The ids of the running brokers. Every Kafka server answers this."""
    question = wire.messages(wire.ApiKey.METADATA).MetadataRequest(topics=[])
    answer = connection.call(wire.ApiKey.METADATA, OLD_METADATA_VERSION, question)
    return frozenset([broker.node_id for broker in answer.brokers])


def describe(connection: Connection) -> Any:
    """The DescribeCluster response, with fenced brokers. Raises Unavailable."""
    types = wire.messages(wire.ApiKey.DESCRIBE_CLUSTER)
    question = types.DescribeClusterRequest(include_fenced_brokers=True)
    answer = connection.call(wire.ApiKey.DESCRIBE_CLUSTER, DESCRIBE_VERSION, question)
    if answer.error_code:
        raise refused(answer.error_code, answer.error_message)
    return answer


def brokers(connection: Connection) -> dict[int, Address]:
    """The addresses of all brokers by node id. Raises Unavailable."""
    return {each.broker_id: Address(each.host, each.port) for each in describe(connection).brokers}


def running_brokers(connection: Connection) -> dict[int, Address]:
    """The same of those that run. Raises Unavailable."""
    up = running(connection)
    return {node: address for node, address in brokers(connection).items() if node in up}


class Levels(NamedTuple):
    """The cluster's feature level, and the highest one that the queried broker supports."""

    present: int
    highest: int


def levels(connection: Connection) -> Levels | None:
    """None if the broker has no feature levels: it runs the first release, or is no quorate."""
    types = wire.messages(wire.ApiKey.API_VERSIONS)
    question = types.ApiVersionsRequest(
        client_software_name="quorate-cli", client_software_version="1"
    )
    answer = connection.call(wire.ApiKey.API_VERSIONS, VERSIONS_VERSION, question)
    present = _named(answer.finalized_features)
    highest = _named(answer.supported_features)
    if present is None or highest is None:
        return None
    return Levels(present.max_version_level, highest.max_version)


def _named(features: Any) -> Any:
    return next((each for each in features if each.name == LEVEL_FEATURE), None)


def raise_level(connection: Connection, *, validate_only: bool) -> Levels:
    """Raise the level to the highest one of this broker; the levels before that. Raises
    Unavailable."""
    found = levels(connection)
    if found is None:
        raise Unavailable("this broker runs an earlier release: upgrade all brokers first")
    types = wire.messages(wire.ApiKey.UPDATE_FEATURES)
    update = types.FeatureUpdateKey(feature=LEVEL_FEATURE, max_version_level=found.highest)
    question = types.UpdateFeaturesRequest(
        timeout=UPDATE_TIMEOUT_MS, feature_updates=[update], validate_only=validate_only
    )
    answer = connection.call(wire.ApiKey.UPDATE_FEATURES, UPDATE_VERSION, question)
    if answer.error_code:
        raise refused(answer.error_code, answer.error_message)
    return found
