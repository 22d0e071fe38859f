"""The sequence numbers by which a target's log knows how far each delay topic has delivered.

A delay topic gives rising numbers to the batches that it delivers. A batch's producer id stands for
the delay topic, and its epoch and sequence are the number. So the table of producers has the last
sequence together with the batch, and keeps it through truncations, retention, compaction and
snapshots. These producers never expire, and clients cannot use their ids.
"""

from __future__ import annotations

from typing import Final

DELAY_ID_BITS: Final = 56
DELAY_ID_PREFIX: Final = 0x7D
"""The producer ids of delay topics begin with this byte. Clients' ids count up from 0."""
_SEQUENCE_BITS: Final = 31


def delay_producer_id(topic_id: bytes) -> int:
    """Derive the producer id with which a delay topic delivers. One id is enough, because a target
    partition gets records from only one partition of that topic."""
    folded = int.from_bytes(topic_id) % ((1 << DELAY_ID_BITS) - 5)
    return DELAY_ID_PREFIX << DELAY_ID_BITS | folded


def epoch_and_sequence(step: int) -> tuple[int, int]:
    """Split the number of a delay topic's delivery into its batch's producer epoch and sequence."""
    return divmod(step, 1 << _SEQUENCE_BITS)


def step_of(epoch: int, sequence: int) -> int:
    """Combine a batch's producer epoch and sequence into the number of a delay topic's delivery."""
    return epoch << _SEQUENCE_BITS | sequence
