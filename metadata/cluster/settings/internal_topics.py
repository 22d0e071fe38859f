"""Topics that belong to the brokers themselves.

Coordinators store their state in them and create them on first use. Their number of partitions
determines which coordinator is responsible for a group. So clients may read and describe them, and
change settings that delete no records; everything that would change their content is refused.
"""

CONSUMER_OFFSETS = "__consumer_offsets"
"""The topic of consumer groups and their committed offsets."""

TRANSACTION_STATE = "__transaction_state"
"""The topic of transactional ids and their transactions."""

SHARE_GROUP_STATE = "__share_group_state"
"""The topic that stores which records the share groups have acknowledged."""

INTERNAL_TOPICS = frozenset({CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE})
"""Kafka's names of internal topics."""

COMPACTED_TOPICS = INTERNAL_TOPICS
"""The `cleanup.policy` of these topics is always `compact`, even if an earlier release created
them."""


def is_internal(topic: str) -> bool:
    """Whether this is an internal topic."""
    return topic in INTERNAL_TOPICS
