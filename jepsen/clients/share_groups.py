"""Clients that consume as members of a share group. Each request goes to one partition's leader."""

from contextlib import closing
from typing import Any, Final

from jepsen.checkers.deliveries import REPLACED
from jepsen.clients.client import Failed, Unknown, number_in
from jepsen.clients.members import WorkloadGroup
from jepsen.clients.protocol import name_of, outcome
from partitions.clients.kafka import (
    Client,
    ClientError,
    LeaderDestination,
    TopicPartition,
    configs,
    records,
)
from partitions.clients.kafka.groups.share_consumer import (
    JOINS,
    ClientShareSession,
    PartitionId,
    heartbeat,
)
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch, iter_records, split_batches

FIRST_MEMBER: Final = "first"
"""A heartbeat with this member id is sent only to make the brokers create the share group. The
test's consumers then fetch records without sending heartbeats."""
DEAD_LETTER_TOPIC: Final = "dlq.jepsen"
"""The share group's dead-letter topic. The brokers create it, with one partition."""
DEAD_LETTERS_KEY: Final = -1
HEADERS: Final = "__dlq.errors."
"""A record in the dead-letter topic has headers with this prefix, which give the topic, partition
and offset of the original record that could not be processed."""
WAIT_MS: Final = 100
"""How long a poll waits for records."""
POLL_BYTES: Final = 1 << 18
FILLER: Final = Record(key=b"filler", value=b"%d" % REPLACED)
"""Mixed into the batches to give compaction something to remove: all its copies share one key,
whereas every other record has its own."""
FILLERS_MAX: Final = 5
REFUSALS: Final = frozenset(
    [
        ErrorCode.INVALID_RECORD_STATE,
        ErrorCode.SHARE_SESSION_NOT_FOUND,
        ErrorCode.INVALID_SHARE_SESSION_EPOCH,
    ]
)
"""Errors that prove that acknowledgements were rejected. After any other, they may be stored."""


NO_BACKOFF = {"share.redelivery.backoff.ms": "0"}
"""The checker demands that a released record is available at once. With a backoff, a record's ten
deliveries would also outlast the test. Apache Kafka has neither a backoff nor this setting."""


class PhantomRecords(AssertionError):
    """A ShareFetch acquired offsets that have no records, for example because compaction removed
    them."""


class ShareClient:
    """An `AsyncClient` for a share group, which never retries a request.

    `checkers.share_groups` describes the operations, except for `subscribe`, which creates the
    group.
    """

    def __init__(
        self,
        group: WorkloadGroup,
        member: str,
        *,
        compacted: bool = False,
        dead_letter_topic: str = DEAD_LETTER_TOPIC,
    ) -> None:
        """Create a consumer of the share group, whose member id `member` no other client may have.

        Set `compacted` if the topic is compacted. The client then adds filler records to its
        batches for compaction to remove, and raises PhantomRecords if it acquires an offset that
        has no record.
        """
        self._compacted = compacted
        self._group = group
        self._places = {**group.partitions, DEAD_LETTERS_KEY: (dead_letter_topic, 0)}
        self._settings = {
            "share.auto.offset.reset": "earliest",
            "errors.deadletterqueue.topic.name": dead_letter_topic,
        }
        self._member = member
        self._leaders: dict[int, _Leader] = {}
        """The connection to the leader of each partition that has been used, by the workload's
        number for that partition."""
        self._dead_letters = 0
        """The next offset to read in the dead-letter topic."""

    async def invoke(self, f: str, value: Any) -> Any:
        if f == "subscribe":
            return await self._subscribe(value)
        key = DEAD_LETTERS_KEY if f == "letters" else value[0][1] if f == "send" else value["key"]
        leader = await self._leader(key)
        try:
            if f == "letters":
                return await self._read_dead_letters(leader)
            if f == "send":
                return await leader.send(value)
            if f == "poll":
                return await leader.poll(value)
            await leader.session.acknowledge(leader.id, value["done"])
        except ClientError as error:
            if error.code is not ErrorCode.INVALID_RECORD_STATE or leader.session.is_closed:
                self._leaders.pop(key).session.close()  # it may not lead any more
            reads = f == "letters" or (f == "poll" and not value["done"])
            raise outcome(error, [error.code] if reads else REFUSALS) from error
        return value

    async def _subscribe(self, keys: list[int]) -> list[int]:
        """Configure the share group to start at the earliest offsets, to use the dead-letter topic
        and not to back off, and create the group if it does not exist."""
        name, topics = self._group.name, sorted({self._group.partitions[key][0] for key in keys})
        try:
            with closing(self._group.client()) as client:
                await configs.alter(client, configs.ConfigOwnerType.GROUP, {name: self._settings})
                try:
                    await configs.alter(client, configs.ConfigOwnerType.GROUP, {name: NO_BACKOFF})
                except ClientError as error:
                    if error.code is not ErrorCode.INVALID_CONFIG:
                        raise
                await heartbeat(client, name, FIRST_MEMBER, JOINS, topics)
        except ClientError as error:
            raise Failed(name_of(error)) from error
        return keys

    async def _read_dead_letters(self, leader: _Leader) -> list[list[int]]:
        """Read the new records of the dead-letter topic. For each, return the partition (by the
        workload's number) and the offset of the original record that could not be processed."""
        keys = {place: key for key, place in self._places.items()}
        dead_letters, self._dead_letters = await leader.read(self._dead_letters)
        found = []
        for dead_letter in dead_letters:
            headers = {
                name.removeprefix(HEADERS): value or b"" for name, value in dead_letter.headers
            }
            place = headers["topic"].decode(), int(headers["partition"])
            found.append([keys[place], int(headers["offset"])])
        return found

    async def _leader(self, key: int) -> _Leader:
        """Return the connection to the leader of the partition that the workload numbers `key`, and
        create it if there is none. Raise Failed if the leader cannot be found."""
        if key not in self._leaders:
            client, partition = self._group.client(), TopicPartition(*self._places[key])
            try:
                node, address = await client.look_up(LeaderDestination(*partition))
            except ClientError as error:
                client.close()
                raise Failed(name_of(error)) from error
            session = ClientShareSession(client, address, self._group.name, f"{self._member}-{key}")
            self._leaders[key] = _Leader(client, node, session, partition, self._compacted)
        return self._leaders[key]

    async def close(self) -> None:
        """Close the connections, which releases the acquisition locks of this client's records."""
        for leader in self._leaders.values():
            leader.session.close()


