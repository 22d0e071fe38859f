"""Prevents the reuse of Raft group ids after the metadata log has lost its latest entries, by a
forced recovery without a majority or by a restore from older disks."""

from __future__ import annotations

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import CountersSet
from raftlog.types import TERM_JUMP

GROUPS_PER_RECOVERY = 1_000_000_000


def skip_forgotten_groups(image: MetadataImage, term: int) -> Decision[None]:
    """Raise the next Raft group id above all ids that lost entries of the metadata log may have
    given out. Entries can be lost in a forced recovery or a restore.

    A broker may still have a replica under such an id, and would mistake it for a replica of the
    new partition. Each recovery raises the controller's Raft `term` by TERM_JUMP, so the term shows
    how many there were, and each gets a fresh range of ids.
    """
    lowest = term // TERM_JUMP * GROUPS_PER_RECOVERY
    if image.next_group_id >= lowest:
        return Decision((), None)
    return Decision((CountersSet(lowest, image.next_producer_id, image.next_broker_epoch),), None)
