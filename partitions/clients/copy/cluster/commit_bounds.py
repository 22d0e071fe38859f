"""Reads the offsets that tell which transactions had committed when a cluster was described.

Partitions are read at different moments, but a transaction writes all its records before its first
commit marker. So if all partitions are asked in several passes, a transaction with a marker below
the end of one pass has all its records below the ends of the next one.
"""

from collections.abc import Collection, Iterable
from functools import partial
from typing import NamedTuple

from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets, transactions
from partitions.clients.kafka.groups.descriptions import GroupProtocol, list_all_groups
from partitions.clients.kafka.read_ends import MARKERS_S
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from raftlog.backoff import Backoff

Ends = dict[TopicPartition, int]


class EndPasses(NamedTuple):
    """The ends of partitions in four passes. Each has only partitions that the one before has."""

    stable: Ends
    """The last stable offsets. The other passes have high watermarks."""
    due: Ends
    """A transaction with a commit marker below these belongs to the description."""
    whole: Ends
    """Whatever those transactions have read has its commit marker below these."""
    watermarks: Ends


def may_have_transactions(metadata: wire.metadata.MetadataResponse, *, logs_in: bool) -> bool:
    """Return whether the cluster has a transaction coordinator, or ACLs may hide that."""
    names = {topic.name for topic in metadata.topics}
    return TRANSACTION_STATE in names or (logs_in and CONSUMER_OFFSETS not in names)


def offsets_partitions(metadata: wire.metadata.MetadataResponse) -> list[TopicPartition]:
    """Return the partitions of `__consumer_offsets`, if it exists and the user may see it."""
    return [
        TopicPartition(CONSUMER_OFFSETS, part.partition_index)
        for topic in metadata.topics
        if topic.name == CONSUMER_OFFSETS
        for part in topic.partitions
    ]


async def read_passes(
    client: Client, partitions: Collection[TopicPartition], optional: Collection[TopicPartition]
) -> EndPasses:
    """Read the passes. A partition that does not answer is waited for only once, and an `optional`
    one only briefly."""
    stable = await latest_offsets(client, partitions, committed=True)
    stable |= await latest_offsets(client.retrying_briefly(MARKERS_S), optional, committed=True)
    due = await latest_offsets(client, stable)
    if due != stable:
        await _await_markers(client)
        due = await latest_offsets(client, due)
    whole = await latest_offsets(client, due)
    return EndPasses(stable, due, whole, await latest_offsets(client, whole))


async def latest_offsets(
    client: Client, partitions: Iterable[TopicPartition], *, committed: bool = False
) -> Ends:
    """Return the high watermarks of the partitions that answer, or their last stable offsets."""
    asked = dict.fromkeys(partitions, offsets.LATEST)
    ends = await offsets.list_offsets(client, asked, committed=committed)
    return {at: end.offset for at, end in ends.items() if not isinstance(end, ClientError)}


async def may_have_offsets(client: Client, topics: Collection[str]) -> bool:
    """Return False if no group that the user may describe has committed in these topics."""
    client = client.retrying_briefly(MARKERS_S)
    try:
        listed = await client.retrying(partial(list_all_groups, client), idempotent=True)
        groups = [each.group for each in listed if each.type != GroupProtocol.SHARE]
        found = await offsets.committed_of_all(client, groups)
    except ClientError:
        return True
    return any(
        own.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED
        if isinstance(own, ClientError)
        else any(at.topic in topics for at in own)
        for own in found.values()
    )


async def _await_markers(client: Client) -> None:
    """Give the commits that are decided a moment for their markers, because Kafka acknowledges them
    earlier."""
    waiting = await transactions.committing(client)
    until_s, backoff = client.network.now_s() + MARKERS_S, Backoff(0.005, 0.1)
    while waiting and client.network.now_s() < until_s:
        await client.network.sleep(backoff.next())
        waiting &= await transactions.committing(client)
