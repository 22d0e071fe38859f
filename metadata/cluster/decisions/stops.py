"""Decides on the stop reservation: a lock that lets only one container's brokers stop at a time."""

from __future__ import annotations

from collections.abc import Collection

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.feature_levels import STOP_RESERVATIONS, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import StoppingBroker, StopReserved


def others_stopping(image: MetadataImage, nodes: Collection[int]) -> tuple[int, ...]:
    """The brokers besides `nodes` that hold the reservation."""
    return tuple([each.node for each in image.stop_reservation.holders if each.node not in nodes])


def reserve_stop(image: MetadataImage, nodes: Collection[int], seen: int) -> Decision[bool]:
    """Give the stop reservation to these brokers, or renew it. The result says whether they got it.

    The brokers have checked that stopping is safe after they saw reservation number `seen`. If the
    number has changed, another broker may have stopped since, so the request fails.
    """
    require_level(image, STOP_RESERVATIONS, "reservations for stopping")
    if image.stop_reservation.number != seen or others_stopping(image, nodes):
        return Decision((), False)
    known = [image.brokers[node] for node in sorted(image.brokers.keys() & nodes)]
    holders = [StoppingBroker(each.node, each.registration.incarnation) for each in known]
    return Decision((StopReserved(seen + 1, tuple(holders)),), True)


def release_stop(image: MetadataImage, number: int) -> Decision[None]:
    """Release the stop reservation with this number, unless it was already renewed or released."""
    is_held = image.stop_reservation.number == number
    return Decision((StopReserved(number + 1, ()),) if is_held else (), None)


def have_restarted(image: MetadataImage) -> bool:
    """Is every holder of the reservation live with a new process, or removed from the cluster?"""
    return all(
        not broker.fenced and broker.registration.incarnation != incarnation
        for node, incarnation in image.stop_reservation.holders
        if (broker := image.brokers.get(node)) is not None
    )
