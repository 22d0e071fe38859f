"""Keeps the wishes in memory while the feature level does not allow them in the metadata log.

    wishes  [[kind, subject, nodes], ...]    a notice of the controller to all brokers

Decisions see them in their image and change them by records, as at a higher level. Every broker
keeps a copy for the case that it becomes the controller. Raising the level writes them to the log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar

from metadata.cluster.codec import WISH_FIELDS
from metadata.cluster.decisions import Decision
from metadata.cluster.feature_levels import WISHES
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import WishKey, WishSet
from metadata.quorum.proposals import Proposals
from metadata.quorum.replica import MetadataReplica
from metadata.rpc import ITEMS_MAX, OnAnswer, Rpc
from raftlog.cbor_schema import Items, Struct
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

T = TypeVar("T")

NOTICE = "wishes"
_WISHES = Items(Struct(WishSet, WISH_FIELDS), ITEMS_MAX)
FRESH_US = 10_000_000
"""After the level was raised, an older copy is dropped: the log has its wishes, or their ends."""


class Wishes:
    """Takes the decisions that read or change wishes."""

    def __init__(
        self, reactor: Reactor, rpc: Rpc, app: MetadataReplica, proposals: Proposals
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._app = app
        self._proposals = proposals
        self._unlogged: dict[WishKey, tuple[int, ...]] = {}
        self._shared_us = 0
        rpc.listen(NOTICE, _WISHES, self._heard)

    @property
    def image(self) -> MetadataImage:
        """The controller's pending image, with all wishes."""
        image = self._proposals.image
        if image.feature_level >= WISHES and self._reactor.now_us() > self._shared_us + FRESH_US:
            self._unlogged = {}
        return replace(image, wishes={**self._unlogged, **image.wishes})

    def decide(
        self,
        decide_on: Callable[[MetadataImage], Decision[T]],
        done: Callable[[T], None],
        failed: OnAnswer,
    ) -> None:
        """Works like `Proposals.decide`, at any feature level."""
        self._proposals.decide(partial(self._decision, decide_on), done, failed)

    def _decision(
        self, decide_on: Callable[[MetadataImage], Decision[T]], logged: MetadataImage
    ) -> Decision[T]:
        records, result = decide_on(self.image)
        if logged.feature_level >= WISHES:
            kept = [x for x in self._records() if (x.kind, x.subject) not in logged.wishes]
            if self._unlogged:
                self._unlogged = {}
                self.share()
            return Decision((*kept, *records), result)
        if changes := [record for record in records if isinstance(record, WishSet)]:
            self._apply(changes)
            self.share()
        return Decision(tuple([x for x in records if not isinstance(x, WishSet)]), result)

    def share(self) -> None:
        """Send the wishes in memory to the other brokers."""
        self._shared_us, body = self._reactor.now_us(), _WISHES.pack(self._records())
        for node in self._app.image.brokers.keys() - {self._app.group.node.me.node}:
            self._rpc.notify(node, NOTICE, body)

    def _heard(self, sender: ReplicaId, wishes: Any) -> None:
        if sender == self._app.state.leader:
            self._unlogged, self._shared_us = {}, self._reactor.now_us()
            self._apply(wishes)

    def _records(self) -> tuple[WishSet, ...]:
        return tuple([WishSet(*key, nodes) for key, nodes in self._unlogged.items()])

    def _apply(self, records: Iterable[WishSet]) -> None:
        for record in records:
            if record.nodes is None:
                self._unlogged.pop((record.kind, record.subject), None)
            else:
                self._unlogged[record.kind, record.subject] = record.nodes
