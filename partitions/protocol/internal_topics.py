"""Keeps clients from changing internal topics, and from ruining the schema registry's topic."""

from metadata.cluster.settings.internal_topics import (
    CONSUMER_OFFSETS,
    INTERNAL_TOPICS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
)
from metadata.input.text import shell_word
from partitions.protocol.errors import ErrorCode, KafkaError

__all__ = [
    "CONSUMER_OFFSETS",
    "INTERNAL_TOPICS",
    "SHARE_GROUP_STATE",
    "TRANSACTION_STATE",
    "check_not_internal",
    "check_registry_can_go",
    "check_registry_can_grow",
]


def check_not_internal(topic: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION if `topic` is internal: clients change nothing in it.

    The code is Kafka's for appending to internal topics and for deleting records of them.
    """
    if topic in INTERNAL_TOPICS:
        raise KafkaError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"{topic} is an internal topic: clients may only read it",
        )


def check_registry_can_go(topic: str, cleanup_policy: str | None, *, is_copy: bool) -> None:
    """Raise POLICY_VIOLATION if the schema registry's topic is protected from deletion.

    The topic is protected while it is compacted. A copy that a restore or a mirror is still filling
    (`is_copy`) has served nobody, so it may be deleted.
    """
    if cleanup_policy == "compact" and not is_copy:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"{topic} has the schemas of the schema registry: without it, records that refer to a "
            "schema cannot be decoded. To delete it anyway, first run `quorate topic "
            f"alter {shell_word(topic)} --config cleanup.policy=delete`",
        )


def check_registry_can_grow(topic: str, cleanup_policy: str | None) -> None:
    """Raise POLICY_VIOLATION if the schema registry's topic is compacted, and so may be in use."""
    if cleanup_policy == "compact":
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"{topic} has the schemas of the schema registry, which only starts if that topic has "
            "one partition; partitions cannot be removed again",
        )
