"""Keeps the ids of groups unique after a forced recovery or a restore of the metadata."""

from __future__ import annotations

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import CountersSet
from raftlog.types import TERM_JUMP

GROUPS_PER_RECOVERY = 1_000_000_000


def skip_forgotten_groups(image: MetadataImage, term: int) -> Decision[None]:
    """Advance the next Raft group id past all ids that rolled-back metadata may have given out.

    A broker may still have a replica under such an id, and would run it in the group of a new
    partition. Each recovery raises the controller's `term` by TERM_JUMP, so the term shows how many
    recoveries there were.
    """
    lowest = term // TERM_JUMP * GROUPS_PER_RECOVERY
    if image.next_group_id >= lowest:
        return Decision((), None)
    return Decision((CountersSet(lowest, image.next_producer_id, image.next_broker_epoch),), None)
