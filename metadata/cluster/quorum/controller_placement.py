"""Transfers the leadership of the metadata quorum (the controller's role) to a voter that is
connected to more brokers.

A broker whose link to the controller is broken gets no entries of the metadata log, so its metadata
is stale, even if a third broker reaches both. No election repairs that, because voters do not vote
for a new leader while they have one. So a controller that cannot reach some broker asks the other
voters which brokers they reach, and hands over to one that reaches more. The request has no
arguments, and returns node ids:

    heard_voters  []  ->  [node, ...]
"""

from collections.abc import Callable, Set
from functools import partial
from typing import Any

from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import ANYTHING, Int, Items
from raftlog.core.membership import MAX_MEMBERS, members_of
from raftlog.engine import Engine
from raftlog.engine.transfer_backoff import TransferBackoff
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

log = get_logger()

HEARD = "heard_voters"
_NODES = Items(Int(0), high=2 * MAX_MEMBERS)
LOOK_US = 1_000_000
"""The controller checks at this interval whether it is connected to all brokers. It only considers
handing over its role if a broker is missing in two checks in a row, so that a quick restart causes
no transfer."""


class ControllerPlacement:
    """Transfers the controller's role to a voter that is connected to more brokers."""

    def __init__(self, reactor: Reactor, rpc: Rpc, engine: Engine, app: MetadataReplica) -> None:
        self.breaking_links: Callable[[], Set[int]] = frozenset
        """Returns the brokers whose links to this one keep breaking. They count as unconnected."""
        self._task = PeriodicTask(reactor, "placement of the controller", self._look)
        self._rpc = rpc
        self._engine = engine
        self._app = app
        self._transfers = TransferBackoff(reactor)
        self._missed: set[int] = set()
        """The brokers that were not connected at the last check."""
        rpc.serve(HEARD, ANYTHING, self._serve)

    def start(self) -> None:
        """Schedule the next periodic check of whether the controller is connected to all
        brokers."""
        self._task.after(LOOK_US)

    def _heard(self) -> set[int]:
        """Return the node ids of the metadata group's connected members, including this broker."""
        is_up = self._engine.reachability.is_up
        members = members_of(self._app.group.node.configuration)
        return {member.node for member in members if is_up(member)} - self.breaking_links()

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        on_answer(RpcAnswer(sorted(self._heard())))

    def _look(self) -> None:
        self.start()
        node = self._app.group.node
        if node.role is not Role.LEADER or not node.confirmed:
            self._missed = set()
            return
        heard = self._heard()
        missed = {member.node for member in members_of(node.configuration)} - heard
        if missed & self._missed:
            for voter in node.configuration.voters:
                if voter.node in heard and voter != node.me:
                    answered = self._task.later(partial(self._answered, voter, node.term))
                    self._rpc.call(voter.node, HEARD, [], answered, LOOK_US, _NODES)
        self._missed = missed

    def _answered(self, voter: ReplicaId, term: int, answer: RpcAnswer) -> None:
        """Transfer the leadership to `voter` if it reaches every broker that this one does, and
        more."""
        group = self._app.group
        node, may_lead = group.node, self._engine.reachability.may_lead
        if answer.error is not None:
            return
        if node.role is not Role.LEADER or node.term != term or node.transferring:
            return
        if voter not in node.configuration.voters:
            return  # the voters have changed since the request
        self._transfers.review()
        is_better = self._heard() < set(answer.value) and may_lead(voter, group.id)
        if is_better and self._transfers.allows(voter):
            log.info("transferring the controller to a voter with more connections", to=voter.node)
            self._transfers.start(group, voter)
