"""Errors of a partition's log caused by the client. Disk errors are raftlog's CorruptLog."""

from partitions.protocol.errors import ErrorCode, KafkaError

ADVICE = "It has changed since it was written: this replica must not vote"
"""The message of a CorruptLog ends with this sentence if a file's bytes differ from those that were
written."""


class OffsetOutOfRange(KafkaError):
    """The requested offset is below the log start or beyond the end."""

    def __init__(self, offset: int, low: int, high: int) -> None:
        super().__init__(
            ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {offset} is outside of {low}..{high}"
        )


class OutOfOrderSequence(KafkaError):
    """A batch does not follow its producer's last one: a batch in between is missing."""

    def __init__(self, text: str) -> None:
        super().__init__(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, text)


class InvalidProducerEpoch(KafkaError):
    """A producer with a newer epoch has written: this one is fenced."""

    def __init__(self, text: str) -> None:
        super().__init__(ErrorCode.INVALID_PRODUCER_EPOCH, text)