class _Leader:
    """A connection to a partition's leader, with a share session for that partition alone.

    Each partition's session has its own member id. The methods raise ClientError.
    """

    def __init__(
        self,
        client: Client,
        node: int,
        session: ClientShareSession,
        of: TopicPartition,
        compacted: bool,
    ) -> None:
        self._client = client
        self._node = node
        self._partition = of
        self._compacted = compacted
        self.session = session
        self.id = PartitionId(client.routes.topic_ids[of.topic], of.partition)

    async def send(self, sends: list[list[Any]]) -> list[list[Any]]:
        """Produce the values of `sends`, each `["send", partition, value]`, as one batch without
        retries. Return the list with each value replaced by `[offset, value]`."""
        batch, places = list[Record](), []
        for _, _, value in sends:
            text = b"%d" % value
            if self._compacted:
                batch += [FILLER] * (value % FILLERS_MAX)
            places.append(len(batch))
            batch.append(Record(key=text if self._compacted else None, value=text))
        data = bytes(build_batch(batch, base_timestamp=self._client.network.wall_ms()))
        first = await records.produce(self._client, self._partition, data)
        return [
            [f, key, [first + n, value]] for n, (f, key, value) in zip(places, sends, strict=True)
        ]

    async def read(self, offset: int) -> tuple[list[Record], int]:
        """Fetch records from `offset` on, waiting briefly for some. Also return the next offset."""
        part = await records.fetch(self._client, self._partition, offset, wait_ms=WAIT_MS)
        batches = split_batches(part.records or b"")
        data = [batch for header, batch in batches if not header.control]
        found = [each for batch in data for each in iter_records(batch)]
        end = batches[-1][0].next_offset if batches else offset
        return [each for each in found if each.offset >= offset], end

    async def poll(self, value: Any) -> Any:
        """Acknowledge the records in `value["done"]` and acquire new ones, in one ShareFetch."""
        count, done = value["count"], value["done"]
        messages, acquired, failures, unacknowledged = await self.session.fetch(
            {self.id},
            count,
            WAIT_MS,
            {self.id: done},
            whole_batches=count % 2 == 0,
            max_bytes=POLL_BYTES,
        )
        refusals = {error.code for error in unacknowledged}
        if refusals - REFUSALS:
            raise Unknown(", ".join(code.name for code in refusals))
        if failures and not done:
            raise failures[0]
        if self._compacted and acquired > len(messages):
            raise PhantomRecords(f"{acquired} offsets were acquired for {len(messages)} records")
        found = [[m.record.offset, number_in(m.record.value), m.deliveries] for m in messages]
        return {**value, "refused": bool(refusals), "node": self._node, "records": found}
