"""Checks whether a topic's kind and state allow a writer to append to its partitions, or a client
to delete its records. The rules are in `metadata.settings.kinds`."""

from __future__ import annotations

from metadata.settings.kinds import PartitionWriter, TopicKind, TopicRules, TopicState
from partitions.errors import ErrorCode, KafkaError


def check_writer(topic: str, kind: TopicKind, state: TopicState, writer: PartitionWriter) -> None:
    """Raise KafkaError if the topic's state or kind does not admit `writer`. Transaction markers
    are always admitted. The message begins with `topic`."""
    for rules in (state, kind):
        if writer not in rules.writers and writer is not PartitionWriter.MARKER:
            raise _refusal(topic, rules)


def check_trim(topic: str, kind: TopicKind) -> None:
    """Raise KafkaError if clients may not delete the topic's records."""
    if not kind.can_be_trimmed:
        raise _refusal(topic, kind)


def _refusal(topic: str, rules: TopicRules) -> KafkaError:
    advice = f": {rules.advice}" if rules.advice else ""
    return KafkaError(ErrorCode[rules.error], f"{topic} is {rules.name}{advice}")
