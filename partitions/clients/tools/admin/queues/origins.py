"""Decides to which partition a dead letter is sent back, and recovers its original message.

A dead letter's headers name the topic that it came from, but whoever may write to the dead-letter
topic can forge them. So that topic is accepted only if it is read by a share group that uses this
dead-letter topic. A user who may not look that up can only send dead letters from dlq.X back to the
topic X, by naming X as the queue.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from metadata.input.partition_names import shortened
from partitions.clients.kafka import Client, ClientError, TopicPartition
from partitions.clients.kafka.records import batches_in, fetch
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.queues import dead_letters
from partitions.clients.tools.admin.queues.lookup import (
    ShareQueue,
    all_queues,
    dead_letter_topics,
    hides_settings,
    topics_read_by,
)
from partitions.clients.tools.admin.queues.readers import Readers, readers_of
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import unpacked

PAGE_BYTES: Final = 4 * 1024 * 1024
"""A page ends with the batch with which its decompressed records exceed this size."""


class Stays(Exception):
    """A dead letter cannot be sent back to the topic that it came from, and remains in the
    dead-letter topic. The exception's message gives the reason."""


class OutOfReach(Stays):
    """A dead letter cannot be sent back for now, because the topic that it came from is hidden from
    the user, unreadable, read by no group, or refuses the write. A later attempt may succeed."""


class Return(NamedTuple):
    """Holds a dead letter's original message, and the partition to which it is about to be sent
    back."""

    dead_letter: int
    """The offset in the dead-letter topic."""
    topic_partition: TopicPartition
    message: Record


class Page(NamedTuple):
    """Holds the records of one Fetch response by offset, and the range of offsets that the response
    covers. A record that cannot be decoded is None."""

    records: dict[int, Record | None]
    offsets: range


async def read_page(
    client: Client, topic_partition: TopicPartition, first: int, *, committed: bool
) -> Page:
    """Fetch once from offset `first`, and decode the records. Transaction markers are left out, and
    with `committed` so are aborted records."""
    part = await fetch(client, topic_partition, first, committed=committed)
    found: dict[int, Record | None] = {}
    end, size = first, 0
    for header, batch, is_shown in batches_in(part):
        if size > PAGE_BYTES:
            break
        end = header.next_offset
        if not is_shown:
            continue
        try:
            for step in unpacked(*topic_partition, [(header, batch, True)]):
                found |= {at: step.record(row) for row, at in enumerate(step.offsets)}
                size += step.size
        except KafkaError:
            found |= dict.fromkeys(range(header.base_offset, end)[: len(batch)])
    return Page({at: each for at, each in found.items() if at >= first}, range(first, end))


class Origins:
    """Works out, for each record of one dead-letter topic, the original message and the partition
    that it came from, and validates that it may be sent back there."""

    def __init__(self, client: Client, topic: str, may_repeat: Collection[str] | None) -> None:
        """`may_repeat` has the other groups that may get a message again, or is None for all."""
        self.lacks_consent = False
        """Whether a dead letter has stayed because of `may_repeat`."""
        self._may_repeat = may_repeat
        self._queues: list[ShareQueue] = []
        self._group = ""
        self._readers: Readers | ClientError | None = None
        self._client = client
        self._topic = topic
        self._partitions: dict[str, int] = {}
        self._read: set[str] = set()
        self._page: tuple[TopicPartition, Page] | None = None
        self._unreadable: dict[TopicPartition, str] = {}

    async def look_up(self, queue: ShareQueue) -> None:
        """Find the topics to which dead letters may be sent back: those that are read by a share
        group which uses the same dead-letter topic as `queue`.

        The share group of `queue` is considered even if no broker lists it now.
        """
        client, group = self._client, queue.group
        self._partitions = {
            x.name or "": len(x.partitions) for x in (await client.metadata()).topics
        }
        queues = await all_queues(client, self._partitions)
        self._queues, self._group = queues, group
        self._read = {each.topic for each in queues if each.dead_letter_topic == self._topic}
        if await dead_letter_topics(client, [group]) == {group: self._topic}:
            self._read |= await topics_read_by(client, group)
        elif await hides_settings(client, group):
            self._read.add(queue.topic)
        self._read.discard(self._topic)

    async def of(self, dead_letter: Record | None) -> Return:
        """Return a dead letter's original message, and the partition to send it back to. Raise
        Stays if it cannot be sent back, and must remain in the dead-letter topic."""
        if dead_letter is None:
            raise Stays("the dead letter cannot be decoded")
        topic, about = (
            dead_letters.topic_of(dead_letter.headers),
            dead_letters.origin(dead_letter.headers),
        )
        if not topic:
            raise Stays("the dead letter's headers name no topic to send it back to")
        if topic not in self._partitions:
            raise OutOfReach(
                f"the dead letter's original topic {topic} is deleted, or hidden from you"
            )
        if topic not in self._read:
            raise OutOfReach(
                f"no group reads {topic} with dead letters in {self._topic}, "
                "or you lack DESCRIBE or DESCRIBE_CONFIGS on that group"
            )
        topic_partition = TopicPartition(topic, _number(about.partition, "partition"))
        if topic_partition.partition >= self._partitions[topic]:
            raise Stays(f"{topic} has no partition {topic_partition.partition}")
        message = dead_letters.message_in(dead_letter)
        if message is None:
            message = await self._original(topic_partition, _number(about.offset, "offset"))
            # A record that is newer than its dead letter cannot be the original: the topic must
            # have been deleted and created again.
            if message is None or message.timestamp > dead_letter.timestamp:
                raise Stays(
                    "the dead letter has no copy of the original record, "
                    f"which can no longer be found in {topic}"
                )
        await self._require_consent(topic, dead_letters.group_of(dead_letter.headers))
        return Return(
            dead_letter.offset, topic_partition, message._replace(offset=-1, timestamp=-1)
        )

    async def _require_consent(self, topic: str, failed_in: str) -> None:
        """Raise OutOfReach if a group other than `failed_in` would get the message again, without
        the user's consent. Groups that are hidden from the user do not count."""
        if self._may_repeat is None:
            return
        if self._readers is None:
            try:
                self._readers = await readers_of(self._client, self._read, self._queues)
            except ClientError as error:
                self._readers = error
        if isinstance(self._readers, ClientError):
            self.lacks_consent = True
            raise OutOfReach(f"it is unknown who else reads {topic}: {told(self._readers)}")
        if others := self._readers.groups[topic] - {failed_in or self._group, *self._may_repeat}:
            self.lacks_consent = True
            names = shortened(sorted(others), 0, "group")
            raise OutOfReach(f"other groups read {topic}, and would get it again: {names}")

    async def _original(self, topic_partition: TopicPartition, offset: int) -> Record | None:
        if topic_partition in self._unreadable:
            raise OutOfReach(self._unreadable[topic_partition])
        if (
            self._page is None
            or self._page[0] != topic_partition
            or offset not in self._page[1].offsets
        ):
            try:
                self._page = (
                    topic_partition,
                    await read_page(self._client, topic_partition, offset, committed=False),
                )
            except ClientError as error:
                if error.code is ErrorCode.OFFSET_OUT_OF_RANGE:
                    return None
                reason = (
                    f"it has no copy, and {topic_partition.topic} cannot be read: {told(error)}"
                )
                self._unreadable[topic_partition] = reason
                raise OutOfReach(reason) from None
        return self._page[1].records.get(offset)


def _number(text: bytes, what: str) -> int:
    if not text.isdigit() or len(text) > 18:
        raise Stays(f"the dead letter's headers name no {what}")
    return int(text)
