"""Dead letters for tests of replays."""

from partitions.protocol.records import Record


def dead_letter(topic, value, partition=b"0"):
    return Record(
        value=value, headers=(("__dlq.errors.topic", topic), ("__dlq.errors.partition", partition))
    )
