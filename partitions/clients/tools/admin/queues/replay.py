"""Sends dead letters back to their topics, each once, even if the process is killed and run again.

One attempt to send them is called a replay. It records its progress in a journal: the metadata of a
consumer group's committed offsets. A replay joins that group, which fences earlier replays,
and only then reads the journal. It takes three steps for each partition of the dead-letter topic:

1. `_resume` settles the batch that was in flight when an earlier replay died.
2. `_go_through` sends the remaining dead letters, one batch at a time. Before each batch it commits
   an *intent* to the journal: the batch's dead letters, producer id and sequence number. The same
   commit records that the batches before it were sent.
3. `_trim` commits the final state, deletes the dead letters before the first unsent one, and
   reduces the journal's entry to the range that was replayed.

After a crash, the next replay produces the intent's batch again, with the same producer id and
sequence number. The destination drops it as a duplicate if it still remembers that producer's
batch. Example: the dead letters 0-49 and 50-99 make the batches A and B.

    The replay dies            The journal has           The next replay
    before A's intent          nothing                   sends A and B
    before A is produced       intent A                  repeats A (appended), sends B
    after A is produced        intent A                  repeats A (dropped), sends B
    after B's intent           0-49 sent, intent B       repeats B only
    after the final commit     0-99 sent                 only trims

Brokers forget a producer after `producer.id.expiration.ms`. A replay that is repeated later than
that may duplicate the intent's batch.

A transaction would not do: share groups get aborted records too, unless configured otherwise.

A user without the permission for the journal can record progress only by trimming. Such a replay
sends a partition's dead letters in order, trims before each fetch, and stops at the first dead
letter that cannot be sent. After a crash, it duplicates what it had sent since its last trim.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from partitions.clients.kafka import Client, ClientError, TopicPartition, records, topics
from partitions.clients.kafka.routing import ANY
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.queues.journal import (
    ReplayJournal,
    journal_permission,
    unsent_dead_letters,
)
from partitions.clients.tools.admin.queues.lookup import ShareQueue
from partitions.clients.tools.admin.queues.origins import (
    Origins,
    OutOfReach,
    Return,
    Stays,
    read_page,
)
from partitions.clients.tools.admin.subjects import final_topic
from partitions.clients.tools.errors import Denied, Failed, NotFound
from partitions.clients.tools.words import counted
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Codec, Record, build_batch
from partitions.protocol.records.unsent import POSTPONED_MAX, Intent, Unsent

BATCH_RECORDS: Final = 50
"""Dead letters are sent back to their topic in batches of at most this many records. The batches
are small because a share consumer reads a whole batch to get one of its records."""
BATCH_BYTES: Final = 64 * 1024
NAMED_MAX: Final = 100
"""A replay (a run that sends dead letters back to their topics) reports the individual reasons for
at most this many dead letters that it could not send."""
_SEQUENCE_MAX: Final = 2**31 - 1
_ABOUT_RECORDS: Final = (
    ErrorCode.INVALID_RECORD,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
)
"""A Produce request may fail with these errors because of a single record, so a batch of dead
letters that gets one is split and tried again."""
_ABOUT_ACCESS: Final = (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.POLICY_VIOLATION)
"""A Produce request fails with these errors while the user may not write to the topic. They do not
show whether an earlier attempt to produce the same batch has succeeded."""


class Stayed(NamedTuple):
    """A dead letter that was not sent back: its position in the dead-letter topic, and the
    reason."""

    partition: int
    offset: int
    reason: str


@dataclass
class ReplayOutcome:
    """Counts the dead letters that have so far been sent back to the topics that they came from,
    and those that could not be, with the reasons."""

    destinations: Counter[str] = field(default_factory=Counter)
    bytes: int = 0
    stayed: int = 0
    reasons: list[Stayed] = field(default_factory=list)
    """The first NAMED_MAX dead letters that could not be sent back, and why."""
    not_deleted: str = ""
    """Why the replayed dead letters could not be deleted from the dead-letter topic, if so. They
    will not be sent again, because they are durably recorded as sent."""
    missing_permission: str = ""
    """The permission, if any, that the user lacks to record the replay in a consumer group's
    committed offsets."""
    is_complete: bool = True

    def sentences(self, named: int = NAMED_MAX, *, dry_run: bool = False) -> Iterator[str]:
        """Yield the lines of a report for the user: how many dead letters were sent back to each
        topic, and why the others were not. At most `named` dead letters are listed individually."""
        for topic, count in sorted(self.destinations.items()):
            verb = "would be" if dry_run else "is" if count == 1 else "are"
            yield f"{counted(count, 'dead letter')} {verb} in {topic} again"
        for partition, offset, reason in self.reasons[:named]:
            yield f"the dead letter at offset {offset} of partition {partition} stays: {reason}"
        if self.stayed > named:
            yield f"{self.stayed:,} dead letters stay in total"
        if self.not_deleted:
            yield f"dead letters are marked as sent, but were not deleted: {self.not_deleted}"
        if self.missing_permission:
            yield (
                f"without {self.missing_permission}, a dead letter that stays holds up the later "
                "ones, and those that an earlier replay has sent but not deleted are sent again"
            )


def require_dead_letter_topic(queue: ShareQueue) -> str:
    """Return the name of the dead-letter topic of `queue`. Raise NotFound if it has none that the
    user may describe."""
    if queue.dead_letter_topic is None and queue.configured_topic:
        raise NotFound(
            f"the dead letters of {queue.name} go to the topic {queue.configured_topic}, which "
            "does not exist, or is hidden from you"
        )
    if queue.dead_letter_topic is None:
        raise NotFound(f"{queue.name} has no topic for dead letters, or it is hidden from you")
    return queue.dead_letter_topic


class Replay:
    """Sends the records in a queue's dead-letter topic back to the topics that they came from. Each
    instance is for one run."""

    def __init__(
        self,
        client: Client,
        queue: ShareQueue,
        *,
        dry_run: bool = False,
        ends: Mapping[int, int] | None = None,
        may_repeat: Collection[str] | None = None,
        goes_on: Callable[[ReplayOutcome], bool] = lambda outcome: True,
    ) -> None:
        """Prepare to send a queue's dead letters back to their topics, or with `dry_run` to only
        report what would be sent.

        With `ends`, only the dead letters before these offsets are sent, and none of a partition
        that it lacks.

        Every group that reads a topic gets the messages that are sent back to it. With
        `may_repeat`, a dead letter stays if that includes a group other than these and its own.

        `goes_on` is called after each fetch of dead letters. If it returns False, the rest of that
        partition is skipped, and the outcome is marked as incomplete.
        """
        self._client = client
        self._queue, self._topic = queue, require_dead_letter_topic(queue)
        self._dry_run = dry_run
        self._ends = ends
        self._goes_on = goes_on
        self._journal: ReplayJournal | None = None
        self._origins = Origins(client, self._topic, may_repeat)
        self._producer_id: int | None = None
        self._sequences = Counter[TopicPartition]()
        self._closed: dict[TopicPartition, ClientError] = {}
        """Partitions that have refused a batch for a reason unrelated to its records. No more dead
        letters are produced to those partitions."""
        self.outcome = ReplayOutcome()

    @property
    def lacks_consent(self) -> bool:
        """Whether a dead letter has stayed because other groups may get it again."""
        return self._origins.lacks_consent

    async def run(self) -> ReplayOutcome:
        """Send the records of the dead-letter topic back to the topics that they came from, and
        return how many were sent and how many remain. Dead letters that arrive meanwhile are left
        for the next time."""
        if (target := await final_topic(self._client, self._topic)) != self._topic:
            raise Failed(
                f"{self._topic} is a delay topic: its dead letters go to {target} by themselves"
            )
        await self._origins.look_up(self._queue)
        # Fence earlier replays before reading the journal, so that none can change it afterwards.
        if not self._dry_run:
            await self._open_journal()
        for source, unsent in (
            await unsent_dead_letters(self._client, self._topic, exact=True)
        ).items():
            if self._dry_run:
                unsent.postponed = ()  # Their dead letters are judged like all others.
                await self._go_through(source, unsent)
            elif unsent.end:
                # Old intents come first. Their dead letters still count as unsent, so `_go_through`
                # would send them under a new producer id, which no broker could deduplicate.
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
        """Produce again the batches of dead letters that were in flight when earlier attempts to
        send them back crashed. Brokers drop those that had already arrived as duplicates.

        If a batch's destination is unavailable or denies access, the batch is postponed. It remains
        recorded as in flight, and its dead letters are skipped until a later attempt can tell
        whether it has arrived.
        """
        postponed: list[Intent] = []
        for intent in filter(None, [*unsent.postponed, unsent.intent]):
            try:
                await self._repeat(source, unsent, intent)
            except OutOfReach as error:
                reason = f"an interrupted replay may have sent it, but {error}"
                if len(postponed) == POSTPONED_MAX:
                    raise Failed(
                        f"the dead letter at offset {intent.dead_letters[0]} of partition "
                        f"{source.partition} blocks the others: {reason}",
                        "fix that cause, or discard the dead letter with `quorate topic trim`",
                    ) from None
                postponed.append(intent)
                for offset in intent.dead_letters:
                    self._stay(source, offset, reason)
        unsent.intent, unsent.postponed = None, tuple(postponed)

    async def _repeat(self, source: TopicPartition, unsent: Unsent, intent: Intent) -> None:
        """Produce again a batch of dead letters that an earlier replay may or may not have written.
        `intent` has the batch's offsets, and its original producer id and sequence number.

        Depending on the destination partition's response, the dead letters count as sent or not:

            The destination                         The batch's dead letters
            appends it, or drops it as duplicate    are sent
            refuses it, but has that sequence       are sent: the first attempt had arrived
            refuses it, and lacks that sequence     remain unsent, for `_go_through` to send
            was deleted and created again           remain unsent, for `_go_through` to send
            is unavailable, or denies access        are in doubt: OutOfReach is raised
        """
        batch = await self._left_of(source, unsent, intent)
        if (
            not batch
            or await self._client.topic_id(batch[0].topic_partition.topic) != intent.topic_id
        ):
            return
        # Even a shortened batch begins with the intent's sequence number, so the broker appends at
        # most one of the original and the repeat.
        topic_partition, refusal = batch[0].topic_partition, await self._produce(batch, intent)
        if refusal is not None and (refusal.retriable or refusal.code in _ABOUT_ACCESS):
            raise OutOfReach(f"{topic_partition.topic} refuses it: {told(refusal)}")
        # A broker may refuse the repeat although it has the original: if the repeat is shorter, or
        # the topic's rules have become stricter. So check the producer's last sequence number.
        if refusal is None or await self._has_arrived(topic_partition, intent):
            self._sent(batch, unsent)

    async def _left_of(
        self, source: TopicPartition, unsent: Unsent, intent: Intent
    ) -> list[Return]:
        """Rebuild a batch of dead letters that was being sent back to its topic when the sender was
        interrupted. `intent` has their offsets in the dead-letter partition `source`.

        The batch may be shorter now, because deletion and compaction may have removed dead letters
        or their original messages.
        """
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
        """Return whether the partition has committed the batch that `intent` describes, judging by
        the last committed sequence number of that batch's producer id."""
        try:
            last = await records.committed_sequence(
                self._client, topic_partition, intent.producer_id
            )
        except ClientError as error:
            raise OutOfReach(f"{topic_partition.topic} cannot be queried: {told(error)}") from None
        return last >= intent.sequence

    async def _go_through(self, source: TopicPartition, unsent: Unsent) -> None:
        """Fetch the unsent dead letters of the dead-letter partition `source`, and produce them to
        the topics that they came from, in batches."""
        at, in_order = 0, bool(self.outcome.missing_permission)
        stop = unsent.end
        if self._ends is not None:
            stop = min(stop, self._ends.get(source.partition, 0))
        while (at := unsent.first_from(at)) < stop:
            # Without a journal, only a trim records progress, and no trim can pass an unsent dead
            # letter. So stop once one is left behind, and otherwise trim what has been sent.
            if in_order:
                if at > unsent.bounds[0]:
                    return
                await self._trim(source, unsent)  # The first trim shows whether trims work.
            page = await read_page(self._client, source, at, committed=True)
            if not page.offsets or not self._goes_on(self.outcome):
                self.outcome.is_complete = False
                return
            returns, end = [], min(page.offsets.stop, stop)
            for offset, dead_letter in page.records.items():
                if offset < end and offset in unsent:
                    # The offsets between two dead letters hold nothing to send: they are markers,
                    # aborted records or gaps. The dead letter itself is removed only by `_sent`.
                    unsent.remove(at, offset)
                    at = offset + 1
                    # A postponed batch may have arrived already, so only `_repeat` may send it.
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
        """Produce a batch of dead letters to its destination. Its offsets, producer id and sequence
        number are stored first, so that after a crash the batch can be repeated without duplicates.

        If the destination refuses some record, the batch is halved until that record is alone, so
        that the others still get through.
        """
        if self.outcome.missing_permission:
            # No trim could delete the dead letters behind an unsent one, so the next replay would
            # send them again. Send only those that come before it.
            batch = _leading(batch, unsent)
            if not batch:
                return
        topic_partition = batch[0].topic_partition
        refusal = self._closed.get(topic_partition)
        if refusal is None and not self._dry_run:
            # The intent must be committed before the batch is produced: otherwise a crash could
            # leave a batch in the destination that no later replay knows of. Success needs no
            # commit of its own, because the next intent or the final commit records it.
            unsent.intent = await self._intent(batch)
            if self._journal:
                await self._journal.write(source, unsent)
            refusal = await self._produce(batch, unsent.intent)
            unsent.intent = None
        if refusal is None:
            # Only an accepted batch uses up sequence numbers. A refused one leaves them to the
            # next.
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
        # A new producer id before the sequence would wrap, so that `_has_arrived` can compare them.
        next_sequence = self._sequences[topic_partition] + len(batch)
        if self._producer_id is None or next_sequence > _SEQUENCE_MAX:
            self._producer_id = await self._new_producer_id(topic_partition.topic)
            self._sequences.clear()
        topic_id = await self._client.topic_id(topic_partition.topic)
        return Intent(offsets, topic_id, self._producer_id, self._sequences[topic_partition])

    async def _new_producer_id(self, topic: str) -> int:
        """Request a producer id. Brokers give one to every user who may write to some topic."""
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
        """Produce a batch of dead letters back to its topic, with the producer id and sequence
        number in `intent`. Return None on success, or the error if the broker has definitely
        refused the batch.

        If the outcome is unknown, the error is raised instead. `intent` then remains stored, so
        that the next attempt to send the dead letters back repeats the batch.
        """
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
                # The original may have fitted the size limit only because it was compressed.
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
        """Store which dead letters of the partition `source` were sent back, and then delete its
        records before the first unsent one."""
        # Commit before trimming, so that nothing is sent again if the trim fails.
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
            # No sent dead letter is still stored, and no batch is in doubt.
            await self._journal.finish(source, range(unsent.sent_from, unsent.bounds[0]))


def _leading(batch: list[Return], unsent: Unsent) -> list[Return]:
    """Return the longest prefix of `batch`, a list of dead letters to send back to their topics,
    that keeps strict offset order: no unsent dead letter outside the prefix may have a lower offset
    than one inside it."""
    at = 0
    for count, each in enumerate(batch):
        if each.dead_letter != unsent.first_from(at):
            return batch[:count]
        at = each.dead_letter + 1
    return batch


def _size(message: Record) -> int:
    return len(message.key or b"") + len(message.value or b"")


def _batches(returns: list[Return], *, in_order: bool) -> Iterator[list[Return]]:
    """Group the dead letters that are to be sent back into one or more batches for each destination
    partition, keeping their order within it. With `in_order`, keep the order across all partitions
    too."""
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
