"""Sends dead letters back, each once, also if the replay is killed and repeated.

The journal gets a batch's producer id and sequence before the batch is sent. The next replay sends
that batch again, and the broker drops it if it has it. A transaction would not do: share groups get
aborted records too, unless they are set up otherwise.

A user without the permission for the journal only has trims to remember by. Such a replay sends a
partition's dead letters in order, and ends at the first that stays.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from partitions import wire
from partitions.client import Client, ClientError, TopicPartition, records, topics
from partitions.client.routing import ANY
from partitions.errors import ErrorCode
from partitions.records import Codec, Record, build_batch
from partitions.tools.admin.connecting import told
from partitions.tools.admin.queues.journal import (
    ReplayJournal,
    journal_permission,
    unsent_dead_letters,
)
from partitions.tools.admin.queues.lookup import ShareQueue
from partitions.tools.admin.queues.origins import Origins, OutOfReach, Return, Stays, read_page
from partitions.tools.admin.queues.unsent import POSTPONED_MAX, Intent, Unsent
from partitions.tools.admin.subjects import final_topic
from partitions.tools.errors import Denied, Failed, NotFound
from partitions.tools.words import counted

BATCH_RECORDS: Final = 50
"""Workers read a whole batch to get one message of it."""
BATCH_BYTES: Final = 64 * 1024
NAMED_MAX: Final = 100
_ABOUT_RECORDS: Final = (
    ErrorCode.INVALID_RECORD,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
)
_ABOUT_ACCESS: Final = (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.POLICY_VIOLATION)


class Stayed(NamedTuple):
    """A dead letter that was not sent, with its place in the dead-letter topic."""

    partition: int
    offset: int
    reason: str


@dataclass
class ReplayOutcome:
    """What a replay has done so far."""

    destinations: Counter[str] = field(default_factory=Counter)
    bytes: int = 0
    stayed: int = 0
    reasons: list[Stayed] = field(default_factory=list)
    """These are the first NAMED_MAX dead letters that stay."""
    not_deleted: str = ""
    """Why dead letters that were sent are still stored. They are not sent again."""
    missing_permission: str = ""
    """The replay has no journal, because the user lacks this permission."""
    is_complete: bool = True

    def sentences(self, named: int = NAMED_MAX, *, dry_run: bool = False) -> Iterator[str]:
        """Tell where dead letters went, and why others stay."""
        for topic, count in sorted(self.destinations.items()):
            verb = "would be" if dry_run else "is" if count == 1 else "are"
            yield f"{counted(count, 'dead letter')} {verb} in {topic} again"
        for partition, offset, reason in self.reasons[:named]:
            yield f"the dead letter at offset {offset} of partition {partition} stays: {reason}"
        if self.stayed > named:
            yield f"{self.stayed:,} dead letters stay in all"
        if self.not_deleted:
            yield f"dead letters that were sent are marked so, but not deleted: {self.not_deleted}"
        if self.missing_permission:
            yield (
                f"without {self.missing_permission}, a dead letter that stays holds up the later "
                "ones, and those that an earlier replay has sent but not deleted are sent again"
            )


def require_dead_letter_topic(queue: ShareQueue) -> str:
    """Return the queue's topic of dead letters, or fail."""
    if queue.dead_letter_topic is None:
        raise NotFound(f"{queue.name} has no topic for dead letters, or it is hidden from you")
    return queue.dead_letter_topic


