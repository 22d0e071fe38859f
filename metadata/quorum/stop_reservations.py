"""Grants and releases the stop reservation, which lets only one container's brokers stop at a time.

The reservation is in the metadata log, without a timestamp. Each broker measures its age from when
it applied the record, so neither a wrong clock nor a new controller shortens it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from metadata.cluster.decisions import stops
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.quorum.proposals import Proposals
from metadata.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, RpcAnswer
from raftlog.boundary import PeriodicTask
from raftlog.seams import Reactor

RESERVED_US: Final = 120_000_000
"""A reservation expires after this long, which is far longer than a shutdown takes. Once a broker
is down, the leaders of its partitions notice that anyway."""
LOOK_US: Final = 250_000


class StopReservations:
    """Grants the stop reservation, and releases it when it expires or its holders have restarted.
    Every broker has an instance, but only the controller's acts."""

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
        """Serve the operation RESERVE_STOP."""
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
