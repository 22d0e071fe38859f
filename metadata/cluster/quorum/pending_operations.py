"""Keeps pending operations (long-running tasks, such as decommissioning a broker) in memory, while
the cluster's feature level is too low to write them to the metadata log.

The controller's decision functions work as at a higher level: they see the operations in the
metadata, and return records that change them. But instead of logging those records, the controller
sends every broker a complete copy of the operations:

    wishes  [term, number, [[kind, subject, nodes], ...]]

(term, number) is the copy's version. Every broker keeps the newest copy, in case it becomes the
controller. It also sends its copy to a broker that connects, or that has sent an older one. So a
restarted broker gets the operations from those who elect it. Once the level is raised, the next
decision writes them to the log.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Any

from metadata.cluster.codec import OPERATION_FIELDS
from metadata.cluster.decisions import Decision
from metadata.cluster.feature_levels import PENDING_OPERATIONS
from metadata.cluster.image import MetadataImage
from metadata.cluster.quorum.proposals import Proposals
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.records import OperationKey, WishSet
from metadata.rpc import ITEMS_MAX, OnAnswer, Rpc
from raftlog.cbor_schema import Int, Items, Struct, tuple_of
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

NOTICE = "wishes"
_OPERATIONS = Items(Struct(WishSet, OPERATION_FIELDS), ITEMS_MAX)
_COPY = tuple_of(term=Int(0), number=Int(0), wishes=_OPERATIONS)
_NEVER_CHANGED = (0, 0)
LEARN_US = 3_000_000
"""At a low feature level, the list of pending operations (such as decommissions) is only in the
brokers' memory. A new controller waits this long for other brokers to send a newer list. Then its
own list supersedes any changes that earlier controllers shared with nobody."""
FRESH_US = 10_000_000
"""Once the feature level allows pending operations (such as decommissions) in the metadata log, a
broker drops its in-memory list of them this long after the controller last sent it. By then the
operations are in the log, or have ended."""


class PendingOperations:
    """Gives the controller access to long-running operations, such as decommissions, wherever they
    are kept: in the metadata log or, at a low feature level, in the brokers' memory."""

    def __init__(
        self, reactor: Reactor, rpc: Rpc, app: MetadataReplica, proposals: Proposals
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._app = app
        self._proposals = proposals
        self._unlogged: dict[OperationKey, tuple[int, ...]] = {}
        self._shared_us = 0
        self._version = _NEVER_CHANGED
        self._led_term = self._led_since_us = 0
        self.learned = 0
        """How often another broker has sent a newer list of pending operations. The reconciler
        plans again when this changes."""
        rpc.listen(NOTICE, _COPY, self._heard)

    @property
    def image(self) -> MetadataImage:
        """Return the metadata as it will be once all proposed entries are committed, including the
        pending operations (such as decommissions) that are only kept in memory."""
        image = self._proposals.image
        if (
            image.feature_level >= PENDING_OPERATIONS
            and self._reactor.now_us() > self._shared_us + FRESH_US
        ):
            self._unlogged = {}
        return replace(image, wishes={**self._unlogged, **image.wishes})

    def decide[T](
        self,
        decide_on: Callable[[MetadataImage], Decision[T]],
        done: Callable[[T], None],
        failed: OnAnswer,
    ) -> None:
        """Call `decide_on` with the metadata, commit the records that it returns, and call `done`
        or `failed`.

        Unlike in `Proposals.decide`, the metadata includes the pending operations (such as
        decommissions) that are only kept in memory. At a low feature level, changes to them also
        stay in memory.
        """
        self._proposals.decide(partial(self._decision, decide_on), done, failed)

    def _decision[T](
        self, decide_on: Callable[[MetadataImage], Decision[T]], logged: MetadataImage
    ) -> Decision[T]:
        records, result = decide_on(self.image)
        if logged.feature_level >= PENDING_OPERATIONS:
            # The log can hold operations now, so those in memory go into this entry. They come
            # first, so that the decision's own records override them.
            kept = [x for x in self._records() if (x.kind, x.subject) not in logged.wishes]
            if self._unlogged:
                self._unlogged = {}
                self._raise_version()
                self.share()
            return Decision((*kept, *records), result)
        if changes := [record for record in records if isinstance(record, WishSet)]:
            self._apply(changes)
            self._raise_version()
            self.share()
        return Decision(tuple([x for x in records if not isinstance(x, WishSet)]), result)

    def share(self) -> None:
        """Send the list of pending operations (such as decommissions) that are only kept in memory
        to all other brokers, so that the next controller has it. Only the controller calls this."""
        self._shared_us, term = self._reactor.now_us(), self._app.group.node.term
        if term != self._led_term:
            self._led_term, self._led_since_us = term, self._shared_us
        if self._version != _NEVER_CHANGED and self._shared_us >= self._led_since_us + LEARN_US:
            self._version = max(self._version, (term, 0))
        self._send(self._app.image.brokers.keys() - {self._app.group.node.me.node})

    def inform(self, node: int) -> None:
        """Send broker `node` the in-memory list of pending operations (such as decommissions),
        which it may have missed. Do nothing if the feature level already allows them in the
        metadata log."""
        if self._version != _NEVER_CHANGED and self._app.image.feature_level < PENDING_OPERATIONS:
            self._send([node])

    def _raise_version(self) -> None:
        term, number = self._version
        self._version = max(term, self._app.group.node.term), number + 1

    def _send(self, nodes: Iterable[int]) -> None:
        body = [*self._version, _OPERATIONS.pack(self._records())]
        for node in nodes:
            self._rpc.notify(node, NOTICE, body)

    def _heard(self, sender: ReplicaId, copy: Any) -> None:
        term, number, pending_operations = copy
        if sender == self._app.state.leader:
            self._shared_us = self._reactor.now_us()
        elif self._app.image.feature_level >= PENDING_OPERATIONS:
            return
        if (term, number) < self._version:
            self.inform(sender.node)
        elif (term, number) > self._version:
            self._unlogged, self._version = {}, (term, number)
            self._apply(pending_operations)
            self.learned += 1

    def _records(self) -> tuple[WishSet, ...]:
        return tuple([WishSet(*key, nodes) for key, nodes in self._unlogged.items()])

    def _apply(self, records: Iterable[WishSet]) -> None:
        for record in records:
            if record.nodes is None:
                self._unlogged.pop((record.kind, record.subject), None)
            else:
                self._unlogged[record.kind, record.subject] = record.nodes
