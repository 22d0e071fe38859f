"""Describes, creates, deletes and trims topics, for the commands of `quorate topic`."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NotRequired, TypedDict

from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import (
    ALL_ERRORS,
    ANY,
    Address,
    Client,
    ClientError,
    TopicPartition,
    topics,
)
from partitions.clients.kafka.configs import ConfigOwnerType, given_to_each, readable
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.kafka.offsets import EARLIEST, LATEST, list_offsets
from partitions.clients.tools.admin import configs, log_dirs, retention
from partitions.clients.tools.admin.broker_views import ASK_S
from partitions.clients.tools.admin.connecting import ask, doing, failure
from partitions.clients.tools.admin.topic_partitions import (
    PartitionSelection,
    existing,
    positions,
    require_listed,
)
from partitions.clients.tools.errors import ClusterUnavailable, Failed
from partitions.clients.tools.notices import note
from partitions.clients.tools.target import step_s
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError

_POLICY: Final = "cleanup.policy"
_TIERED: Final = "remote.storage.enable"
_MAY_BE_KEPT = (
    "quorate: brokers may refuse to delete {}, for its schemas: to tell takes the permission "
    "DESCRIBE_CONFIGS on the cluster and on the topic"
)


class TieringStop(TypedDict):
    """Says why a partition's leader has stopped uploading to the object store. `start` and `end`
    are the offsets of the stored objects that conflict with its log."""

    reason: str
    start: int
    end: int
    id: str
    folder: str


class TierState(TypedDict):
    """A tiered partition's data on disk and in the object store, and its upload lag. A field that
    an earlier release does not report is None."""

    local_start: int
    local_bytes: int
    remote_end: int
    remote_bytes: int
    remote_segments: int
    lag_bytes: int
    lag_segments: int
    restoring: bool
    problem: str | None
    open_transaction: int | None
    stop: TieringStop | None
    pending_bytes: int | None
    pending_seconds: int | None
    bad_segments: int | None


class PartitionRow(TypedDict):
    """A partition, as `quorate topic describe` prints it.

    The optional fields are added by functions such as `add_sizes`, and are None if the request has
    failed. For `bytes` and `settings`, `unknown` then has the kind of the error.
    """

    topic: str
    partition: int
    leader: int | None
    replicas: list[int]
    in_sync: list[int]
    tiers: NotRequired[TierState | None]
    bytes: NotRequired[int | None]
    settings: NotRequired[dict[str, str | None] | None]
    retention: NotRequired[retention.RetentionState | None]
    first_offset: NotRequired[int | None]
    next_offset: NotRequired[int | None]
    unknown: NotRequired[dict[str, str]]


async def described(client: Client) -> dict[str, Sequence[wire.metadata.MetadataResponsePartition]]:
    """Return the partitions of every topic that the user may describe, by topic name."""
    return {each.name or "": each.partitions for each in (await client.metadata()).topics}


async def partition_rows(client: Client, names: Sequence[str] | None) -> list[PartitionRow]:
    """Describe each partition of the topics in `names` by its leader, replicas and ISR. Fail if a
    topic does not exist, or the user may not describe it. None stands for all topics."""
    found = await described(client)
    names = sorted(found) if names is None else names
    await require_listed(client, names, found)
    return [
        {
            "topic": name,
            "partition": part.partition_index,
            "leader": part.leader_id if part.leader_id in part.isr_nodes else None,  # not a guess
            "replicas": list(part.replica_nodes),
            "in_sync": list(part.isr_nodes),
        }
        for name in names
        for part in sorted(found[name], key=lambda each: each.partition_index)
    ]


async def only_under_replicated(client: Client, rows: list[PartitionRow]) -> list[PartitionRow]:
    """Return the rows whose ISR is smaller than the replication factor.

    As in kafka-topics, the replicas that a reassignment is adding do not count towards that, unless
    the reassignments cannot be listed.
    """
    rows = [row for row in rows if len(row["in_sync"]) < len(row["replicas"])]
    if not rows:
        return rows
    limit_s = step_s(ASK_S, client.timeout_s)
    moving = await ask(client, await client.locate(ANY), limit_s, _reassignments)
    adding = {} if isinstance(moving, ClientError) else moving
    return [
        row
        for row in rows
        if len(row["in_sync"])
        < len(set(row["replicas"]).difference(adding.get((row["topic"], row["partition"]), ())))
    ]


async def _reassignments(client: Client, _: Address) -> dict[tuple[str, int], Sequence[int]]:
    moving = await topics.reassignments(client)
    return {partition: move.adding_replicas for partition, move in moving.items()}


async def add_offsets(client: Client, rows: list[PartitionRow]) -> list[Failed]:
    """Add the log start offset and the end offset to each partition's description in `rows`, and
    return the failures. If a leader does not respond, the offset is None, and no second request is
    sent for that partition."""
    failures: dict[TopicPartition, Failed] = {}
    wanted = [TopicPartition(row["topic"], row["partition"]) for row in rows]
    for time in (EARLIEST, LATEST):
        found = await positions(
            client, {partition: time for partition in wanted if partition not in failures}
        )
        for row, partition in zip(rows, wanted, strict=True):
            if time == EARLIEST:
                row["first_offset"] = found.offsets.get(partition)
            else:
                row["next_offset"] = found.offsets.get(partition)
        failures |= found.failures
    return [failures[partition] for partition in sorted(failures)]


async def add_sizes(client: Client, rows: list[PartitionRow]) -> None:
    """Set `bytes` in each partition's row to the partition's size on its leader's disk. If the size
    cannot be determined, it is None, and `row["unknown"]["bytes"]` has the kind of the error."""
    led: dict[int, list[TopicPartition]] = {}
    for row in rows:
        if row["leader"] is not None and row["leader"] in client.routes.brokers:
            led.setdefault(row["leader"], []).append(TopicPartition(row["topic"], row["partition"]))
    limit_s = step_s(ASK_S, client.timeout_s)
    answers = await client.gather(
        {
            node: ask(
                client, client.routes.brokers[node], limit_s, partial(_sizes, topic_partitions=own)
            )
            for node, own in led.items()
        }
    )
    for row in rows:
        said = None if row["leader"] is None else answers.get(row["leader"])
        row["bytes"] = (
            said.get((row["topic"], row["partition"])) if isinstance(said, dict) else None
        )
        if row["bytes"] is None:
            kind = failure(said).kind if isinstance(said, ClientError) else ClusterUnavailable.kind
            row.setdefault("unknown", {})["bytes"] = kind


async def _sizes(
    client: Client, leader: Address, topic_partitions: Sequence[TopicPartition]
) -> dict[tuple[str, int], int]:
    answer = await log_dirs.ask(client, leader, topic_partitions)
    if answer.error_code:
        raise ClientError.of(answer.error_code)
    return log_dirs.sizes(answer)


async def add_settings(client: Client, rows: list[PartitionRow]) -> None:
    """Set `settings` in each partition's row to its topic's configuration overrides. If these
    cannot be read, it is None, and `row["unknown"]["settings"]` has the kind of the error."""
    answers = await given_to_each(client, configs.TOPIC, [row["topic"] for row in rows])
    for row in rows:
        said = answers[row["topic"]]
        if not isinstance(said, ClientError):
            own = [each for each in said if configs.SOURCES.get(each.config_source) == "topic"]
            row["settings"] = dict(sorted((each.name, each.value) for each in own))
        elif said.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # it was deleted meanwhile
            row["settings"] = {}
        else:
            row["settings"] = None
            row.setdefault("unknown", {})["settings"] = failure(said).kind


async def add_retention(client: Client, rows: list[PartitionRow]) -> None:
    """Set `retention` in each partition's row, to None if its leader does not tell it."""
    leaders = {TopicPartition(row["topic"], row["partition"]): row["leader"] for row in rows}
    states = await retention.states(client, leaders)
    for row in rows:
        row["retention"] = states.get(TopicPartition(row["topic"], row["partition"]))


