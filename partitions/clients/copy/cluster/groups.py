"""Writes the offsets of consumer groups and share groups to a target cluster."""

from collections.abc import Mapping
from typing import Final

from partitions.clients.copy import refusals
from partitions.clients.copy.cluster.security import refusal
from partitions.clients.copy.cluster.state import StateWriter
from partitions.clients.copy.findings import FindingKind, difference
from partitions.clients.copy.model import ClusterDescription, CopiedGroup, CopiedOffset
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.kafka import (
    ALL_ERRORS,
    Client,
    ClientError,
    CoordinatorDestination,
    TopicPartition,
    offsets,
)
from partitions.clients.kafka.groups import progress, resets, starts
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.progress import GroupPosition
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey

Offsets = Mapping[TopicPartition, CopiedOffset]
Positions = dict[TopicPartition, GroupPosition]

_OF_ONE_PARTITION: Final = (
    ErrorCode.OFFSET_METADATA_TOO_LARGE,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
)


async def positions_of(client: Client, group: CopiedGroup) -> Positions:
    """Return the offsets that the cluster has for the group with this name and type."""
    return await progress.positions(
        client, group.name, GroupProtocol.SHARE if group.is_share else GroupProtocol.CLASSIC
    )


async def commit(
    client: Client, group: CopiedGroup, changes: Positions
) -> dict[TopicPartition, ClientError]:
    """Commit offsets for a consumer group, or set a share group's start offsets. The group must
    have no members.

    Returns the errors that concern single partitions, and raises any other.
    """

    async def attempt() -> dict[TopicPartition, ClientError]:
        plain = {partition: each.offset for partition, each in changes.items()}
        if group.is_share:
            codes = await resets.set_offsets(client, group.name, GroupProtocol.SHARE, plain)
        else:
            request = offsets.commit_request(group.name, plain)
            for topic in request.topics:
                for part in topic.partitions:
                    partition = TopicPartition(topic.name, part.partition_index)
                    part.committed_leader_epoch = -1
                    part.committed_metadata = changes[partition].metadata or ""
            response = await client.request(
                CoordinatorDestination(group.name),
                request,
                version=range(2, 10),
                accept=ALL_ERRORS,
                idempotent=True,
            )
            codes = {
                TopicPartition(topic.name, part.partition_index): part.error_code
                for topic in response.topics
                for part in topic.partitions
            }
        refused = {}
        for partition, code in codes.items():
            if not code:
                continue
            # The coordinator's broker may not know a new topic yet.
            is_late = code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            told = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if is_late else code
            refused[partition] = ClientError.of(told, api=ApiKey.OFFSET_COMMIT)
            if code not in _OF_ONE_PARTITION:
                raise refused[partition]
        return refused

    return await client.retrying(attempt, idempotent=True) if changes else {}


class GroupWriter:
    """Commits the group offsets that a target cluster lacks. Existing offsets are kept, and
    reported if they differ."""

    def __init__(self, client: Client, state: StateWriter, phase: Phase) -> None:
        self._client = client
        self._phase = phase
        self._state = state
        self._written: dict[str, Offsets] = {}
        self._starts: dict[str, dict[str, list[int] | None]] = {}
        """The starts that were written, by group and topic. None has to be written again."""

    def forget(self) -> None:
        """Clear the cache of group offsets written to the target cluster. The next `write` then
        also checks the groups whose offsets have not changed in the source."""
        self._written = {}
        self._starts = {name: dict.fromkeys(own) for name, own in self._starts.items()}

    async def write_starts(self, source: ClusterDescription, names: Mapping[str, str]) -> None:
        """Copy where the groups start without a commit, unless that is unchanged since the last
        call. `names` has the names of the copies, by the ids of their topics in the source."""
        wanted: dict[str, starts.GroupStarts] = {}
        if source.missing_groups is None and not source.is_doubted:
            wanted = {name: {topic: [] for topic in own} for name, own in self._starts.items()}
        for group in [each for each in source.groups if each.starts]:
            own = {names[id]: numbers for id, numbers in group.starts.items() if id in names}
            wanted[group.name] = wanted.get(group.name, {}) | own

        async def write(name: str) -> None:
            await self._state.attempt(
                refusals.of_offsets(name), self._write_starts(name, wanted[name])
            )

        changed = [name for name, own in wanted.items() if own != self._starts.get(name, {})]
        await for_each(self._client, changed, write)
        listed = {group.name for group in source.groups if group.starts}
        for name in wanted.keys() - listed:
            if self._starts.get(name) == wanted[name]:
                del self._starts[name]

    async def _write_starts(self, group: str, wanted: starts.GroupStarts) -> None:
        await starts.copy(self._client, group, wanted)
        self._starts[group] = {**wanted}

    async def write(self, groups: list[tuple[CopiedGroup, Offsets]]) -> None:
        """Commit the given offsets of each group, skipping groups that are unchanged since the last
        call."""
        self._written = {g.name: self._written.get(g.name, {}) for g, _ in groups}
        changed = [(group, own) for group, own in groups if own != self._written[group.name]]

        async def write(item: tuple[CopiedGroup, Offsets]) -> None:
            await self._state.attempt(refusals.of_offsets(item[0].name), self._write(*item))

        self._phase.begin("writing the offsets of groups", len(changed))
        await for_each(self._client, changed, write, self._phase)

    async def _write(self, group: CopiedGroup, wanted: Offsets) -> None:
        await self._update(group, wanted)
        # Refused offsets are tried again in the next cycle.
        self._written[group.name] = {
            partition: each
            for partition, each in wanted.items()
            if refusals.of_offset(group.name, *partition) not in self._state.refusals
        }

    async def _commit(self, group: CopiedGroup, changes: Positions) -> list[TopicPartition]:
        """Commit offsets, report those that are refused, and return the other partitions."""
        refused = await commit(self._client, group, changes)
        for partition, error in refused.items():
            self._state.refused(refusal(refusals.of_offset(group.name, *partition), error))
        return [partition for partition in changes if partition not in refused]

    async def _update(self, group: CopiedGroup, wanted: Offsets) -> None:
        present, changes = await positions_of(self._client, group), {}
        for topic_partition, each in wanted.items():
            if topic_partition not in present:
                changes[topic_partition] = GroupPosition(each.offset, each.metadata)
            elif present[topic_partition].offset != each.offset:
                where = f"{topic_partition.topic}-{topic_partition.partition}"
                facts = {"offset": present[topic_partition].offset, "wanted": each.offset}
                self._state.differs(
                    difference(FindingKind.OFFSET_KEPT, group.name, where=where, **facts)
                )
        await self._commit(group, changes)
