"""Reports what tiered partitions have on disk and in the object store, and their upload lag."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final, cast

from metadata.cluster.settings.tiering import ENABLE
from partitions.clients.kafka import (
    ALL_ERRORS,
    Address,
    Client,
    ClientError,
    TopicPartition,
    configs,
    tiering,
)
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.tools.admin.topics import PartitionRow, TierState, partition_rows
from partitions.clients.tools.errors import Denied
from partitions.protocol.errors import ErrorCode
from raftlog.time_slices import slices

AT_ONCE: Final = 250
"""A request is about this many topics or partitions, since a broker answers it in one step of its
event loop."""


async def tiered(client: Client, names: Sequence[str]) -> set[str]:
    """Return the tiered topics among `names`, leaving out those whose settings the user may not
    read."""
    kind, found = ConfigOwnerType.TOPIC, set[str]()
    try:
        for some in slices(names, AT_ONCE):
            said = await configs.describe(client, kind, some, [ENABLE], accept=ALL_ERRORS)
            found |= {x for x, own in said.items() if ENABLE in own and own[ENABLE].value == "true"}
    except ClientError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        return set()
    return found


async def _states_at(
    client: Client, broker: Address, led: Mapping[str, int]
) -> dict[TopicPartition, dict[str, Any]]:
    """Ask one broker about the topics in `led`, which counts the partitions that it leads."""
    found: dict[TopicPartition, dict[str, Any]] = {}
    some, partitions = list[str](), 0
    for number, name in enumerate(sorted(led), 1):
        some.append(name)
        partitions += led[name]
        if partitions >= AT_ONCE or number == len(led):
            found |= await tiering.states(client, broker, some)
            some, partitions = [], 0
    return found


async def require_readable(client: Client, name: str) -> None:
    """Raise Denied if the topic's tiering state is hidden from the user.

    It would seem not to be tiered, or to have leaders that do not respond.
    """
    if not await configs.readable(client, ConfigOwnerType.TOPIC, [name], [ENABLE]):
        text = f"the tiering state of {name} is hidden from you"
        raise Denied(text, "that takes the permission DESCRIBE_CONFIGS on the topic")


async def states(
    client: Client, leaders: Mapping[TopicPartition, int | None]
) -> dict[TopicPartition, TierState]:
    """Request each partition's tiering state from its leader. Partitions whose leader does not
    report one, as in Apache Kafka, are left out."""
    led: dict[int, Counter[str]] = {}
    for partition, node in leaders.items():
        if node is not None and node in client.routes.brokers:
            led.setdefault(node, Counter())[partition.topic] += 1
    brokers = client.routes.brokers
    answers = await client.gather(
        {node: _states_at(client, brokers[node], own) for node, own in led.items()}
    )
    found = {}
    for partition, node in leaders.items():
        said = None if node is None else answers.get(node)
        if said is not None and not isinstance(said, ClientError) and partition in said:
            fields = {name: said[partition].get(name) for name in TierState.__annotations__}
            found[partition] = cast(TierState, fields)
    return found


async def rows_with_tiers(client: Client, names: Sequence[str] | None) -> list[PartitionRow]:
    """Return a row for each partition of the topics, or of all for None. A tiered topic's rows have
    the field `tiers`, which is None if the leader does not report it."""
    rows = await partition_rows(client, names)
    wanted = await tiered(client, sorted({row["topic"] for row in rows}))
    own = {TopicPartition(r["topic"], r["partition"]): r for r in rows if r["topic"] in wanted}
    found = await states(client, {partition: row["leader"] for partition, row in own.items()})
    for partition, row in own.items():
        row["tiers"] = found.get(partition)
    return rows
