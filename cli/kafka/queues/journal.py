"""Remembers which dead letters were sent back, in the committed offsets of a group.

A trim cannot say that: it stops at the first letter that stays. An offset's metadata lists the
letters that are left, and the batch that is being sent. A replay is the group's static member, so a
later replay takes over at once, and the earlier one can note nothing more.
"""

from __future__ import annotations

import zlib
from base64 import b85decode, b85encode
from bisect import bisect_left, bisect_right
from contextlib import suppress
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Final, NamedTuple, TypeVar

import msgspec

from cli.errors import Denied, Failed
from cli.kafka.topic_partitions import PartitionSelection, existing, positions
from partitions import wire
from partitions.client import Client, ClientError, Coordinator, TopicPartition, offsets
from partitions.errors import ErrorCode
from partitions.records.dead_letters import REPLAY_GROUP

R = TypeVar("R", bound=wire.Response)

SESSION_MS: Final = 120_000
NOTE_CHARACTERS_MAX: Final = 4096
"""This is the default of offset.metadata.max.bytes."""
_NAME: Final = "replay"
_TAKEN_OVER: Final = (
    ErrorCode.FENCED_INSTANCE_ID,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.ILLEGAL_GENERATION,
)


class Intent(NamedTuple):
    """A batch that may have been written. Brokers recognize it if it is sent again."""

    letters: list[int]
    topic_id: bytes
    producer_id: int
    sequence: int


@dataclass
class Unsent:
    """The offsets of one partition whose letters were not sent back."""

    bounds: list[int]
    """Spans of them begin and end here in turn. The last span has no end."""
    end: int
    """The partition ended here when it was looked at."""
    intent: Intent | None = None

    def __contains__(self, offset: int) -> bool:
        return bisect_right(self.bounds, offset) % 2 == 1

    def spans(self) -> list[range]:
        """Return the offsets before `end`, in order. The last span may be empty."""
        return list(map(range, self.bounds[::2], [*self.bounds[1::2], self.end]))

    def first_from(self, offset: int) -> int:
        """Return the first unsent offset that is not smaller."""
        return offset if offset in self else self.bounds[bisect_right(self.bounds, offset)]

    def remove(self, first: int, end: int) -> None:
        """Note that these offsets were sent, or have no letter."""
        if first < end:
            low, high = bisect_left(self.bounds, first), bisect_right(self.bounds, end)
            self.bounds[low:high] = [first] * (low % 2) + [end] * (high % 2)

    def note(self) -> str:
        """Return the text that is committed."""
        steps = [after - before for before, after in pairwise([0, *self.bounds])]
        return b85encode(zlib.compress(msgspec.msgpack.encode((steps, self.intent)))).decode()


def _from_note(note: str | None, place: TopicPartition, first: int, end: int) -> Unsent:
    if not note:
        return Unsent([first], end)
    with suppress(ValueError, zlib.error, msgspec.DecodeError):
        data = zlib.decompress(b85decode(note))
        steps, intent = msgspec.msgpack.decode(data, type=tuple[list[int], Intent | None])
        if len(steps) % 2 and min(steps) >= 0:
            if sum(steps) > end:  # The log was cut or replaced, so its offsets mean other letters.
                return Unsent([first], end)
            unsent = Unsent(list(accumulate(steps)), end, intent)
            unsent.remove(0, first)
            return unsent
    raise Failed(
        f"the group {REPLAY_GROUP}{place.topic} has offsets that no replay has written",
        "delete it; then all dead letters count as not sent",
    )


async def unsent_letters(client: Client, topic: str) -> dict[TopicPartition, Unsent]:
    """For a user who may not describe the journal's group, all letters count as not sent."""
    places = await existing(client, [PartitionSelection(topic, ())])
    try:
        committed = await offsets.committed(client, REPLAY_GROUP + topic)
    except ClientError as error:
        if error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise
        committed = {}
    notes = {place: each.metadata for place, each in committed.items()}
    firsts = (await positions(client, dict.fromkeys(places, offsets.EARLIEST))).required()
    ends = (await positions(client, dict.fromkeys(places, offsets.LATEST))).required()
    return {at: _from_note(notes.get(at), at, firsts[at], ends[at]) for at in places}


class Journal:
    """Writes the notes about one topic of dead letters."""

    def __init__(self, client: Client, topic: str) -> None:
        self._client = client
        self._group = REPLAY_GROUP + topic
        self._home = Coordinator(self._group)
        self._member = offsets.Committer()

    async def open(self) -> None:
        """Exclude all earlier replays."""
        joining = wire.join_group.JoinGroupRequest(
            group_id=self._group,
            session_timeout=SESSION_MS,
            rebalance_timeout=100,  # Nobody else is waited for.
            member_id="",
            group_instance_id=_NAME,
            protocol_type=_NAME,
            protocols=[wire.join_group.JoinGroupRequestProtocol(name=_NAME, metadata=b"")],
        )
        joined = await self._ask(joining, range(5, 10))
        self._member = offsets.Committer(joined.member_id, joined.generation_id, _NAME)
        syncing = wire.sync_group.SyncGroupRequest(
            group_id=self._group,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            group_instance_id=_NAME,
            assignments=[],
        )
        await self._ask(syncing, range(3, 5))

    async def write(self, place: TopicPartition, unsent: Unsent | None) -> None:
        """Commit a note. None says that the partition has no letter left that was sent."""
        offset, note = (-1, "") if unsent is None else (unsent.bounds[0], unsent.note())
        if len(note) > NOTE_CHARACTERS_MAX:
            raise Failed(
                f"too many scattered letters stay in {place.topic} to remember more of them",
                "remove their reasons, or give the oldest up with `quorate topic trim`",
            )
        request = offsets.commit_request(self._group, {place: offset}, self._member)
        request.topics[0].partitions[0].committed_metadata = note
        await self._ask(request, range(7, 10))

    async def close(self) -> None:
        """Leave the group, which would otherwise happen when the session ends."""
        member = wire.leave_group.MemberIdentity(
            member_id=self._member.member, group_instance_id=_NAME
        )
        with suppress(ClientError):
            request = wire.leave_group.LeaveGroupRequest(group_id=self._group, members=[member])
            await self._client.send(self._home, request, version=range(3, 6))

    async def _ask(self, request: wire.Request[R], versions: range) -> R:
        try:
            return await self._client.request(
                self._home, request, version=versions, wait_s=5, idempotent=True
            )
        except ClientError as error:
            if error.code is ErrorCode.GROUP_AUTHORIZATION_FAILED:
                text = f"a replay notes what it has sent in the group {self._group}"
                raise Denied(text, "that takes the right READ on this group") from None
            if error.code in _TAKEN_OVER:
                text = (
                    "another replay of these dead letters has taken over, or this one has stalled"
                )
                raise Failed(text, "a repetition sends no letter twice") from None
            raise
