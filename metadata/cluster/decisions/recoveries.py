"""Prepares the metadata for a new history, which begins with a forced recovery or with a restore
from snapshots."""

from dataclasses import replace

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import BrokerRegistered, CountersSet
from raftlog.types import TERM_JUMP

GROUPS_PER_RECOVERY = 1_000_000_000


def begin_history(image: MetadataImage, term: int) -> Decision[None]:
    """Skip the Raft group ids that lost entries may have given out, and forget the brokers'
    listeners. Nothing changes unless this is the first controller after a recovery or a restore.

    A broker may still have a replica under such an id, and would mistake it for a replica of the
    new partition. Each recovery raises the controller's Raft `term` by TERM_JUMP, so the term shows
    how many there were, and each gets a fresh range of ids. The next group id in turn shows whether
    this was done already.
    """
    lowest = term // TERM_JUMP * GROUPS_PER_RECOVERY
    if image.next_group_id >= lowest:
        return Decision((), None)
    counters = CountersSet(lowest, image.next_producer_id, image.next_broker_epoch)
    return Decision((counters, *_without_listeners(image)), None)


def _without_listeners(image: MetadataImage) -> list[BrokerRegistered]:
    """Return a new registration for each broker, which fences it and has no listeners.

    In a clone, the registered listeners are the original's, and a client that is sent to one stays
    in that cluster. No broker serves clients before it has applied its own registration, which
    follows these records. One that is running already finds its epoch stale, and registers again.
    """
    return [
        replace(broker.registration, listeners=(), epoch=epoch)
        for epoch, (_, broker) in enumerate(sorted(image.brokers.items()), image.next_broker_epoch)
    ]
