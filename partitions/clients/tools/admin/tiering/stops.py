"""Finds partitions whose tiered storage has stopped, and resumes it.

A leader stops uploading and deleting segments if the object store has objects that its log does not
refer to, or if another cluster owns the objects. An operator then decides whether to go on.
"""

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from partitions.clients.kafka import Client, TopicPartition, tiering
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.admin.tiering.states import require_readable, states, tiered
from partitions.clients.tools.admin.topics import partition_rows
from partitions.clients.tools.errors import BadReference
from partitions.protocol import wire

POLL_S: Final = 0.25


class Stopped(NamedTuple):
    """A leader's report on a partition whose uploads to the object store have stopped, and wait for
    an operator's decision."""

    leader: int
    remote_end: int
    reason: str
    start: int
    end: int
    """The object store has objects for the offsets from `start` to `end` that the partition's log
    does not refer to. Resuming the uploads abandons these objects."""
    id: str
    folder: str


async def stopped(
    client: Client, name: str, partitions: Collection[int]
) -> tuple[dict[int, Stopped], list[int]]:
    """Return the partitions whose tiering has stopped, and those whose state is unknown. If
    `partitions` is empty, all of the topic's are checked."""
    leaders = {row["partition"]: row["leader"] for row in await partition_rows(client, [name])}
    if absent := sorted({*partitions} - leaders.keys()):
        raise BadReference(f"topic {name!r} has no partition {absent[0]}")
    topic_partitions = {TopicPartition(name, n): leaders[n] for n in sorted(partitions or leaders)}
    told = await states(client, topic_partitions)
    found = {}
    for topic_partition, state in told.items():
        leader, stop = topic_partitions[topic_partition], state["stop"]
        if stop and leader is not None:
            found[topic_partition.partition] = Stopped(
                leader,
                state["remote_end"],
                stop["reason"],
                stop["start"],
                stop["end"],
                stop["id"],
                stop["folder"],
            )
    if not told and not await tiered(client, [name]):
        await require_readable(client, name)
        return found, []
    unknown = [each.partition for each in topic_partitions if each not in told]
    return found, unknown


async def end(
    client: Client, name: str, shown: Mapping[int, Stopped], wait_s: float
) -> dict[int, Stopped]:
    """Make the leaders of the partitions in `shown` resume their uploads to the object store.
    Return the partitions that are still stopped after `wait_s`.

    Each leader abandons the objects that its log does not refer to, but only those that `shown`
    describes, because the operator has agreed to exactly these.
    """
    left, told = dict(shown), set[tuple[int, int]]()
    give_up_s = client.network.now_s() + wait_s
    while left:
        for number, each in left.items():
            # The id names one stop. A different stop that a leader finds later is not resumed,
            # because the operator has not agreed to give up its objects.
            if each.id == shown[number].id and (number, each.leader) not in told:
                told.add((number, each.leader))
                with doing(f"resuming partition {number} of {name!r}"):
                    leader = client.routes.brokers[each.leader]
                    await tiering.resume(client, leader, TopicPartition(name, number), each.id)
        await client.network.sleep(POLL_S)
        found, unknown = await stopped(client, name, [*left])
        left = found | {number: left[number] for number in unknown}
        if client.network.now_s() >= give_up_s:
            break
    return left


async def take_over(
    client: Client, *, validate_only: bool, force: bool
) -> wire.take_over_object_store.TakeOverObjectStoreResponse:
    """Make this cluster the owner of its folder in the object store, in place of another cluster
    with the same cluster id. Partitions that have stopped uploading because the other cluster was
    the owner then resume."""
    with doing("taking over the object store", "the controller and the object store"):
        return await tiering.take_over(client, validate_only=validate_only, force=force)
