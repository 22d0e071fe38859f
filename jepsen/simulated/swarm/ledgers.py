"""Writes and checks extra test topics with random features, such as compaction or transactions.
Each has a single producer that remembers the outcome of every record; such a topic is called a
ledger here.

Some records are invalid on purpose: too large, without a key, or against the schema. None of those
may be stored or acknowledged.
"""

from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Final

from jepsen.faults.clocks import JUMP_S
from jepsen.histories.operation import FAIL, INFO, OK
from jepsen.simulated.client import SEQUENCES
from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.draw import FEATURES
from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.delay_topics import SIZE_LIMIT, DelayTopicKeeper, waiting_in
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.clients.kafka import ClientError, delays
from partitions.clients.registry import topic as registry_topic
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Codec, Record, build_batch, split_batches
from partitions.protocol.schemas import records as registry_records
from partitions.testing.client import ProducerIdentity, SimClient
from partitions.testing.copies import SETTLE_US, Violation
from partitions.testing.network import US
from partitions.testing.reading import bounds, visible
from partitions.testing.transactions import TransactionalProducer

SCHEMAS: Final = "_schemas"
DELAY_TOPIC_CONFIGS: Final = {
    "segment.bytes": "2000",
    "segment.ms": "300",
    "retention.ms": "200",
    "delay.default.ms": "700",
    "delay.max.ms": "86400000",
}
KEYS: Final = 6
TOO_LARGE_BYTES: Final = 12_000
_FRAME: Final = b"\0\0\0\0\1"
"""The prefix of a value with schema id 1 in Confluent's wire format."""
_BROKEN_RULE: Final = (ErrorCode.INVALID_RECORD, ErrorCode.MESSAGE_TOO_LARGE)
_TIMED_OUT: Final = (
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.CONCURRENT_TRANSACTIONS,
)


@dataclass(slots=True)
class _Sent:
    record: Record
    is_valid: bool
    fate: str = INFO
    offset: int = -1
    sent_us: int = 0


