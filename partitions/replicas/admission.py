"""Who may append to a partition, by the table of `metadata.settings.kinds`."""

from __future__ import annotations

from metadata.settings.kinds import TopicKind, TopicState, Writer
from partitions.errors import ErrorCode, KafkaError


def check_writer(topic: str, kind: TopicKind, state: TopicState, writer: Writer) -> None:
    """Raise KafkaError if the writer is refused. The message begins with `topic`."""
    for rules in (state, kind):
        if writer not in rules.writers and writer is not Writer.MARKER:
            advice = f": {rules.advice}" if rules.advice else ""
            raise KafkaError(ErrorCode[rules.error], f"{topic} is {rules.name}{advice}")
