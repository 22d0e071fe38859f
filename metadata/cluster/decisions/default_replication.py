"""Chooses the replication factor of topics for which nobody chose one.

A new cluster serves as soon as a majority of its voters runs. A voter that has not started yet
counts like a broker that is down, so that the first topics are replicated like all later ones.
"""

from collections.abc import Collection, Mapping
from typing import Final

from metadata.cluster.image import MetadataImage
from metadata.cluster.records import BrokerRegistered
from metadata.cluster.settings.brokers import DEFAULT_REPLICATION_FACTOR
from metadata.cluster.settings.effective import BrokerLayers, broker_value
from metadata.cluster.settings.workers import ID_DISTANCE
from raftlog.addresses import split
from raftlog.types import ReplicaId

_NEVER_STARTED: Final = bytes(16)
"""The incarnation of a voter that was registered in its absence."""


def default_factor(image: MetadataImage, broker: BrokerLayers) -> int:
    """Return the value of `default.replication.factor` that is in force.

    If it is not set, a cluster that is too small for its default gets one replica. With two, the
    failure of either broker would stop all writes.
    """
    factor = broker_value(DEFAULT_REPLICATION_FACTOR, broker)
    assert isinstance(factor, int)
    is_set = any(DEFAULT_REPLICATION_FACTOR in layer for layer in broker)
    return factor if is_set or _cluster_size(image) >= factor else 1


def _cluster_size(image: MetadataImage) -> int:
    """Count the brokers and the voters. The workers of one broker (`broker.workers`) count once,
    because they share its disk."""
    registered = {
        (broker.registration.peer_host, node % ID_DISTANCE)
        for node, broker in image.brokers.items()
    }
    return len(registered) + len({*image.voters} - image.brokers.keys())


def register_absent(
    image: MetadataImage, voters: Collection[ReplicaId], addresses: Mapping[int, str]
) -> tuple[BrokerRegistered, ...]:
    """Return a registration for each of the quorum's `voters` that has none, so that it can be
    given replicas. It is fenced and has no listeners until the broker registers itself.

    `addresses` has those of the brokers' peer listeners, by node id.
    """
    absent = [each for each in voters if each.node not in image.brokers and each.node in addresses]
    return tuple(
        BrokerRegistered(
            voter.node,
            voter.directory,
            _NEVER_STARTED,
            (),
            *split(addresses[voter.node]),
            rack=None,
            features=(),
            epoch=epoch,
        )
        for epoch, voter in enumerate(absent, image.next_broker_epoch)
    )
