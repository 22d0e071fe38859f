"""Restores a topic from tiered storage: creates a new topic with the offsets found in the object
store, and waits while its leaders copy the stored segments.

The new topic's settings tell the brokers all that they need, so the restore goes on if the command
exits.
"""

import time
from collections.abc import Mapping
from typing import Final

from metadata.cluster.acls import AclOperation
from metadata.cluster.feature_levels import ARRIVALS, TIERING_UPKEEP
from metadata.cluster.settings.definition import STORED_BYTES_MAX
from metadata.cluster.settings.tiering import (
    ENABLE,
    RESTORE_FROM,
    RESTORE_INTO,
    RESTORE_OFFSETS,
    restored_offsets,
)
from metadata.cluster.settings.topics import BY_TIMESTAMP, RETENTION_BASIS
from partitions.clients.copy.cluster.settings import follows_source
from partitions.clients.kafka import (
    ALL_ERRORS,
    Client,
    ClientError,
    TopicPartition,
    authorized,
    configs,
    topics,
)
from partitions.clients.kafka.cluster import feature_level
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.admin.tiering.states import states
from partitions.clients.tools.admin.tiering.stored import StoredTopic
from partitions.clients.tools.admin.topics import TierState, partition_rows
from partitions.clients.tools.errors import Failed, TimedOut
from partitions.clients.tools.notices import note
from partitions.protocol.errors import ErrorCode

RETENTION: Final = "retention.ms"
REPLICAS: Final = 3
POLL_S: Final = 0.25
PROGRESS_S: Final = 5.0
PROBLEM_S: Final = 20.0
"""`quorate topic restore` stops waiting when brokers report a problem and have copied no segment
for this many seconds, or for half of `--wait` if that is shorter."""
Offsets = tuple[tuple[int, int], ...]


def offsets_of(source: StoredTopic) -> Offsets:
    """Return the start and end offset that the object store holds for each partition of `source`,
    in partition order. A partition without a readable manifest (its list of uploaded segments) gets
    (0, 0)."""
    parts = map(source.partitions.get, range(source.partition_count))
    return tuple([(0, 0) if each is None else (each.start, each.end) for each in parts])


async def begun(client: Client, name: str) -> tuple[str, Offsets] | None:
    """If the topic `name` was created by a restore from the object store, return the folder that it
    is restored from and its partitions' offset ranges. Otherwise return None."""
    keys = [RESTORE_FROM, RESTORE_OFFSETS]
    found = await configs.describe(client, ConfigOwnerType.TOPIC, [name], keys, accept=ALL_ERRORS)
    values = {key: entry.value for key, entry in found.get(name, {}).items() if entry.value}
    if len(values) < len(keys):
        return None
    return values[RESTORE_FROM], restored_offsets(values[RESTORE_OFFSETS])


async def create(
    client: Client,
    source: StoredTopic,
    name: str,
    replication_factor: int,
    given: Mapping[str, str],
    *,
    validate_only: bool,
) -> None:
    """Start restoring the topic `source` from the object store, by creating the topic `name`. It
    gets the settings that were stored with `source`, overridden by those in `given`."""
    settings = {key: value for key, value in source.settings.items() if follows_source(key)}
    settings |= {ENABLE: "true", **given, RESTORE_FROM: source.folder}
    if RETENTION not in settings:  # earlier releases have not stored the cluster's default
        note(f"quorate: the source's {RETENTION} is unknown, so the topic gets -1 (unlimited)")
    # Without a stored retention, keep everything: the cluster's default could delete the old
    # records as soon as they are restored.
    settings = {RETENTION: "-1", "retention.bytes": "-1"} | settings
    offsets = offsets_of(source)
    settings[RESTORE_OFFSETS] = ",".join([f"{start}-{end}" for start, end in offsets])
    if (length := len(settings[RESTORE_OFFSETS])) > STORED_BYTES_MAX:
        raise Failed(
            f"{source.name} has too many partitions for a restore: the offsets of its "
            f"{len(offsets):,} partitions take {length:,} characters, and the limit is "
            f"{STORED_BYTES_MAX:,}. Nothing was changed"
        )
    with doing(f"creating topic {name!r}"):
        if is_default := replication_factor < 0:
            replication_factor = await _replicas(client)
        if await feature_level(client) >= TIERING_UPKEEP:
            settings[RESTORE_INTO] = name
        sizes = source.partition_count, replication_factor
        try:
            await topics.create(
                client, name, *sizes, settings, validate_only=validate_only, or_minimum=is_default
            )
        except ClientError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
            raise Failed(f"topic {name!r} exists: give another name with --as") from None
    if settings.get(RETENTION_BASIS) == BY_TIMESTAMP or await feature_level(client) < ARRIVALS:
        _warn_of_retention(source, int(settings[RETENTION]))


