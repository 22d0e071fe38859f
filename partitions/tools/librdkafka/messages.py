"""Takes messages and watermarks from librdkafka's consumer, and headers from these messages."""

from __future__ import annotations

from operator import methodcaller
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message

POLL_S = 0.2

ask_headers = methodcaller("headers")
"""Call this instead of `message.headers()`. For a name that it cannot decode, confluent-kafka sets
an exception and returns a broken list. Python notices that in this call, but not in a direct one
that it has optimized."""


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
