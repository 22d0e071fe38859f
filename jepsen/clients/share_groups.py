"""Workers of a share group: every request is answered by the leader of one partition."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing
from typing import Any, Final

from jepsen.checkers.deliveries import REPLACED
from jepsen.clients.client import Failed, Unknown
from jepsen.clients.members import Group
from jepsen.clients.protocol import name_of, outcome
from partitions import wire
from partitions.client import Client, ClientError, Coordinator, Failure, Leader, configs
from partitions.client.routing import Broker
from partitions.coordinators.groups.share.share_partition import AcknowledgeType
from partitions.errors import ErrorCode
from partitions.records import Record, build_batch, iter_records, split_batches
from partitions.wire import ApiKey

FIRST_MEMBER: Final = "first"
"""The group exists once it has had a member. Reading needs no heartbeats."""
LETTERS: Final = "dlq.jepsen"
"""The topic of dead letters. Brokers create it, with one partition."""
LETTERS_KEY: Final = -1
CONFIGS: Final = {
    "share.auto.offset.reset": "earliest",
    "errors.deadletterqueue.topic.name": LETTERS,
}
HEADERS: Final = "__dlq.errors."
"""The prefix of the headers that say which record has failed."""
CHANGE_MS: Final = 2_000
WAIT_MS: Final = 100
"""How long a poll waits for records."""
POLL_BYTES: Final = 1 << 18
FILLER: Final = Record(key=b"filler", value=b"%d" % REPLACED)
"""In a compacted topic, each of these replaces the one before. Other records have a key of their
own."""
FILLERS_MAX: Final = 5
REFUSALS: Final = frozenset(
    [
        ErrorCode.INVALID_RECORD_STATE,
        ErrorCode.SHARE_SESSION_NOT_FOUND,
        ErrorCode.INVALID_SHARE_SESSION_EPOCH,
    ]
)
"""Errors that reject acknowledgements. After any other error, they may be stored."""

_ACKNOWLEDGE = wire.messages(ApiKey.SHARE_ACKNOWLEDGE)
_FETCH = wire.messages(ApiKey.SHARE_FETCH)
_JOIN = wire.messages(ApiKey.SHARE_GROUP_HEARTBEAT)
_PRODUCE = wire.messages(ApiKey.PRODUCE)
_READ = wire.messages(ApiKey.FETCH)


class ShareClient:
    """See `AsyncClient`. `checkers.share_groups` describes the operations, except for `subscribe`,
    which creates the group. No request is repeated."""

    def __init__(self, group: Group, member: str, *, compacted: bool = False) -> None:
        """`member`: an id that no other client has. `compacted`: is the topic? Then batches also
        get records that compaction removes, and no offset without a record may be acquired."""
        self._compacted = compacted
        self._group = group
        self._places = {**group.places, LETTERS_KEY: (LETTERS, 0)}
        self._member = member
        self._leaders: dict[int, _Leader] = {}
        """A connection for each key that was used."""
        self._letters = 0
        """The offset of the next dead letter."""

    async def invoke(self, f: str, value: Any) -> Any:
        if f == "subscribe":
            return await self._subscribe(value)
        key = LETTERS_KEY if f == "letters" else value[0][1] if f == "send" else value["key"]
        leader = await self._leader(key)
        try:
            if f == "letters":
                return await self._read_letters(leader)
            if f == "send":
                return await leader.send(value, self._group.network.wall_ms())
            return await (leader.poll(value) if f == "poll" else leader.acknowledge(value))
        except ClientError as error:
            if error.code is not ErrorCode.INVALID_RECORD_STATE:  # it may not lead any more
                self._leaders.pop(key).close()
            reads = f == "letters" or (f == "poll" and not value["done"])
            if reads and error.failure is Failure.ERROR_CODE:
                raise Failed(name_of(error)) from error
            raise outcome(error, REFUSALS) from error

    async def _subscribe(self, keys: list[int]) -> list[int]:
        """Create the group if there is none, so that it begins with the first records."""
        request = _JOIN.ShareGroupHeartbeatRequest(
            group_id=self._group.name,
            member_id=FIRST_MEMBER,
            member_epoch=0,
            subscribed_topic_names=sorted({self._group.places[key][0] for key in keys}),
        )
        try:
            with closing(self._group.client()) as client:
                await configs.alter(client, configs.ResourceType.GROUP, {self._group.name: CONFIGS})
                await client.request(Coordinator(self._group.name), request, version=1)
        except ClientError as error:
            raise Failed(name_of(error)) from error
        return keys

    async def _read_letters(self, leader: _Leader) -> list[list[int]]:
        """Keys and offsets of the records whose dead letters this client has not read yet."""
        keys = {place: key for key, place in self._places.items()}
        letters, self._letters = await leader.read(self._letters)
        found = []
        for letter in letters:
            headers = {name.removeprefix(HEADERS): value or b"" for name, value in letter.headers}
            place = headers["topic"].decode(), int(headers["partition"])
            found.append([keys[place], int(headers["offset"])])
        return found

    async def _leader(self, key: int) -> _Leader:
        """Connect to a key's leader if necessary. Raises Failed."""
        if key not in self._leaders:
            client, (name, number) = self._group.client(), self._places[key]
            try:
                leader = await client.look_up(Leader(name, number))
                await client.connect(leader.address)
            except ClientError as error:
                client.close()
                raise Failed(name_of(error)) from error
            names = {"group_id": self._group.name, "member_id": f"{self._member}-{key}"}
            place = name, client.routes.topic_ids[name], number
            self._leaders[key] = _Leader(client, leader, names, place, self._compacted)
        return self._leaders[key]

    async def close(self) -> None:
        """The locks end with the connections."""
        for leader in self._leaders.values():
            leader.close()


