"""Tells the user that a read waits for open transactions, or lacks records because of them.

`partitions.clients.kafka.read_ends` has the rule.
"""

from collections.abc import Callable, Mapping

from partitions.clients.copy.findings import CopyOutcome, FindingKind, finding, held_back_names
from partitions.clients.kafka import Client, TopicPartition
from partitions.clients.kafka.read_ends import ReadEnds, await_final_records
from partitions.clients.tools.admin.topic_partitions import TopicAndPartition
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import waiting
from partitions.clients.tools.outcomes import failure_of
from partitions.protocol.records.unpacking import ALL_TIMES


async def read_ends[P: TopicAndPartition](
    client: Client,
    ends: Mapping[P, int],
    wanted: Mapping[P, range],
    patience_s: float,
    times: range = ALL_TIMES,
    on_step: Callable[[], object] = lambda: None,
) -> ReadEnds:
    """Run `await_final_records`, and report a long wait."""
    with waiting(f"waiting up to {patience_s:g} s for open transactions that hold back records"):
        return await await_final_records(
            client,
            {TopicPartition(*partition): end for partition, end in ends.items()},
            {TopicPartition(*partition): offsets for partition, offsets in wanted.items()},
            patience_s,
            times=times,
            on_step=on_step,
        )


def lacking_ends(found: ReadEnds) -> dict[TopicAndPartition, int]:
    """Return the ends of the partitions in which a read lacks records."""
    return {partition: found.ends[partition] for partition in found.held_back}


def held_back_failure(ends: Mapping[TopicAndPartition, int]) -> Failed:
    """Return the failure of a read that lacks records after these last stable offsets."""
    where = held_back_names(ends.items())
    return failure_of(
        [finding(CopyOutcome.READ_HELD_BACK, FindingKind.READ_HELD_BACK, where=where)]
    )
