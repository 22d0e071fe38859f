"""Finds out whether any partition's offsets have moved, with one small request for each leader.

A fetch session (KIP-227) has all of a leader's partitions, and its responses only name those that
have changed. A broker without room for a session gets the whole request each time.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from partitions.clients.copy.model import SourceTopic
from partitions.clients.kafka import Address, Client, results
from partitions.protocol import wire

TIMEOUT_S: Final = 5.0
"""A silent broker delays the next cycle by at most this long."""
_VERSIONS: Final = range(7, 14)
_EPOCH_MAX: Final = 2**31 - 1

Led = list[tuple[SourceTopic, list[int]]]
"""Topics, each with the numbers of the partitions that one broker leads."""


@dataclass
class _Session:
    led: Led
    id: int = 0
    epoch: int = 0
    """That of the next request. With 0, it names all partitions, and replaces the session `id`."""


class OffsetWatch:
    """Compares the offsets of a cluster's partitions with those of their descriptions."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._sessions: dict[Address, _Session] = {}
        self._topics: dict[str, SourceTopic] = {}
        """By name, and by id in hex."""

    def expect(self, leaders: Mapping[Address, Led]) -> None:
        """Watch these partitions from now on."""
        former, self._sessions = self._sessions, {}
        for address, led in leaders.items():
            session = former.get(address, _Session(led))
            self._sessions[address] = session if session.led == led else _Session(led, session.id)
        topics = [topic for led in leaders.values() for topic, _ in led]
        self._topics = {key: topic for topic in topics for key in (topic.name, topic.id)}

    async def is_unchanged(self) -> bool:
        """Return whether all leaders confirm the log start offsets, last stable offsets and high
        watermarks. Raises ClientError."""
        works = {address: self._confirms(address, own) for address, own in self._sessions.items()}
        return all(results(await self._client.gather(works)).values())

    async def _confirms(self, leader: Address, session: _Session) -> bool:
        # A change is only reported once, so anything but a confirmation ends the session.
        epoch, session.epoch = session.epoch, 0
        request = wire.fetch.FetchRequest(
            max_wait=0,
            min_bytes=0,
            max_bytes=1,
            isolation_level=1,
            session_id=session.id,
            session_epoch=epoch,
            topics=[] if epoch else [_asked(*each) for each in session.led],
        )
        timeout_s = min(self._client.timeout_s, TIMEOUT_S)
        response = await self._client.send(leader, request, version=_VERSIONS, timeout_s=timeout_s)
        session.id = response.session_id
        # A client that is over its quota gets no partitions.
        if response.error_code or response.throttle_time:
            return False
        count = sum([len(each.partitions) for each in response.responses])
        if not epoch and count != sum([len(numbers) for _, numbers in session.led]):
            return False
        for each in response.responses:
            topic = self._topics.get(each.topic or each.topic_id.hex())
            if topic is None or not all(_is_same(topic, part) for part in each.partitions):
                return False
        if session.id:
            session.epoch = epoch % _EPOCH_MAX + 1
        return True


def _asked(topic: SourceTopic, numbers: list[int]) -> wire.fetch.FetchTopic:
    partitions = [
        wire.fetch.FetchPartition(partition=number, fetch_offset=span.end, partition_max_bytes=1)
        for number in numbers
        if (span := topic.partitions[number])
    ]
    return wire.fetch.FetchTopic(
        topic=topic.name, topic_id=bytes.fromhex(topic.id), partitions=partitions
    )


def _is_same(topic: SourceTopic, found: wire.fetch.PartitionData) -> bool:
    number = found.partition_index
    if found.error_code or not 0 <= number < len(topic.partitions):
        return False
    span = topic.partitions[number]
    return (
        span is not None
        and found.log_start_offset == span.start
        and max(found.last_stable_offset, span.start) == span.end
        and found.high_watermark == topic.watermarks.get(number, span.end)
    )
