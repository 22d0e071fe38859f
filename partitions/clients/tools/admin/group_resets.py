"""Resets the offsets of consumer, share and streams groups, for the commands and the console."""

from collections.abc import Awaitable, Callable, Container, Iterable, Mapping, Sequence

from metadata.input.text import hint
from partitions.clients.kafka import Client, ClientError, TopicPartition
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.descriptions import DescribedGroup, GroupProtocol
from partitions.clients.kafka.groups.progress import positions_of_all
from partitions.clients.kafka.groups.resets import Goal, Move
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.error_codes import code_name, type_of
from partitions.clients.tools.admin.group_rows import ResetRow
from partitions.clients.tools.admin.queues.lookup import queues_among
from partitions.clients.tools.admin.topic_partitions import (
    PartitionSelection,
    existing,
    existing_in,
    offsets_failure,
)
from partitions.clients.tools.errors import Failed, NotFound
from partitions.protocol.errors import ErrorCode

Plan = Goal | Mapping[TopicPartition, Goal]
"""Where to reset a group's offsets to: one goal for all partitions, or one for each."""


async def reset(
    client: Client,
    name: str,
    wanted: Sequence[PartitionSelection],
    plan: Plan,
    execute: bool,
    *,
    whole_topics: bool = False,
) -> list[ResetRow]:
    """Do what `reset_all` does for one group, and raise its error."""
    found = await reset_all(client, {name: plan}, wanted, execute, whole_topics=whole_topics)
    if isinstance(rows := found[name], Exception):
        raise rows
    return rows


async def reset_all(
    client: Client,
    plans: Mapping[str, Plan],
    wanted: Sequence[PartitionSelection],
    execute: bool,
    *,
    whole_topics: bool = False,
) -> dict[str, list[ResetRow] | Failed | ClientError]:
    """Reset the offsets of groups, or without `execute` only plan that. Return for each group a row
    for each partition, or its error.

    Without `wanted`, the partitions with committed offsets are reset, as in Kafka's tool.
    `whole_topics` adds the other partitions of those topics, except for a shift, which needs a
    committed offset.
    """
    run = _Resets(client, plans, wanted, whole_topics)
    await run.look_up()
    await run.choose_partitions()
    return await run.move(execute)


