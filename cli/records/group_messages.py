"""Converts the messages of a librdkafka consumer to the records that filters and printers take."""

from collections.abc import Iterator
from itertools import groupby
from operator import itemgetter, methodcaller
from typing import TYPE_CHECKING

from partitions.clients.tools.librdkafka.headers import StoredHeaders
from partitions.clients.tools.target import Target
from partitions.protocol.records.unpacking import Headers, NeededFields, PartitionRecords

if TYPE_CHECKING:
    from confluent_kafka import Message

_ask_headers = methodcaller("headers")
"""Call this instead of `message.headers()`. For a name that it cannot decode, confluent-kafka sets
an exception and returns a broken list. Python notices that in this call, but not in a direct one
that it has optimized."""


class MessageConverter:
    """Takes the needed fields out of messages."""

    def __init__(self, target: Target, needed: NeededFields) -> None:
        self._stored, self._needed = StoredHeaders(target), needed

    def records(self, messages: list[Message]) -> Iterator[PartitionRecords]:
        """Yield each run of messages that have the same partition."""
        from confluent_kafka import Message

        needed, start = self._needed, 0
        places = zip(map(Message.topic, messages), map(Message.partition, messages), strict=True)
        for (topic, partition), run in groupby(places):
            count = len(list(run))
            some, start = messages[start : start + count], start + count
            records = PartitionRecords(topic or "", partition or 0)
            records.offsets = [each.offset() or 0 for each in some]
            records.values = list(map(Message.value, some))
            records.keys = list(map(Message.key, some)) if needed.keys else [None] * count
            times = map(itemgetter(1), map(Message.timestamp, some))
            records.timestamps = list(times) if needed.timestamps else [-1] * count
            records.headers = list(map(self._headers, some)) if needed.headers else [()] * count
            yield records

    def _headers(self, message: Message) -> Headers:
        """Return a message's headers. Asking it twice after a failure would crash Python."""
        try:
            return tuple(_ask_headers(message) or ())
        except UnicodeDecodeError, SystemError:  # A name is not UTF-8.
            return self._stored.of(message)
