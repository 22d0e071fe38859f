"""Reads batches without librdkafka, for what it does not show."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from cli.exits import CommandFailed
from cli.kafka import clients
from cli.kafka.connection import NoAnswer, attempt
from cli.kafka.topic_partitions import Place
from cli.shared_options import Address, Target
from partitions import wire
from partitions.client_connection import Connection
from partitions.errors import KafkaError
from partitions.records import iter_records, with_visibility

if TYPE_CHECKING:
    from confluent_kafka import Message

FETCH_BYTES = 1024 * 1024
VERSION = 11
_RECORDS_KEPT = 10_000


def fetch(connection: Connection, place: Place, offset: int, *, committed: bool = False) -> Any:
    """The partition's part of a Fetch response. It has no records after an error."""
    types = wire.messages(wire.ApiKey.FETCH)
    part = types.FetchPartition(
        partition=place[1], fetch_offset=offset, partition_max_bytes=FETCH_BYTES
    )
    question = types.FetchRequest(
        max_wait=0,
        min_bytes=0,
        max_bytes=FETCH_BYTES,
        isolation_level=int(committed),
        topics=[types.FetchTopic(topic=place[0], partitions=[part])],
    )
    answer = connection.call(wire.ApiKey.FETCH, VERSION, question)
    parts = [part for topic in answer.responses for part in topic.partitions]
    return parts[0] if parts else types.PartitionData(records=b"")


class StoredHeaders:
    """Fetches a record again for its headers. Names that are not UTF-8 have surrogates."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._cluster: Any = None
        self._fetched: dict[tuple[Place, int], Any] = {}
        """Of the last response: the following records probably have such names too."""

    def of(self, message: Message) -> Any:
        """CommandFailed if its leader does not send it."""
        place, offset = (message.topic() or "", message.partition() or 0), message.offset() or 0
        if (place, offset) not in self._fetched and self._cluster is not None:
            self._fetch(place, offset)
        if (place, offset) not in self._fetched:  # the leader is not known, or has changed
            self._cluster = clients.metadata(clients.admin(self._target), self._target)
            self._fetch(place, offset)
        if (place, offset) not in self._fetched:
            raise CommandFailed(
                f"the headers at offset {offset} of {place[0]} partition {place[1]} cannot be read "
                f"({self._target.servers}); a --format without %h prints the rest"
            )
        return self._fetched[place, offset]

    def _fetch(self, place: Place, offset: int) -> None:
        topic = self._cluster.topics.get(place[0])
        partition = topic and topic.partitions.get(place[1])
        if broker := partition and self._cluster.brokers.get(partition.leader):
            work = partial(_headers_from, place, offset)
            found = attempt(Address(broker.host, broker.port), self._target.timeout_s, work)
            self._fetched = {} if isinstance(found, NoAnswer) else found


def _headers_from(place: Place, first: int, connection: Connection) -> dict[tuple[Place, int], Any]:
    found = {}
    size = 0
    try:
        for _, batch, shown in with_visibility(fetch(connection, place, first).records or b"", ()):
            for record in iter_records(batch, errors="surrogateescape") if shown else ():
                found[place, record.offset] = record.headers
                size += sum(len(name) + len(value or b"") + 1 for name, value in record.headers)
            if len(found) > _RECORDS_KEPT or size > FETCH_BYTES:
                break
    except KafkaError:
        pass  # the batches before it count
    return found
