"""Stores which dead letters were sent back to their topics, in the committed offsets of a consumer
group. One attempt to send them back is called a replay.

Deleting the oldest records of the dead-letter topic cannot record that, because it has to stop at
the first dead letter that could not be sent. So the metadata of each committed offset holds a
journal entry: the unsent dead letters, and the batch that is being sent.

A replay joins the consumer group as a static member, always with the same instance id. A later
replay therefore takes over at once, and fences the earlier one's commits. A list that is too long
for one entry is split into parts called pages, and each page is stored in a group of its own,
GROUP:PAGE.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from partitions.clients.kafka import (
    Client,
    ClientError,
    CoordinatorDestination,
    TopicPartition,
    offsets,
)
from partitions.clients.tools.admin.topic_partitions import PartitionSelection, existing, positions
from partitions.clients.tools.errors import Denied, Failed
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records.dead_letters import REPLAY_GROUP
from partitions.protocol.records.unsent import (
    JournalEntry,
    Unsent,
    decode_entry,
    page_name,
    surviving,
)

SESSION_MS: Final = 120_000
REBALANCE_MS: Final = (100, 1_000, 30_000)
"""The rebalance timeouts with which a replay tries to join its group. A short one cuts the wait
for other members, of which there are none, but also drops a member whose SyncGroup takes longer."""
_NAME: Final = "replay"
_TAKEN_OVER: Final = (
    ErrorCode.FENCED_INSTANCE_ID,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.ILLEGAL_GENERATION,
)


def journal_permission(topic: str) -> str:
    """Name the permission that a user needs to store which records of the dead-letter topic `topic`
    were sent back. That progress is kept in the committed offsets of consumer groups."""
    return f"READ on the groups with the prefix {REPLAY_GROUP}{topic}"


def _denied(topic: str) -> Denied:
    return Denied(
        f"to remember which dead letters it has sent, a replay needs {journal_permission(topic)}"
    )


async def _texts(
    client: Client, group: str
) -> dict[TopicPartition, offsets.CommittedPosition] | None:
    """Return those committed offsets of `group` that have metadata, which records which dead
    letters were sent back to their topics. Return None if the user may not describe the group."""
    try:
        committed = await offsets.committed(client, group)
    except ClientError as error:
        if error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise
        return None
    return {partition: each for partition, each in committed.items() if each.metadata}


async def _chain(
    client: Client, partition: TopicPartition, text: str, *, exact: bool
) -> list[JournalEntry]:
    """Load the record of which dead letters of `partition` were sent back to their topics. It is a
    linked list of entries, each stored as the metadata of a committed offset, and `text` is the
    newest. Return them oldest first.

    If an entry is missing or damaged, fail if `exact` is set, and otherwise return the newer
    entries that could be read.
    """
    group, entries = REPLAY_GROUP + partition.topic, list[JournalEntry]()
    while entry := decode_entry(text):
        entries.insert(0, entry)
        if not entry.previous_page:
            return entries
        texts = await _texts(client, f"{group}:{entry.previous_page}")
        if texts is None and exact:
            raise _denied(partition.topic)
        text = texts[partition].metadata or "" if texts and partition in texts else ""
        if page_name(text) != entry.previous_page:
            break
    if exact:
        raise Failed(
            f"the replay's journal, in the offsets of the groups {group}*, was changed or damaged",
            "delete these groups; then all dead letters count as not sent",
        )
    return entries


async def unsent_dead_letters(
    client: Client, topic: str, *, exact: bool = False
) -> dict[TopicPartition, Unsent]:
    """Return the offsets in each partition of the dead-letter topic `topic` whose records have not
    been sent back to the topics that they came from, according to the progress stored in a consumer
    group's offsets.

    Dead letters whose progress cannot be read count as unsent. With `exact`, progress that is only
    partly readable is an error.
    """
    partitions = await existing(client, [PartitionSelection(topic, ())])
    texts = await _texts(client, REPLAY_GROUP + topic) or {}
    entries = {
        at: surviving(await _chain(client, at, each.metadata or "", exact=exact), each.offset)
        for at, each in texts.items()
        if at in partitions
    }
    firsts = (await positions(client, dict.fromkeys(partitions, offsets.EARLIEST))).required()
    ends = (await positions(client, dict.fromkeys(partitions, offsets.LATEST))).required()
    return {at: Unsent(firsts[at], ends[at], entries.get(at, ())) for at in partitions}


class ReplayJournal:
    """Stores which records of one dead-letter topic have been sent back, in the metadata of a
    consumer group's committed offsets."""

    def __init__(self, client: Client, topic: str) -> None:
        self._client = client
        self._topic, self._group = topic, REPLAY_GROUP + topic
        self._member = offsets.CommittingMember()

    async def open(self) -> None:
        """Join the consumer group whose committed offsets record which dead letters were sent back.
        Every process that sends them uses the same static instance id, so this fences the commits
        of earlier ones."""
        with self._explained():
            for rebalance_ms in REBALANCE_MS:
                try:
                    await self._join(rebalance_ms)
                    return
                except ClientError as error:
                    is_dropped = error.code is ErrorCode.UNKNOWN_MEMBER_ID
                    if not is_dropped or rebalance_ms == REBALANCE_MS[-1]:
                        raise

    async def _join(self, rebalance_ms: int) -> None:
        joining = wire.join_group.JoinGroupRequest(
            group_id=self._group,
            session_timeout=SESSION_MS,
            rebalance_timeout=rebalance_ms,
            member_id="",
            group_instance_id=_NAME,
            protocol_type=_NAME,
            protocols=[wire.join_group.JoinGroupRequestProtocol(name=_NAME, metadata=b"")],
        )
        joined = await self._ask(self._group, joining, range(5, 10), rebalance_ms / 1000)
        self._member = offsets.CommittingMember(joined.member_id, joined.generation_id, _NAME)
        syncing = wire.sync_group.SyncGroupRequest(
            group_id=self._group,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            group_instance_id=_NAME,
            assignments=[],
        )
        await self._ask(self._group, syncing, range(3, 5))

    async def write(self, partition: TopicPartition, unsent: Unsent) -> None:
        """Store which of a partition's dead letters are still unsent, and which batch is about to
        be produced, by committing that as the metadata of an offset."""
        former_pages = set(unsent.pages)
        *pages, newest = unsent.take_entries()
        # Write the new pages, then the entry that refers to them, and only then clear the old
        # pages. A crash between two commits may leave an unused page, but never an entry whose
        # pages are missing.
        for text in pages:
            await self._commit(partition, unsent.end, text, page_name(text))
        await self._commit(partition, unsent.reach, newest)
        for page in sorted(former_pages.difference(unsent.pages)):
            await self._commit(partition, -1, "", page)  # Its group can then expire.

    async def finish(self, partition: TopicPartition, sent: range) -> None:
        """Keep only which of the deleted dead letters were `sent`, for backups and mirrors.

        They count a deletion of these offsets as a purge, and of earlier ones as a loss.
        """
        text = JournalEntry([0, sent.start, sent.stop]).encode() if sent and sent.start else ""
        await self._commit(partition, sent.stop if sent else -1, text or "")

    async def _commit(
        self, partition: TopicPartition, offset: int, text: str, page: str = ""
    ) -> None:
        group = f"{self._group}:{page}" if page else self._group
        member = offsets.CommittingMember() if page else self._member
        request = offsets.commit_request(group, {partition: offset}, member)
        request.topics[0].partitions[0].committed_metadata = text
        with self._explained():
            await self._ask(group, request, range(7, 10))

    async def close(self) -> None:
        """Leave the consumer group whose committed offsets record which dead letters were sent
        back. Errors are ignored, because the membership also ends with its session timeout."""
        member = wire.leave_group.MemberIdentity(
            member_id=self._member.member, group_instance_id=_NAME
        )
        with suppress(ClientError):
            request = wire.leave_group.LeaveGroupRequest(group_id=self._group, members=[member])
            await self._client.send(
                CoordinatorDestination(self._group), request, version=range(3, 6)
            )

    async def _ask[R: wire.Response](
        self, group: str, request: wire.Request[R], versions: range, held_s: float = 0
    ) -> R:
        to = CoordinatorDestination(group)
        return await self._client.request(
            to, request, version=versions, wait_s=5 + held_s, idempotent=True
        )

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except ClientError as error:
            if error.code is ErrorCode.GROUP_AUTHORIZATION_FAILED:
                raise _denied(self._topic) from None
            if error.code in _TAKEN_OVER:
                text = (
                    "another replay of these dead letters has taken over, or this one has stalled"
                )
                raise Failed(text, "it is safe to run the replay again") from None
            raise