async def create(
    client: Client,
    names: Sequence[str],
    partitions: int,
    replication_factor: int,
    settings: Mapping[str, str],
    *,
    exist_ok: bool,
) -> dict[str, ClientError | None]:
    """Create the topics, and return each one's error, or None where it has succeeded."""
    with doing(f"creating {_named(names)}"):
        return await topics.create_all(
            client, names, partitions, replication_factor, settings, idempotent=exist_ok
        )


async def delete(
    client: Client, names: Sequence[str], *, missing_ok: bool
) -> dict[str, ClientError | None]:
    """Delete the topics, and return each one's error, or None where it has succeeded."""
    with doing(f"deleting {_named(names)}"):
        return await topics.delete_all(client, names, idempotent=missing_ok)


async def preview_deletion(client: Client, names: Sequence[str]) -> dict[str, ClientError | None]:
    """Predict the errors that `delete` would return, from metadata and settings, without
    deleting."""
    request = wire.metadata.MetadataRequest(
        topics=[wire.metadata.MetadataRequestTopic(name=name) for name in dict.fromkeys(names)],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
    )
    response = await client.request(ANY, request, accept=ALL_ERRORS)
    if response.error_code:
        raise ClientError.of(response.error_code)
    found: dict[str, ClientError | None] = dict.fromkeys(names)
    for topic in response.topics:
        code, permissions = topic.error_code, topic.topic_authorized_operations
        if not code and permissions >= 0 and not permissions >> AclOperation.DELETE & 1:
            code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        if code and code != ErrorCode.LEADER_NOT_AVAILABLE:
            found[topic.name or ""] = ClientError.of(code, api=wire.ApiKey.DELETE_TOPICS)
    return found | await _kept_for_registry(client, [n for n in found if found[n] is None])


