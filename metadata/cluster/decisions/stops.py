"""Decides on the stop reservation: a cluster-wide lock that a container takes before it shuts down,
so that the brokers of two containers do not stop at the same time."""

from collections.abc import Collection

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.feature_levels import STOP_RESERVATIONS, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import StoppingBroker, StopReserved


def others_stopping(image: MetadataImage, nodes: Collection[int]) -> tuple[int, ...]:
    """Return the node ids of the brokers, other than `nodes`, that hold the cluster-wide lock for
    shutting down."""
    return tuple([each.node for each in image.stop_reservation.holders if each.node not in nodes])


def reserve_stop(image: MetadataImage, nodes: Collection[int], seen: int) -> Decision[bool]:
    """Grant the cluster-wide lock for shutting down to the brokers `nodes`, or renew it. The result
    says whether they hold it now.

    The request fails if other brokers hold the lock, or if the lock's version is no longer `seen`.
    The brokers checked that stopping is safe after they saw that version, and if it has changed,
    another broker may have stopped since.
    """
    require_level(image, STOP_RESERVATIONS, "reservations for stopping")
    if image.stop_reservation.number != seen or others_stopping(image, nodes):
        return Decision((), False)
    known = [image.brokers[node] for node in sorted(image.brokers.keys() & nodes)]
    holders = [StoppingBroker(each.node, each.registration.incarnation) for each in known]
    return Decision((StopReserved(seen + 1, tuple(holders)),), True)


def release_stop(image: MetadataImage, number: int) -> Decision[None]:
    """Release the cluster-wide lock that lets one container's brokers shut down, if its version is
    still `number`. Otherwise it has been renewed or released since, and nothing changes."""
    is_held = image.stop_reservation.number == number
    return Decision((StopReserved(number + 1, ()),) if is_held else (), None)


def have_restarted(image: MetadataImage) -> bool:
    """Return whether every broker that holds the lock for shutting down is back as a new, unfenced
    process, or was removed from the cluster. The lock can then be released."""
    return all(
        not broker.fenced and broker.registration.incarnation != incarnation
        for node, incarnation in image.stop_reservation.holders
        if (broker := image.brokers.get(node)) is not None
    )
