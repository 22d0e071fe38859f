"""A member's session with one broker, which leads some of its partitions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from typing import Any, NamedTuple

from cli.kafka.connection import connected
from cli.shared_options import Address
from partitions import wire
from partitions.errors import ErrorCode
from partitions.records.batch import iter_records
from partitions.records.header import split_batches
from partitions.records.record import Record

VERSION = 2
"""The first one with single records, and with locks that can be renewed."""
EXACTLY = 1
"""share_acquire_mode: never more than `max_records`."""
ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
"""Kafka's numbers for what becomes of a message that was delivered."""
UNUSED = 113
"""As RELEASE, but the delivery does not count. Kafka and earlier releases refuse it."""
CONNECT_S = 3.0
ANSWER_S = 15.0
"""Brokers answer within 10 s."""
BYTES_MAX = 64 * 1024 * 1024

Place = tuple[bytes, int]
"""Topic id and number of a partition."""


class RequestFailed(Exception):
    """A broker answered with an error."""

    def __init__(self, code: int, message: str | None) -> None:
        super().__init__(message or "")
        self.code = code


class Message(NamedTuple):
    """A message that this member has locked."""

    place: Place
    record: Record
    deliveries: int
    """The number of times that it was delivered, with this one."""
    session: ShareSession


class ShareSession:
    """The locks end with the connection. Every method raises OSError, MalformedFrame and
    RequestFailed."""

    def __init__(self, address: Address, group: str, member: str) -> None:
        self._names = {"group_id": group, "member_id": member}
        self._epoch = -1
        self._places: set[Place] = set()
        self.lock_s = 30.0
        self.failures: dict[Place, RequestFailed] = {}
        """Of the last fetch."""
        self.is_open = True
        self._open = ExitStack()
        self._connection = self._open.enter_context(connected(address, CONNECT_S))

    def close(self) -> None:
        """Others get the messages that are still locked."""
        self.is_open = False
        self._open.close()

    def fetch(self, places: set[Place], count: int, wait_ms: int) -> list[Message]:
        """Lock up to `count` messages of these partitions."""
        question = self._question(places, count, wait_ms)
        answer = self._call(wire.ApiKey.SHARE_FETCH, question)
        self._places = set(places)
        parts = [
            ((t.topic_id, p.partition_index), p) for t in answer.responses for p in t.partitions
        ]
        self.failures = {
            place: RequestFailed(part.error_code, part.error_message)
            for place, part in parts
            if part.error_code
        }
        return [message for place, part in parts for message in self._messages(place, part)]

    def _question(self, places: set[Place], count: int, wait_ms: int) -> Any:
        """The broker remembers the partitions: only changes are sent."""
        types = wire.messages(wire.ApiKey.SHARE_FETCH)
        added = [
            types.FetchTopic(
                topic_id=topic,
                partitions=[
                    types.FetchPartition(partition_index=number, acknowledgement_batches=[])
                    for number in numbers
                ],
            )
            for topic, numbers in _by_topic(places - self._places)
        ]
        removed = [
            types.ForgottenTopic(topic_id=topic, partitions=numbers)
            for topic, numbers in _by_topic(self._places - places)
        ]
        return types.ShareFetchRequest(
            **self._next(),
            max_wait=wait_ms,
            min_bytes=1,
            max_bytes=BYTES_MAX,
            max_records=count,
            batch_size=count,
            share_acquire_mode=EXACTLY,
            is_renew_ack=False,
            topics=added,
            forgotten_topics_data=removed,
        )

    def acknowledge(self, message: Message, kind: int) -> None:
        """Returns when that is durable. The lock is gone if it fails."""
        types = wire.messages(wire.ApiKey.SHARE_ACKNOWLEDGE)
        (topic, partition), offset = message.place, message.record.offset
        batch = types.AcknowledgementBatch(
            first_offset=offset, last_offset=offset, acknowledge_types=[kind]
        )
        part = types.AcknowledgePartition(
            partition_index=partition, acknowledgement_batches=[batch]
        )
        question = types.ShareAcknowledgeRequest(
            **self._next(),
            is_renew_ack=kind == RENEW,
            topics=[types.AcknowledgeTopic(topic_id=topic, partitions=[part])],
        )
        answer = self._call(wire.ApiKey.SHARE_ACKNOWLEDGE, question)
        for found in (part for each in answer.responses for part in each.partitions):
            if found.error_code:
                raise RequestFailed(found.error_code, found.error_message)

    def _next(self) -> dict[str, Any]:
        self._epoch += 1
        return {**self._names, "share_session_epoch": self._epoch}

    def _call(self, key: wire.ApiKey, question: Any) -> Any:
        """After any failure, the broker and the member may not agree about the session."""
        try:
            self._connection.allow(ANSWER_S)
            answer = self._connection.call(key, VERSION, question)
            if answer.error_code:
                raise RequestFailed(answer.error_code, answer.error_message)
        except BaseException:
            self.close()
            raise
        self.lock_s = answer.acquisition_lock_timeout / 1000
        return answer

    def _messages(self, place: Place, part: Any) -> Iterator[Message]:
        counts = {
            offset: each.delivery_count
            for each in part.acquired_records
            for offset in range(each.first_offset, each.last_offset + 1)
        }
        for header, batch in split_batches(part.records or b""):
            if counts.keys() & range(header.base_offset, header.next_offset):
                for record in iter_records(batch, errors="replace"):
                    if record.offset in counts:
                        yield Message(place, record, counts[record.offset], self)


def _by_topic(places: Iterable[Place]) -> list[tuple[bytes, list[int]]]:
    topics: dict[bytes, list[int]] = {}
    for topic, number in sorted(places):
        topics.setdefault(topic, []).append(number)
    return list(topics.items())


def is_refusal(code: int) -> bool:
    """Will the same request always fail?"""
    return code in (
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_MAX_SIZE_REACHED,
        ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
        ErrorCode.INVALID_GROUP_ID,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.UNSUPPORTED_VERSION,
    )