class _Resets:
    """The steps of `reset_all`. Each is taken for all groups that have not failed so far."""

    def __init__(
        self,
        client: Client,
        plans: Mapping[str, Plan],
        wanted: Sequence[PartitionSelection],
        whole_topics: bool,
    ) -> None:
        self._client, self._plans = client, plans
        self._wanted, self._whole_topics = wanted, whole_topics
        self._errors: dict[str, Failed | ClientError] = {}
        self._groups: dict[str, DescribedGroup | None] = {}
        self._new_queues: Container[str] = ()
        """Queues whose share group does not exist, because no worker has joined yet."""
        self._current: dict[str, dict[TopicPartition, int]] = {}
        self._goals: dict[str, Mapping[TopicPartition, Goal]] = {}

    def _kind(self, name: str) -> GroupProtocol:
        if (group := self._groups[name]) is not None:
            return group.kind
        return GroupProtocol.SHARE if name in self._new_queues else GroupProtocol.CLASSIC

    async def look_up(self) -> None:
        """Check that the groups have no members, and read their offsets."""
        for name, group in (await descriptions.describe_all(self._client, self._plans)).items():
            if isinstance(group, ClientError):
                self._errors[name] = group
            elif group is not None and group.state != "Empty":
                self._errors[name] = _active(group)
            else:
                self._groups[name] = group
        absent = [name for name, group in self._groups.items() if group is None]
        self._new_queues = await queues_among(self._client, absent)
        kinds = {name: self._kind(name) for name in self._groups}
        for name, known in (await positions_of_all(self._client, kinds)).items():
            if isinstance(known, ClientError):
                self._errors[name] = known
            else:
                self._current[name] = {at: each.offset for at, each in known.items()}

    async def choose_partitions(self) -> None:
        """Give each group its partitions, and check that those which the user has named exist."""
        selections = {}
        for name in self._current:
            try:
                selections[name] = self._selection(name)
            except Failed as failed:
                self._errors[name] = failed
        topics = sorted({each.topic for own in selections.values() for each in own})
        try:
            listed = (await self._client.metadata(topics)).topics if topics else ()
        except ClientError as error:
            self._errors |= dict.fromkeys(selections, error)
            return
        counts = {each.name or "": len(each.partitions) for each in listed if each.partitions}

        async def choose(name: str) -> None:
            own, plan = selections[name], self._plans[name]
            if not own:
                chosen = self._committed(name)
            elif all(each.topic in counts for each in own):
                chosen = existing_in(counts, own)
            else:
                chosen = await existing(self._client, own)  # which finds out why
            self._goals[name] = dict.fromkeys(chosen, plan) if isinstance(plan, Goal) else plan

        await self._each(selections, choose)

    def _selection(self, name: str) -> Sequence[PartitionSelection]:
        """Return the partitions to look up, or none if the committed offsets tell them."""
        plan = self._plans[name]
        if not isinstance(plan, Goal):
            return [PartitionSelection(topic, (number,)) for topic, number in plan]
        if self._wanted or not self._whole_topics or plan.kind == "shift":
            return self._wanted
        topics = sorted({each.topic for each in self._committed(name)})
        return [PartitionSelection(topic, ()) for topic in topics]

    def _committed(self, name: str) -> list[TopicPartition]:
        return _all_topics(name, self._groups[name], self._current[name])

    async def move(self, execute: bool) -> dict[str, list[ResetRow] | Failed | ClientError]:
        """Compute the new offsets, with `execute` set them, and return each group's outcome."""
        planned = await resets.plan(self._client, self._goals, self._current)
        rows: dict[str, list[ResetRow]] = {}

        async def move_one(name: str) -> None:
            moves = {at: _required(at, planned[name][at]) for at in sorted(planned[name])}
            offsets, kind = {at: move.new for at, move in moves.items()}, self._kind(name)
            codes = await resets.set_offsets(self._client, name, kind, offsets) if execute else {}
            rows[name] = self._rows(name, moves, codes)

        await self._each(planned, move_one)
        return {name: self._errors.get(name) or rows[name] for name in self._plans}

    async def _each(self, names: Iterable[str], work: Callable[[str], Awaitable[None]]) -> None:
        async def noting_errors(name: str) -> None:
            try:
                await work(name)
            except (Failed, ClientError) as error:
                self._errors[name] = error

        await self._client.gather({name: noting_errors(name) for name in names})

    def _rows(
        self, name: str, moves: Mapping[TopicPartition, Move], codes: Mapping[TopicPartition, int]
    ) -> list[ResetRow]:
        is_shared = self._kind(name) is GroupProtocol.SHARE
        errors = {
            at: code_name(code) if is_shared else told(ClientError.of(code))
            for at, code in codes.items()
            if code
        }
        kinds = {at: type_of(code).kind for at, code in codes.items() if code}
        return [
            {
                "topic": at.topic,
                "partition": at.partition,
                "old": move.old,
                "new": move.new,
                "remark": move.remark,
                "error": errors.get(at),
                "error_kind": kinds.get(at),
                "new_group": self._groups[name] is None and not self._current[name],
                "group": name,
            }
            for at, move in moves.items()
        ]


def _active(group: DescribedGroup) -> Failed:
    count = len(group.members)
    members = f", with {count} member{'s' if count != 1 else ''}" if count else ""
    users = (
        "the instances of the application"
        if group.kind is GroupProtocol.STREAMS
        else "its consumers"
    )
    return Failed(
        f"group {group.name!r} is {group.state}{members}: its offsets can be reset only while it "
        f"has no members. Stop {users} first",
        f"{hint('quorate group describe', group.name, options='--members')} shows them",
    )


def _all_topics(
    name: str, group: DescribedGroup | None, current: Mapping[TopicPartition, int]
) -> list[TopicPartition]:
    """Choose the partitions for an offset reset that names no topic: those in which the group has
    committed offsets.

    For a streams group, only its input topics count. The records in its repartition topics were
    derived from the input at the old offsets.
    """
    sources = (
        group.source_topics if group is not None and group.kind is GroupProtocol.STREAMS else None
    )
    found = [each for each in current if sources is None or each.topic in sources]
    if not found:
        raise NotFound(
            f"group {name!r} has committed nothing in the topics that you may describe",
            "name a topic with --topic, or see `quorate group list`",
        )
    return found


def _required(at: TopicPartition, move: Move | ClientError | None) -> Move:
    if move is None:
        raise Failed(
            f"{at.topic} {at.partition}: there is no committed offset to shift",
            "leave the partition out, or use --to-offset",
        )
    if isinstance(move, Move):
        return move
    if move.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise NotFound(f"{at.topic} no longer has partition {at.partition}")
    raise offsets_failure(at, move)
