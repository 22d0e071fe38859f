"""Defines a simulated Kafka client that sends and polls records on virtual time, and can consume as
a member of a consumer group."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.members import OVER, WorkloadGroup, WorkloadMember
from jepsen.simulated.client import PARTITIONS, TOPIC, QueueClient
from partitions.clients.kafka import ClientError
from partitions.testing.consumer import SimConsumer
from partitions.testing.tasks import Promise


class MemberClient(QueueClient):
    """A `QueueClient` that can join a consumer group. It commits the offsets of polled or copied
    records for the partitions' next owner."""

    def __init__(self, group: WorkloadGroup, *how: Any) -> None:
        """Create a client for this consumer group. `how` holds the arguments of `QueueClient`."""
        super().__init__(*how)
        self._group = group
        self._member: WorkloadMember | None = None
        self._left: Promise[None] = Promise()
        self._subscribed: list[int] = []
        self._joined = False

    async def invoke(self, f: str, value: Any) -> Any:
        if f in ("assign", "subscribe"):
            self._leave()
        if f == "subscribe":
            self._member, self._left, self._subscribed = (
                WorkloadMember(self._group),
                Promise(),
                value,
            )
            self._cluster.spawn(_stay(self._member, self._left))
            return value
        if self._member is None or f not in ("poll", "copy"):
            return await super().invoke(f, value)
        return await self._work(self._member, value if f == "copy" else None)

    async def _work(self, member: WorkloadMember, shift: int | None) -> list[Any]:
        """Poll as a member of the consumer group, commit the offsets, and return the
        micro-operations for the history. If `shift` is given, first copy each polled record from
        its partition `key` to partition `key + shift`."""
        moved = await self._keep_up(member)
        polled = await self._poll()
        done = [*moved, polled]
        records = [[key, value] for key, found in polled[1].items() for _, value in found]
        if shift is not None and records:
            try:
                done += await self._send([["send", key + shift, value] for key, value in records])
            except (Failed, Unknown) as error:
                raise Unknown(str(error)) from error  # the next copy must not skip these records
        if records:
            await self._commit(member, {key: len(self._consumer.values[key]) for key in polled[1]})
        return done

    async def _commit(self, member: WorkloadMember, ends: Mapping[int, int]) -> None:
        """Commit the offsets that the member has reached."""
        with suppress(ClientError):  # otherwise the records are read again
            await member.commit(ends)

    async def _keep_up(self, member: WorkloadMember) -> list[Any]:
        """Rejoin the consumer group if necessary, and return the partitions that were revoked or
        assigned by that."""
        if self._joined and await _belongs(member):
            return []
        before, self._keys, self._joined = self._keys, [], False
        with suppress(ClientError, Failed):  # the next poll tries again
            mine = await member.join(self._subscribed)
            self._seek(await self._committed(member, mine))
            self._joined = True
        moved = sorted({*before, *self._keys})
        return [["rebalance", moved]] if moved else []

    async def _committed(self, member: WorkloadMember, keys: list[int]) -> dict[int, int]:
        return await member.fetch(keys)

    def _seek(self, committed: Mapping[int, int]) -> None:
        """Make the consumer read the partitions in `committed`, and no others, each from its given
        offset."""
        self._keys = [*committed]
        self._consumer = SimConsumer(self._reader, TOPIC, PARTITIONS)
        for key, offset in committed.items():
            self._consumer.values[key] = [None] * offset

    def _leave(self) -> None:
        """Leave the group. Later assignments are read from the beginning."""
        if self._member is not None:
            self._member, self._joined = None, False
            self._seek({})
            self._left.resolve(None)

    async def close(self) -> None:
        self._leave()
        await super().close()


async def _belongs(member: WorkloadMember) -> bool:
    """Send a heartbeat, and return False if the coordinator answers that the member must rejoin."""
    try:
        await member.beat()
    except ClientError as error:
        return error.code not in OVER
    return True


async def _stay(member: WorkloadMember, left: Promise[None]) -> None:
    """Wait until `left` is resolved, and then leave the group. This runs in the background, because
    nobody waits for the response."""
    await left
    with suppress(ClientError):
        await member.leave()
    member.close()