class Replay:
    """One replay of all dead letters in a queue's dead-letter topic."""

    def __init__(
        self,
        client: Client,
        queue: ShareQueue,
        *,
        dry_run: bool = False,
        goes_on: Callable[[ReplayOutcome], bool] = lambda outcome: True,
    ) -> None:
        """`goes_on` is asked after each fetch of dead letters."""
        self._client = client
        self._queue, self._topic = queue, require_dead_letter_topic(queue)
        self._dry_run = dry_run
        self._goes_on = goes_on
        self._journal: ReplayJournal | None = None
        self._origins = Origins(client, self._topic)
        self._producer_id: int | None = None
        self._sequences = Counter[TopicPartition]()
        self._closed: dict[TopicPartition, ClientError] = {}
        """These destinations have refused a batch whatever its records were."""
        self.outcome = ReplayOutcome()

    async def run(self) -> ReplayOutcome:
        """Dead letters that arrive meanwhile are left for the next replay."""
        if (target := await final_topic(self._client, self._topic)) != self._topic:
            raise Failed(
                f"{self._topic} is a delay topic: its dead letters go to {target} by themselves"
            )
        await self._origins.look_up(self._queue)
        if not self._dry_run:
            await self._open_journal()
        for source, unsent in (
            await unsent_dead_letters(self._client, self._topic, exact=True)
        ).items():
            if self._dry_run:
                unsent.postponed = ()  # Their dead letters are judged like all others.
                await self._go_through(source, unsent)
            elif unsent.end:
                await self._resume(source, unsent)
                await self._go_through(source, unsent)
                await self._trim(source, unsent)
        if self._journal:
            await self._journal.close()
        return self.outcome

    async def _open_journal(self) -> None:
        self._journal = ReplayJournal(self._client, self._topic)
        try:
            await self._journal.open()
        except Denied:
            self._journal, self.outcome.missing_permission = None, journal_permission(self._topic)

    async def _resume(self, source: TopicPartition, unsent: Unsent) -> None:
        """Repeat the batches at which earlier replays have ended, or postpone them."""
        postponed: list[Intent] = []
        for intent in filter(None, [*unsent.postponed, unsent.intent]):
            try:
                await self._repeat(source, unsent, intent)
            except OutOfReach as error:
                reason = f"an interrupted replay may have sent it, but {error}"
                if len(postponed) == POSTPONED_MAX:
                    raise Failed(
                        f"the dead letter at offset {intent.dead_letters[0]} of partition "
                        f"{source.partition} holds up the others: {reason}",
                        "remove that reason, or give the dead letter up with `quorate topic trim`",
                    ) from None
                postponed.append(intent)
                for offset in intent.dead_letters:
                    self._stay(source, offset, reason)
        unsent.intent, unsent.postponed = None, tuple(postponed)

    async def _repeat(self, source: TopicPartition, unsent: Unsent, intent: Intent) -> None:
        """Unless the destination has the batch or takes it now, its dead letters count as not
        sent."""
        batch = await self._left_of(source, unsent, intent)
        if (
            not batch
            or await self._client.topic_id(batch[0].topic_partition.topic) != intent.topic_id
        ):
            return
        # Whatever is left of the batch has its first sequence, so brokers take at most one of both.
        topic_partition, refusal = batch[0].topic_partition, await self._produce(batch, intent)
        if refusal is not None and (refusal.retriable or refusal.code in _ABOUT_ACCESS):
            raise OutOfReach(f"{topic_partition.topic} refuses it: {told(refusal)}")
        # A repetition is refused if it is shorter, or if the topic's rules have become stricter.
        if refusal is None or await self._has_arrived(topic_partition, intent):
            self._sent(batch, unsent)

    async def _left_of(
        self, source: TopicPartition, unsent: Unsent, intent: Intent
    ) -> list[Return]:
        """Trims and compactions may have taken dead letters or their messages since the intent."""
        found: dict[int, Record | None] = {}
        batch = []
        for offset in [each for each in intent.dead_letters if each in unsent]:
            if offset not in found:
                found |= (await read_page(self._client, source, offset, committed=True)).records
            try:
                batch.append(await self._origins.of(found.get(offset)))
            except OutOfReach:
                raise
            except Stays:
                continue
        return batch

    async def _has_arrived(self, topic_partition: TopicPartition, intent: Intent) -> bool:
        try:
            last = await records.committed_sequence(
                self._client, topic_partition, intent.producer_id
            )
        except ClientError as error:
            raise OutOfReach(f"{topic_partition.topic} cannot be asked: {told(error)}") from None
        return last >= intent.sequence

    async def _go_through(self, source: TopicPartition, unsent: Unsent) -> None:
        at, in_order = 0, bool(self.outcome.missing_permission)
        while (at := unsent.first_from(at)) < unsent.end:
            if in_order:
                if at > unsent.bounds[0]:
                    return
                await self._trim(source, unsent)  # The first trim shows whether trims work.
            page = await read_page(self._client, source, at, committed=True)
            if not page.offsets or not self._goes_on(self.outcome):
                self.outcome.is_complete = False
                return
            returns, end = [], min(page.offsets.stop, unsent.end)
            for offset, dead_letter in page.records.items():
                if offset < end and offset in unsent:
                    unsent.remove(at, offset)
                    at = offset + 1
                    if any(offset in each.dead_letters for each in unsent.postponed):
                        continue
                    try:
                        returns.append(await self._origins.of(dead_letter))
                    except Stays as reason:
                        self._stay(source, offset, str(reason))
            unsent.remove(at, end)
            at = end
            for batch in _batches(returns, in_order=in_order):
                await self._send(source, unsent, batch)

    async def _send(self, source: TopicPartition, unsent: Unsent, batch: list[Return]) -> None:
        if self.outcome.missing_permission:
            # No trim could delete what is behind a dead letter that stays.
            batch = _leading(batch, unsent)
            if not batch:
                return
        topic_partition = batch[0].topic_partition
        refusal = self._closed.get(topic_partition)
        if refusal is None and not self._dry_run:
            unsent.intent = await self._intent(batch)
            if self._journal:
                await self._journal.write(source, unsent)
            refusal = await self._produce(batch, unsent.intent)
            unsent.intent = None
        if refusal is None:
            self._sequences[topic_partition] += len(batch)
            self._sent(batch, unsent)
        elif refusal.code in _ABOUT_RECORDS and len(batch) > 1:
            await self._send(source, unsent, batch[: len(batch) // 2])
            await self._send(source, unsent, batch[len(batch) // 2 :])
        else:
            if refusal.code not in _ABOUT_RECORDS:
                self._closed[topic_partition] = refusal
            for each in batch:
                self._stay(
                    source, each.dead_letter, f"{topic_partition.topic} refuses it: {told(refusal)}"
                )

    async def _intent(self, batch: list[Return]) -> Intent:
        topic_partition, offsets = batch[0].topic_partition, [each.dead_letter for each in batch]
        if self._producer_id is None:
            self._producer_id = await self._new_producer_id(topic_partition.topic)
        topic_id = await self._client.topic_id(topic_partition.topic)
        return Intent(offsets, topic_id, self._producer_id, self._sequences[topic_partition])

    async def _new_producer_id(self, topic: str) -> int:
        """Brokers give one to every user who may write to some topic."""
        request = wire.init_producer_id.InitProducerIdRequest(
            transactional_id=None, transaction_timeout=60_000
        )
        try:
            made = await self._client.request(ANY, request, version=range(5), idempotent=True)
        except ClientError as error:
            if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                raise
            raise Denied(
                f"to send dead letters back, a replay needs WRITE on topic {topic}"
            ) from None
        return made.producer_id

    async def _produce(
        self, batch: list[Return], intent: Intent, codec: Codec = Codec.NONE
    ) -> ClientError | None:
        """Return any refusal. An unknown outcome is raised: the next replay settles it."""
        data = build_batch(
            [each.message for each in batch],
            base_timestamp=self._client.network.wall_ms(),
            codec=codec,
            producer_id=intent.producer_id,
            producer_epoch=0,
            base_sequence=intent.sequence,
        )
        try:
            await records.produce(
                self._client, batch[0].topic_partition, bytes(data), idempotent=True
            )
        except ClientError as error:
            if error.unknown:
                raise
            if error.code is ErrorCode.MESSAGE_TOO_LARGE and len(batch) == 1 and not codec:
                # The message may have come compressed.
                return await self._produce(batch, intent, Codec.ZSTD)
            return error
        return None

    def _sent(self, batch: list[Return], unsent: Unsent) -> None:
        for offset, topic_partition, message in batch:
            unsent.remove(offset, offset + 1)
            self.outcome.destinations[topic_partition.topic] += 1
            self.outcome.bytes += _size(message)

    def _stay(self, source: TopicPartition, offset: int, reason: str) -> None:
        self.outcome.stayed += 1
        if len(self.outcome.reasons) < NAMED_MAX:
            self.outcome.reasons.append(Stayed(source.partition, offset, reason))

    async def _trim(self, source: TopicPartition, unsent: Unsent) -> None:
        """Delete the dead letters before the first one that stays."""
        if self._journal:
            await self._journal.write(source, unsent)
        result = (await topics.trim(self._client, {source: unsent.bounds[0]}))[source]
        if isinstance(result, ClientError):
            if not self._journal:
                is_denied = result.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
                raise (Denied if is_denied else Failed)(
                    f"dead letters cannot be deleted from {self._topic}: {told(result)}",
                    f"a replay needs DELETE on this topic, or {self.outcome.missing_permission}",
                )
            self.outcome.not_deleted = told(result)
        elif self._journal and len(unsent.bounds) == 1 and not unsent.postponed:
            await self._journal.clear(source)


def _leading(batch: list[Return], unsent: Unsent) -> list[Return]:
    """Return the start of a batch, as far as no other unsent dead letter comes before it."""
    at = 0
    for count, each in enumerate(batch):
        if each.dead_letter != unsent.first_from(at):
            return batch[:count]
        at = each.dead_letter + 1
    return batch


def _size(message: Record) -> int:
    return len(message.key or b"") + len(message.value or b"")


def _batches(returns: list[Return], *, in_order: bool) -> Iterator[list[Return]]:
    """Group by destination, and keep the order within each, or with `in_order` among all."""
    waiting: dict[TopicPartition, list[Return]] = {}
    sizes = Counter[TopicPartition]()
    for each in returns:
        if in_order and waiting and each.topic_partition not in waiting:
            yield waiting.popitem()[1]
            sizes.clear()
        batch, size = waiting.get(each.topic_partition), _size(each.message)
        if batch and (
            len(batch) == BATCH_RECORDS or sizes[each.topic_partition] + size > BATCH_BYTES
        ):
            yield waiting.pop(each.topic_partition)
            del sizes[each.topic_partition]
        waiting.setdefault(each.topic_partition, []).append(each)
        sizes[each.topic_partition] += size
    yield from waiting.values()
