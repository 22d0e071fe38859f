"""Lets a partition tell how far each delay topic has delivered to it. A delay topic holds records
until they are due, and then appends them to a target topic.

It acts as an idempotent producer there: it has a producer id of its own, and numbers its deliveries
in the batches' epoch and sequence fields. So the target's table of producers records the last
delivery atomically with the batch, and keeps it through truncations, retention, compaction and
snapshots. These producers never expire, and clients cannot use their ids.
"""

from typing import Final

DELAY_ID_BITS: Final = 56
DELAY_ID_PREFIX: Final = 0x7D
"""A delay topic delivers its due records to their target under a producer id whose highest byte is
this. Clients' ids count up from 0, so they never collide."""
_SEQUENCE_BITS: Final = 31


def delay_producer_id(topic_id: bytes) -> int:
    """Derive the producer id with which a delay topic delivers. One id is enough, because a target
    partition gets records from only one partition of that topic."""
    folded = int.from_bytes(topic_id) % ((1 << DELAY_ID_BITS) - 5)
    return DELAY_ID_PREFIX << DELAY_ID_BITS | folded


def epoch_and_sequence(step: int) -> tuple[int, int]:
    """Split the serial number that a delay topic gives to a delivery into the producer epoch and
    the sequence number of the delivered batch."""
    return divmod(step, 1 << _SEQUENCE_BITS)


def step_of(epoch: int, sequence: int) -> int:
    """Combine the producer epoch and the sequence number of a batch that a delay topic has
    delivered into the serial number of that delivery."""
    return epoch << _SEQUENCE_BITS | sequence