async def _replicas(client: Client) -> int:
    """Choose the replication factor for a topic that is restored from the object store, which does
    not record the original one.

    Return three, or the number of brokers if that is lower. If the cluster's default is at least as
    high, return -1, which selects that default.
    """
    brokers, key = await client.brokers(), "default.replication.factor"
    node = min(brokers)
    kind, wanted = ConfigOwnerType.BROKER, min(REPLICAS, len(brokers))
    said = {}
    if await authorized.on_cluster(client, AclOperation.DESCRIBE_CONFIGS):
        said = await configs.describe(client, kind, [str(node)], [key], brokers[node], ALL_ERRORS)
    default = next((int(own[key].value or 1) for own in said.values() if key in own), 1)
    return wanted if wanted > default else -1


def _warn_of_retention(source: StoredTopic, retention_ms: int) -> None:
    if retention_ms < 0:
        return
    oldest_ms = time.time() * 1000 - retention_ms
    count = sum([0 <= (each.newest_ms or -1) < oldest_ms for each in source.partitions.values()])
    if count:
        note(
            f"quorate: all records of {count} of the partitions are older than {RETENTION}, so "
            f"their copies are deleted at once; -c {RETENTION}=-1 keeps them"
        )
    else:
        note(f"quorate: {RETENTION} also applies to restored records, by their own times")


async def wait(
    client: Client, name: str, offsets: Offsets, wait_s: float
) -> tuple[dict[int, TierState], Failed | None]:
    """Wait up to `wait_s` until the topic `name` is restored from the object store. Return each
    partition's last known tiering state, and a failure if some partitions are not restored yet."""
    known: dict[int, TierState] = {}
    begin_s = told_s = moved_s = client.network.now_s()
    copied = 0
    while True:
        rows = (await partition_rows(client, [name]))[: len(offsets)]
        leaders = {TopicPartition(name, row["partition"]): row["leader"] for row in rows}
        known |= {
            topic_partition.partition: s
            for topic_partition, s in (await states(client, leaders)).items()
        }
        left = [n for n in range(len(offsets)) if n not in known or known[n]["restoring"]]
        now_s, before = client.network.now_s(), copied
        copied = sum([state["remote_segments"] for state in known.values()])
        moved_s = now_s if copied != before else moved_s
        problems = [known[n]["problem"] for n in left if n in known and known[n]["problem"]]
        count = f"{len(left)} of {len(offsets)} partitions are not restored yet"
        if not left:
            return known, None
        if problems and now_s - moved_s >= min(PROBLEM_S, wait_s / 2):
            return known, Failed(f"{count}, and the brokers keep trying: {problems[0]}")
        if now_s - begin_s >= wait_s:
            text = f"{count}; the brokers continue, and the same command waits again"
            return known, TimedOut(text)
        if now_s - told_s >= PROGRESS_S:
            told_s = now_s
            note(f"quorate: {count}; {copied} segments are copied")
        await client.network.sleep(POLL_S)
