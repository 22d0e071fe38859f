"""Manages the membership of the metadata's Raft group: some brokers are voters, and all others are
learners.

The metadata records which brokers should vote. The controller changes the group's Raft
configuration towards that step by step (`raftlog.engine.reconfiguration`), and a new controller
continues where the last one stopped.

A voter that returns with a new data directory counts as a new replica. It first catches up as a
learner, and then takes over the vote of its former replica.
"""

from collections.abc import Callable
from functools import partial

from metadata.cluster import decisions as decide
from metadata.cluster.decisions import Decision
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.quorum.proposals import Proposals
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import UNREACHABLE, OnAnswer, RpcAnswer
from raftlog.engine.reconfiguration import Reconfiguration
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

log = get_logger()

WAIT_US = 25_000_000
"""A request waits at most this long for its change of the voters to complete."""
_Wait = tuple[Callable[[set[int]], bool], Callable[[], None]]
"""A wait is a condition on the voters' node ids, and the callback to run once it holds."""


class QuorumMembers:
    """Changes the Raft configuration of the metadata quorum until it matches the voters and brokers
    that the metadata records. It only acts while this broker is the controller."""

    def __init__(
        self,
        reactor: Reactor,
        replica: MetadataReplica,
        proposals: Proposals,
        hears: Callable[[ReplicaId], bool],
    ) -> None:
        self._hears = hears
        self._reactor = reactor
        self._replica = replica
        self._proposals = proposals
        self._reconfiguration = Reconfiguration(
            reactor, lambda: replica.group, is_current=lambda: replica.state.confirmed
        )
        self._waiting: list[_Wait] = []
        self._first: tuple[int, ...] = ()
        """The voters when this broker became the controller. They count as the wanted voters until
        the metadata log records some."""
        replica.watch(self._image_changed)

    def start(self) -> None:
        """Resume any unfinished change of members. Call this when the broker becomes the
        controller."""
        present = self._replica.group.node.configuration.voters
        self._first = tuple([voter.node for voter in present])
        self.record_voters()
        self._update()

    def record_voters(self) -> None:
        """Write the metadata quorum's voters to the metadata log, unless they are already recorded
        there or the cluster's feature level is too low for that record."""
        self._proposals.decide(
            lambda image: decide.record_voters(image, self._first),
            lambda voters: None,
            lambda answer: log.warning("voters not recorded", reason=answer.message),
        )

    def bootstrap_store(self, on_answer: OnAnswer) -> None:
        """Make the metadata quorum's current voters the initial voters of the embedded key-value
        store, unless the store may exist already."""
        voters = self._replica.group.node.configuration.voters
        decision = partial(decide.bootstrap_store, voters=voters)
        self._proposals.decide(decision, lambda result: on_answer(RpcAnswer()), on_answer)

    @property
    def voters(self) -> tuple[int, ...]:
        """Return the node ids of the brokers that should vote in the metadata quorum. The actual
        Raft configuration differs while a change is in progress."""
        return self._replica.image.voters or self._first

    def add(self, node: int, directory: bytes, done: Callable[[], None], failed: OnAnswer) -> None:
        """Make a broker a voter, and call `done` once that change is committed in Raft."""
        self._change(lambda image: decide.add_voter(image, node, directory), node, done, failed)

    def remove(
        self, node: int, directory: bytes, done: Callable[[], None], failed: OnAnswer
    ) -> None:
        """Remove a broker from the voters, and call `done` once that change is committed in
        Raft."""
        brokers = self._replica.image.brokers.values()
        down = [each.node for each in brokers if not self._hears(each.replica)]
        self._change(
            lambda image: decide.remove_voter(image, node, directory, down), node, done, failed
        )

    def _change(
        self,
        decision: Callable[[MetadataImage], Decision[tuple[int, ...]]],
        node: int,
        done: Callable[[], None],
        failed: OnAnswer,
    ) -> None:
        def decided(voters: tuple[int, ...]) -> None:
            wait = (lambda present: (node in present) == (node in voters), done)
            self._waiting.append(wait)
            due_us = self._reactor.now_us() + WAIT_US
            self._reactor.call_at(due_us, partial(self._give_up, wait, failed))
            self.answer_waiting()

        self._proposals.decide(decision, decided, failed)

    def _give_up(self, wait: _Wait, failed: OnAnswer) -> None:
        if wait in self._waiting:
            self._waiting.remove(wait)
            text = "the voters are still being changed: `quorate cluster quorum` shows them"
            failed(RpcAnswer(error=UNREACHABLE, message=text))

    def answer_waiting(self) -> None:
        """Complete the requests whose change of voters has taken effect."""
        if not self._waiting:
            return
        node = self._replica.group.node
        # A joint or uncommitted configuration is not final yet.
        if node.configuration.outgoing or node.configuration_index > node.commit:
            return
        voters = {voter.node for voter in node.configuration.voters}
        due = [wait for wait in self._waiting if wait[0](voters)]
        self._waiting = [wait for wait in self._waiting if wait not in due]
        for _, done in due:
            done()

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        leads = self._replica.state.role is Role.LEADER
        if leads and (delta.cluster or delta.brokers):
            self._update()

    def _update(self) -> None:
        image, present = self._replica.image, self._replica.group.node.configuration.voters
        known = {voter.node: voter for voter in present}
        known |= {node: broker.replica for node, broker in image.brokers.items()}
        voters = {known[node] for node in self.voters if node in known}
        observers = {broker.replica for broker in image.brokers.values()} - voters
        self._reconfiguration.want(voters, observers)