async def _kept_for_registry(client: Client, names: Sequence[str]) -> dict[str, ClientError]:
    """Predict the broker's refusal to delete the schema registry's topic, if it is among `names`
    and the user may read the settings. Apache Kafka has no such protection."""
    if not names:
        return {}
    # The broker that is asked describes only itself.
    nodes, key = map(str, await client.brokers()), "schema.registry.topic"
    brokers = await readable(client, ConfigOwnerType.BROKER, nodes, [key])
    name = next((own[key].value for own in brokers.values() if key in own), None)
    if not brokers:
        from partitions.clients.registry.topic import DEFAULT

        if DEFAULT in names:
            note(_MAY_BE_KEPT.format(DEFAULT))
    if name is None or name not in names:
        return {}
    # These bring the codecs of records and the table of settings, which are slow to import.
    from partitions.clients.kafka.imports import SOURCE
    from partitions.protocol.internal_topics import check_registry_can_go

    found = await readable(client, ConfigOwnerType.TOPIC, [name])
    if name not in found:
        note(_MAY_BE_KEPT.format(name))
        return {}
    values = {key: entry.value for key, entry in found[name].items()}
    try:
        check_registry_can_go(name, values.get("cleanup.policy"), is_copy=bool(values.get(SOURCE)))
    except KafkaError as error:
        return {name: ClientError.of(error.code, error.message)}
    return {}


def _named(names: Sequence[str]) -> str:
    return f"topic {names[0]!r}" if len(names) == 1 else f"{len(names)} topics"


async def is_compacted(client: Client, topic: str) -> bool:
    """Return whether the topic is known to be compacted. A tiered one never is, even if it shows
    the brokers' default of `compact`."""
    found = await unless_lacking(
        readable(client, ConfigOwnerType.TOPIC, [topic], [_POLICY, _TIERED])
    )
    settings = {name: each.value or "" for name, each in (found or {}).get(topic, {}).items()}
    return "compact" in settings.get(_POLICY, "") and settings.get(_TIERED) != "true"


async def trim(
    client: Client, wanted: PartitionSelection, before: int | None
) -> dict[TopicPartition, int | ClientError]:
    """Delete the records below the offset `before` from the `wanted` partitions, or all their
    records if it is None. Return each partition's new log start offset, or its error."""
    offsets = dict.fromkeys(await existing(client, [wanted]), LATEST if before is None else before)
    with doing(f"trimming {wanted.topic}", takes="the leaders of its partitions"):
        return await topics.trim(client, offsets)


async def preview_trim(
    client: Client, wanted: PartitionSelection, before: int | None
) -> dict[TopicPartition, int | ClientError]:
    """Predict each `wanted` partition's log start offset, or its error, if the records below the
    offset `before` (all for None) were deleted. Nothing is deleted."""
    topic_partitions = await existing(client, [wanted])
    firsts = await list_offsets(client, dict.fromkeys(topic_partitions, EARLIEST))
    ends = await list_offsets(client, dict.fromkeys(topic_partitions, LATEST))
    found: dict[TopicPartition, int | ClientError] = {}
    for partition in topic_partitions:
        first, end = firsts[partition], ends[partition]
        if isinstance(first, ClientError):
            found[partition] = first
        elif isinstance(end, ClientError):
            found[partition] = end
        elif before is not None and before > end.offset:
            found[partition] = ClientError.of(ErrorCode.OFFSET_OUT_OF_RANGE)
        else:
            found[partition] = end.offset if before is None else max(before, first.offset)
    return found
