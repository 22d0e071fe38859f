"""Takes messages and watermarks from librdkafka's consumer."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message

POLL_S = 0.2


def arrived(client: Consumer, most: int) -> list[Message]:
    """Return up to `most` messages that librdkafka has already queued, or else wait briefly for
    one.

    librdkafka limits its queue in bytes. Waiting for `most` messages could collect any amount.
    """
    return client.consume(most, 0) or client.consume(1, POLL_S)


def fetched_watermarks(client: Consumer, partition: tuple[str, int]) -> tuple[int, int]:
    """Return the log start offset and the high watermark of the partition's latest Fetch response.

    This sends no request. An offset is negative if it is unknown.
    """
    from confluent_kafka import TopicPartition

    return client.get_watermark_offsets(TopicPartition(*partition), cached=True)
