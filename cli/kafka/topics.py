"""What the commands of `quorate topic` ask of the cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from cli.kafka.connecting import doing
from cli.kafka.topic_partitions import PartitionSelection, existing, no_topic, positions
from partitions import wire
from partitions.client import Client, ClientError, TopicPartition, topics
from partitions.client.offsets import EARLIEST, LATEST


async def described(client: Client) -> dict[str, Sequence[wire.metadata.MetadataResponsePartition]]:
    """The partitions of all topics."""
    return {each.name or "": each.partitions for each in (await client.metadata()).topics}


async def partition_rows(client: Client, names: Sequence[str]) -> list[dict[str, Any]]:
    """One row per partition of the named topics; the error names those that do not exist."""
    found = await described(client)
    if missing := [name for name in names if name not in found]:
        raise no_topic(*missing)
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


async def add_offsets(client: Client, rows: list[dict[str, Any]]) -> list[str]:
    """Add offsets, None where a leader does not respond; returns the reasons. Silent leaders are
    asked only once."""
    failures: dict[TopicPartition, str] = {}
    wanted = [TopicPartition(row["topic"], row["partition"]) for row in rows]
    for key, time in (("first_offset", EARLIEST), ("next_offset", LATEST)):
        found = await positions(client, {place: time for place in wanted if place not in failures})
        for row, place in zip(rows, wanted, strict=True):
            row[key] = found.offsets.get(place)
        failures |= {place: failure.message for place, failure in found.failures.items()}
    return [text for _, text in sorted(failures.items())]


async def create(
    client: Client,
    names: Sequence[str],
    partitions: int,
    replication_factor: int,
    configs: Mapping[str, str],
    *,
    exist_ok: bool,
) -> dict[str, ClientError | None]:
    """The error of each topic, if it has one."""
    with doing(f"creating {_named(names)}"):
        return await topics.create_all(
            client, names, partitions, replication_factor, configs, idempotent=exist_ok
        )


async def delete(
    client: Client, names: Sequence[str], *, missing_ok: bool
) -> dict[str, ClientError | None]:
    """The error of each topic, if it has one."""
    with doing(f"deleting {_named(names)}"):
        return await topics.delete_all(client, names, idempotent=missing_ok)


def _named(names: Sequence[str]) -> str:
    return f"topic {names[0]!r}" if len(names) == 1 else f"{len(names)} topics"


async def grow(client: Client, name: str, total: int) -> None:
    """Add partitions."""
    with doing(f"adding partitions to topic {name!r}"):
        await topics.grow(client, name, total)


async def trim(
    client: Client, wanted: PartitionSelection, before: int | None
) -> dict[TopicPartition, int | ClientError]:
    """Delete the records before an offset, or all; returns the first offset of each partition."""
    offsets = dict.fromkeys(await existing(client, [wanted]), LATEST if before is None else before)
    with doing(f"trimming {wanted.topic}", takes="the leaders of its partitions"):
        return await topics.trim(client, offsets)
