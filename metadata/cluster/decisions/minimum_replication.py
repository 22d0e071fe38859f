"""Enforces `min.replication.factor` on new topics, and on reassignments that remove replicas.

Internal topics are exempt, because they have settings of their own, and consumers need them. A
topic that is already below the minimum may still move, and get more partitions or replicas.
"""

from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.settings.brokers import MIN_REPLICATION_FACTOR
from metadata.cluster.settings.effective import BrokerLayers, broker_value
from metadata.cluster.settings.internal_topics import INTERNAL_TOPICS


def minimum_of(broker: BrokerLayers) -> int:
    """Return the minimum replication factor in a broker's settings. 1 means that there is none."""
    value = broker_value(MIN_REPLICATION_FACTOR, broker)
    assert isinstance(value, int)
    return value


def check_new_topic(topic: str, factor: int, minimum: int, brokers: int) -> None:
    """Raise INVALID_REPLICATION_FACTOR if a new topic would have too few replicas, or if a cluster
    with this number of `brokers` cannot meet the minimum at all."""
    if minimum == 1 or topic in INTERNAL_TOPICS:
        return
    if minimum > brokers:
        raise MetadataError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"{MIN_REPLICATION_FACTOR}={minimum} cannot be met with {brokers} brokers: add "
            "brokers, or lower that setting",
        )
    if factor < minimum:
        raise _too_few(factor, minimum)


def check_reassignment(topic: str, before: int, after: int, minimum: int) -> None:
    """Raise INVALID_REPLICATION_FACTOR if a partition would lose replicas, and keep too few."""
    if after < min(before, minimum) and topic not in INTERNAL_TOPICS:
        raise _too_few(after, minimum)


def _too_few(factor: int, minimum: int) -> MetadataError:
    return MetadataError(
        ErrorCode.INVALID_REPLICATION_FACTOR,
        f"replication factor {factor} is below the cluster's {MIN_REPLICATION_FACTOR}={minimum}",
    )