class Ledger:
    """A test topic with one partition, and a producer that remembers each record's outcome so that
    the topic's content can be checked exactly.

    If `features` includes `room`, the producer writes to a delay topic, which delivers the records
    to this topic when they are due.
    """

    def __init__(
        self, context: SimulatedContext, name: str, features: Collection[str], random: Random
    ) -> None:
        self.name, self.features = name, features
        self._context, self._cluster, self._random = context, context.cluster, random
        self._has_delay_topic = "room" in features
        self._entrance = f"{name}-room" if self._has_delay_topic else name
        self.keeper: DelayTopicKeeper | None = None
        self._sent: list[_Sent] = []
        self._value_bytes_max = random.choice((20, 300, 2500))
        self.first_sequence = 0
        """Each new producer begins at this sequence number, unless it is transactional."""
        self._identity, self._sequence = ProducerIdentity(), 0

    async def create(self, client: SimClient) -> None:
        """Create this test topic with the settings of its features. If they call for it, also
        register a schema for its values, and create the delay topic that feeds it."""
        configs = {"segment.bytes": str(self._random.choice((1024, 8000, 100_000)))}
        for name in self.features:
            configs |= FEATURES[name].configs
        replicas = self._context.replicas_min if "one-replica" in self.features else 3
        if "validation" in self.features:
            await client.create_topic(SCHEMAS, 1, 3, registry_topic.CONFIGS)
            schema = registry_records.SchemaValue(id=1, schema='"bytes"')
            record = registry_records.schema(f"{self.name}-value", 1, schema)
            batch = build_batch([record], base_timestamp=client.network.wall_ms())
            await client.produce(SCHEMAS, 0, bytes(batch))
        await client.create_topic(self.name, 1, replicas, configs)
        if self._has_delay_topic:
            await client.create_topic(
                self._entrance, 1, replicas, DELAY_TOPIC_CONFIGS | {DELAY_TARGET: self.name}
            )
            limit, random = configs.get(SIZE_LIMIT), Random(self._random.random())
            self.keeper = DelayTopicKeeper(self._context, self._entrance, self.name, limit, random)

    # --- writing

    async def write(self) -> None:
        """Keep producing random records until the faults have ended and one more write has
        succeeded. Raise Violation if none succeeds for a long time after the faults."""
        context, client, due_us = self._context, self._producer(), 0
        while True:
            if context.healed:
                due_us = due_us or context.now_us() + 2 * SETTLE_US
            sent = self._next_records()
            try:
                await self._send(client, sent)
                if due_us and sent[0].is_valid and sent[0].fate == OK:
                    return
            except ClientError as error:
                self._require_reason(error, sent[0])
                if due_us and context.now_us() > due_us:
                    raise Violation("stuck", f"{self._entrance}: {error}") from error
                client.close()
                client = self._producer()
            await context.pause(self._random.uniform(0, 0.3))

    def _require_reason(self, error: ClientError, sent: _Sent) -> None:
        reasons = [*_TIMED_OUT] if "transactions" in self.features else []
        reasons += [] if sent.is_valid else _BROKEN_RULE
        reasons += [ErrorCode.MESSAGE_TOO_LARGE] if self._has_delay_topic else []
        reasons += [ErrorCode.INVALID_TIMESTAMP] if self._has_wrong_clocks else []
        if not error.retriable and error.code not in reasons:
            raise Violation("refused-command", f"{self._entrance}: {error}") from error

    @property
    def _has_wrong_clocks(self) -> bool:
        return "clock" in self._context.planned

    def _producer(self) -> SimClient:
        self._identity, self._sequence = ProducerIdentity(), self.first_sequence
        client = self._cluster.client()
        if "transactions" in self.features:
            client = self._cluster.transactional_producer(self.name, timeout_ms=3000)
        client.patience_us = 4 * US
        return client

    def _next_records(self) -> list[_Sent]:
        random, first = self._random, len(self._sent)
        rules = [n for n in ("validation", "compaction", "size-limit") if n in self.features]
        broken = random.choice(rules) if rules and first % 7 == 0 else ""
        for number in range(first, first + (1 if broken else random.randint(1, 3))):
            size = random.randrange(self._value_bytes_max)
            padding = random.randbytes(TOO_LARGE_BYTES if broken == "size-limit" else size)
            is_tombstone = not broken and random.random() < 0.1
            record = Record(
                key=None if broken == "compaction" else b"%d" % random.randrange(KEYS),
                value=None
                if is_tombstone
                else (b"{" if broken == "validation" else _FRAME) + padding,
                headers=(("number", b"%d" % number),),
            )
            self._sent.append(_Sent(record, is_valid=not broken, sent_us=self._context.now_us()))
        return self._sent[first:]

    async def _send(self, client: SimClient, sent: list[_Sent]) -> None:
        if not isinstance(client, TransactionalProducer):
            if self._identity.producer_id < 0:
                self._identity = await client.init_producer_id()
            await self._produce(client, sent)
            _decide(sent, OK)
            return
        # The outcome always holds what is known if the next call raises. Until EndTxn is sent, the
        # transaction cannot commit (FAIL). While a commit is in flight it is unknown (INFO), and
        # only the response makes it OK.
        _decide(sent, FAIL)
        if client.identity.producer_id < 0:
            await client.start()
        self._identity, self._sequence = client.identity, 0
        await client.add([(self._entrance, 0)])
        await self._produce(client, sent)
        commits = self._random.random() < 0.7
        _decide(sent, INFO if commits else FAIL)
        await client.end(commits=commits)
        _decide(sent, OK if commits else FAIL)

    async def _produce(self, client: SimClient, sent: list[_Sent]) -> None:
        batch = build_batch(
            [each.record for each in sent],
            base_timestamp=client.network.wall_ms(),
            producer_id=self._identity.producer_id,
            producer_epoch=self._identity.epoch,
            base_sequence=self._sequence,
            transactional=client.transactional_id is not None,
            codec=self._random.choice((Codec.NONE, Codec.NONE, *Codec)),
        )
        base = await client.produce(self._entrance, 0, bytes(batch))
        self._sequence = (self._sequence + len(sent)) % SEQUENCES
        for offset, each in enumerate(sent, base):
            each.offset = offset

    # --- checking

    async def check(self, findings: Findings) -> None:
        """Compare what a consumer reads with what was acknowledged, and report lost, changed,
        repeated or forbidden records."""
        client = self._cluster.client()
        excused = (
            await self._check_delay_topic(client, self.keeper, findings) if self.keeper else ()
        )
        found = await read_whole(client, self.name)
        start = await self._check_start(client, findings) if "retention" in self.features else 0
        numbers = Counter(_number(record) for record in found)
        for record in found:
            sent, where = self._sent[_number(record)], f"{self.name} at offset {record.offset}"
            has_moved = not self._has_delay_topic and sent.offset not in (-1, record.offset)
            if (record.key, record.value) != (sent.record.key, sent.record.value) or has_moved:
                findings.add("changed-record", where)
            if not sent.is_valid or sent.fate == FAIL:
                findings.add("forbidden-record", f"{where} is aborted, or breaks a rule")
            if self.keeper and sent.offset in self.keeper.removed:
                findings.add("forbidden-record", f"{where} was cancelled or dropped")
            if numbers[_number(record)] > 1:
                findings.add("duplicate", where)
        for number, sent in enumerate(self._sent):
            if sent.fate != OK or sent.offset < start or sent.offset in excused:
                continue
            findings.checked["acknowledged records"] += 1
            if number not in numbers and not self._may_be_compacted(number, numbers):
                findings.add(
                    "lost-write", f"{self._entrance} has acknowledged offset {sent.offset}"
                )
        await self._check_times(client, found, findings)

    async def _check_start(self, client: SimClient, findings: Findings) -> int:
        """Return the topic's log start offset, and add a finding if records were deleted that
        `retention.ms` and `retention.bytes` should have kept. Nothing calls DeleteRecords on this
        topic, so only retention may advance its start."""
        configs, start = FEATURES["retention"].configs, (await bounds(client, self.name))[0]
        kept_us = int(configs["retention.ms"]) * 1000
        if self._has_wrong_clocks:  # that of the deleting broker, and that of the stamping one
            kept_us -= int(JUMP_S * US) * (1 + ("append-time" in self.features))
        since_us = self._context.now_us() - kept_us
        gone = [each for each in self._sent if each.fate == OK and each.offset < start]
        if young := [each for each in gone if each.sent_us > since_us]:
            findings.checked["deletions by size"] += 1
            left = await _bytes_from(client, self.name, start)
            if self._context.has_planned("disk-full"):
                # On a full disk a replica trims by itself, and counts what it may truncate later.
                left += 2 * 3 * self._value_bytes_max
            if left < int(configs["retention.bytes"]):
                detail = f"{len(young)} recent records are gone, and only {left} bytes remain"
                findings.add("early-deletion", f"{self.name} begins at offset {start}: {detail}")
        return start

    def _may_be_compacted(self, number: int, present: Collection[int]) -> bool:
        """Return whether compaction may have removed this record, because a later record or
        tombstone has its key.

        A record with an unknown outcome may have arrived late, and wrong clocks and retries in a
        delay topic reorder records, so these count as later too.
        """
        key = self._sent[number].record.key
        is_ordered = not (self.keeper and (self._has_wrong_clocks or self.keeper.retried))
        return "compaction" in self.features and any(
            other in present or (sent.record.value is None and sent.fate != FAIL)
            for other, sent in enumerate(self._sent)
            if sent.record.key == key and (other >= number or sent.fate == INFO or not is_ordered)
        )

    async def _check_times(
        self, client: SimClient, found: list[Record], findings: Findings
    ) -> None:
        """Check that ListOffsets by timestamp skips no record. It may return an aborted record
        before the wanted one."""
        for wanted in self._random.sample(found, min(len(found), 3)):
            offset = await client.list_offsets(self.name, 0, wanted.timestamp)
            if not 0 <= offset <= wanted.offset and wanted in await read_whole(client, self.name):
                detail = f"{self.name}: the time of offset {wanted.offset} leads to {offset}"
                findings.add("skipped-by-time", detail)

    async def _check_delay_topic(
        self, client: SimClient, keeper: DelayTopicKeeper, findings: Findings
    ) -> Collection[int]:
        """Wait until the delay topic has delivered the records that are due. Return the offsets in
        the delay topic whose records may be missing from the target: those that still wait, and
        those that may have been cancelled or dropped."""
        delay_topic, due_us = self._entrance, self._context.now_us() + SETTLE_US
        while True:
            state = await delays.describe(client, delay_topic, 0)
            is_far = self._has_wrong_clocks and state.next_due_time > state.leader_time + 2000
            if not state.waiting or is_far:
                break
            if self._context.now_us() > due_us:
                raise Violation(
                    "unsettled", f"{state.waiting} wait in {delay_topic}: {state.problem}"
                )
            await self._context.pause(0.2)
        waiting = await waiting_in(client, delay_topic)
        if state.refused_count:
            await keeper.settle()
        findings.checked["rooms"] += 1
        findings.checked["cancelled or dropped records"] += len(keeper.removed)
        findings.checked["retried records"] += len(keeper.retried - keeper.removed)
        # The broker's word is not enough: a record that waits can be read from the delay topic.
        stored = (
            {record.offset for record in await read_whole(client, delay_topic)}
            if waiting
            else set()
        )
        return (waiting.keys() & stored) | keeper.doubtful


async def read_whole(client: SimClient, topic: str, partition: int = 0) -> list[Record]:
    """Return the records that a consumer sees in a partition. Start over if a request fails, as
    when retention overtakes the reader."""
    for _ in range(3):
        with suppress(ClientError):
            return await visible(client, topic, partition)
    return await visible(client, topic, partition)


async def _bytes_from(client: SimClient, topic: str, offset: int) -> int:
    """Return the total size of a topic's batches from this offset on, including transaction markers
    and aborted batches."""
    size, end = 0, await client.list_offsets(topic, 0)
    while offset < end:
        for header, batch in split_batches((await client.fetch(topic, 0, offset)).records):
            size, offset = size + len(batch), header.next_offset
    return size


def _decide(sent: list[_Sent], fate: str) -> None:
    for each in sent:
        each.fate = fate


def _number(record: Record) -> int:
    return int(dict(record.headers)["number"] or b"")
