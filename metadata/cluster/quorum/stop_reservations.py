"""Grants and releases the stop reservation: a cluster-wide lock that a container takes before it
shuts down, so that only one container's brokers stop at a time.

The reservation is a record in the metadata log, without a timestamp. It expires, and each broker
measures its age from when it applied the record. So neither a wrong clock nor a new controller
makes it expire early.
"""

from collections.abc import Callable
from typing import Any, Final

from metadata.cluster.decisions import stops
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.quorum.proposals import Proposals
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, RpcAnswer
from raftlog.boundary import PeriodicTask
from raftlog.seams import Reactor

RESERVED_US: Final = 120_000_000
"""The lock that lets one container's brokers shut down expires after this long, which is far longer
than a shutdown takes. It need not last until they are back: once a broker is down, the leaders of
its partitions notice that by themselves."""
LOOK_US: Final = 250_000


class StopReservations:
    """Grants the cluster-wide lock that lets only one container's brokers shut down at a time, and
    releases it when it expires or its holders have restarted.

    Every broker has an instance, but only the one on the controller acts.
    """

    def __init__(
        self,
        reactor: Reactor,
        app: MetadataReplica,
        proposals: Proposals,
        is_active: Callable[[], bool],
    ) -> None:
        self._reactor = reactor
        self._app = app
        self._proposals = proposals
        self._is_active = is_active
        self._number = self._expires_us = 0
        self._ending = PeriodicTask(reactor, "reservation for stopping", self._end_if_over)
        app.watch(self._image_changed)

    def reserve(self, arguments: Any, on_answer: OnAnswer) -> None:
        """Serve a request for the cluster-wide lock that lets one container's brokers shut down.
        The response says whether it was granted."""
        self._proposals.decide(
            lambda image: stops.reserve_stop(image, *arguments),
            lambda is_granted: on_answer(RpcAnswer(is_granted)),
            on_answer,
        )

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        if image.stop_reservation.number != self._number:
            self._number = image.stop_reservation.number
            self._expires_us = self._reactor.now_us() + RESERVED_US
            self._ending.after(LOOK_US)

    def _end_if_over(self) -> None:
        image = self._app.image
        if not image.stop_reservation.holders:
            return
        self._ending.after(LOOK_US)
        is_over = self._reactor.now_us() >= self._expires_us or stops.have_restarted(image)
        if is_over and self._is_active():
            self._proposals.decide(
                lambda pending: stops.release_stop(pending, self._number),
                lambda result: None,
                lambda failure: None,
                at_once=True,
            )
