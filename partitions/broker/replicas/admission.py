"""Checks whether a writer (such as a producer or a coordinator) may append to a topic, and whether
a client may delete its records. That depends on the topic's kind, such as internal, and on its
state, such as being restored. The rules are in `metadata.cluster.settings.kinds`."""

from metadata.cluster.settings.kinds import PartitionWriter, TopicKind, TopicRules, TopicState
from partitions.protocol.errors import ErrorCode, KafkaError


def check_writer(topic: str, kind: TopicKind, state: TopicState, writer: PartitionWriter) -> None:
    """Raise KafkaError if `writer` (such as a producer) may not append to a topic of this `kind`
    (such as internal) in this `state` (such as being restored). Transaction markers are always
    allowed. The error message begins with `topic`."""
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