class _Leader:
    """A connection to a partition's leader, with a share session for this partition. Its member is
    another one than those of the other partitions. Methods raise ClientError."""

    def __init__(
        self,
        client: Client,
        leader: Broker,
        names: dict[str, str],
        place: tuple[str, bytes, int],
        compacted: bool,
    ) -> None:
        self._compacted = compacted
        self._client = client
        self._node, self._address = leader
        self._names = names
        self._topic, self._topic_id, self._partition = place
        self._epoch = -1

    def close(self) -> None:
        self._client.close()

    async def send(self, sends: list[list[Any]], now_ms: int) -> list[list[Any]]:
        """One batch, in one attempt."""
        records, places = list[Record](), []
        for _, _, value in sends:
            text = b"%d" % value
            if self._compacted:
                records += [FILLER] * (value % FILLERS_MAX)
            places.append(len(records))
            records.append(Record(key=text if self._compacted else None, value=text))
        batch = bytes(build_batch(records, base_timestamp=now_ms))
        part = _PRODUCE.PartitionProduceData(index=self._partition, records=batch)
        topic = _PRODUCE.TopicProduceData(name=self._topic, partition_data=[part])
        question = _PRODUCE.ProduceRequest(acks=-1, timeout=CHANGE_MS, topic_data=[topic])
        answer = await self._client.request(self._address, question, version=9)
        first = answer.responses[0].partition_responses[0].base_offset
        return [
            [f, key, [first + n, value]] for n, (f, key, value) in zip(places, sends, strict=True)
        ]

    async def read(self, offset: int) -> tuple[list[Record], int]:
        """Records from `offset` on, and the next offset. Waits if there are none."""
        part = _READ.FetchPartition(
            partition=self._partition, fetch_offset=offset, partition_max_bytes=POLL_BYTES
        )
        topic = _READ.FetchTopic(topic=self._topic, partitions=[part])
        question = _READ.FetchRequest(
            max_wait=WAIT_MS, min_bytes=1, max_bytes=POLL_BYTES, topics=[topic]
        )
        answer = await self._client.request(self._address, question, version=11)
        data = [part.records for topic in answer.responses for part in topic.partitions]
        batches = split_batches(data[0] or b"") if data else []
        found = [each for _, batch in batches for each in iter_records(batch)]
        end = batches[-1][0].next_offset if batches else offset
        return [each for each in found if each.offset >= offset], end

    async def poll(self, value: Any) -> Any:
        """Lock records, after acknowledging others."""
        if self._epoch < 0 and value["done"]:
            raise ClientError.of(ErrorCode.SHARE_SESSION_NOT_FOUND)
        part = _FETCH.FetchPartition(
            partition_index=self._partition, acknowledgement_batches=_batches(_FETCH, value["done"])
        )
        question = _FETCH.ShareFetchRequest(
            **self._next(),
            max_wait=WAIT_MS,
            min_bytes=1,
            max_bytes=POLL_BYTES,
            max_records=value["count"],
            batch_size=value["count"],
            share_acquire_mode=value["count"] % 2,  # odd counts are strict, others whole batches
            topics=[_FETCH.FetchTopic(topic_id=self._topic_id, partitions=[part])],
        )
        answer = await self._client.send(self._address, question, version=2)
        if answer.error_code:
            raise ClientError.of(answer.error_code)
        found = [part for topic in answer.responses for part in topic.partitions]
        refusals = {ErrorCode(part.acknowledge_error_code) for part in found} - {ErrorCode.NONE}
        if refusals - REFUSALS:
            raise Unknown(", ".join(code.name for code in refusals))
        if not value["done"]:
            for part in found:
                if part.error_code:
                    raise ClientError.of(part.error_code)
        records = [record for part in found for record in _acquired(part)]
        offsets = sum(e.last_offset + 1 - e.first_offset for p in found for e in p.acquired_records)
        if self._compacted and offsets > len(records):
            raise AssertionError(f"{offsets} offsets were acquired for {len(records)} records")
        return {**value, "refused": bool(refusals), "node": self._node, "records": records}

    async def acknowledge(self, value: Any) -> Any:
        """Returns when the acknowledgements are durable."""
        if self._epoch < 0:
            raise ClientError.of(ErrorCode.SHARE_SESSION_NOT_FOUND)
        part = _ACKNOWLEDGE.AcknowledgePartition(
            partition_index=self._partition,
            acknowledgement_batches=_batches(_ACKNOWLEDGE, value["done"]),
        )
        question = _ACKNOWLEDGE.ShareAcknowledgeRequest(
            **self._next(),
            is_renew_ack=any(kind == AcknowledgeType.RENEW for _, kind in value["done"]),
            topics=[_ACKNOWLEDGE.AcknowledgeTopic(topic_id=self._topic_id, partitions=[part])],
        )
        await self._client.request(self._address, question, version=2)
        return value

    def _next(self) -> dict[str, Any]:
        self._epoch += 1
        return {**self._names, "share_session_epoch": self._epoch}


def _batches(messages: Any, done: Iterable[tuple[int, int]]) -> list[Any]:
    return [
        messages.AcknowledgementBatch(first_offset=n, last_offset=n, acknowledge_types=[kind])
        for n, kind in sorted(done)
    ]


def _acquired(part: Any) -> list[list[int]]:
    """[offset, value, deliveries] of the records that the worker has locked."""
    counts = {
        offset: each.delivery_count
        for each in part.acquired_records
        for offset in range(each.first_offset, each.last_offset + 1)
    }
    return [
        [record.offset, int(record.value or b""), counts[record.offset]]
        for _, batch in split_batches(part.records or b"")
        for record in iter_records(batch)
        if record.offset in counts
    ]
