"""Carries out partition reassignments for the partitions that this broker leads.

The controller only records the target assignment. The leader changes the members of the partition's
Raft group step by step (`raftlog.engine.reconfiguration`), and reports when that is complete. Then
the brokers that are not assigned any more delete their replicas. A new leader continues where the
last one stopped.

A broker may get a partition back whose replica it has deleted. The leader must never assume that
the new replica has what the former one acknowledged. Two rules ensure that:

- The leader adds a replica only after its broker has confirmed that the replica is the one for the
  new assignment.
- It does so in a later term than that of the last completed reassignment.

The leader asks for that confirmation with this call:

    has_joined  [[group, assignment epoch], ...]  ->  [whether it may be added, ...]
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

import structlog

from metadata.cluster.image import Partition
from metadata.cluster.quorum.client import ControllerClient
from metadata.cluster.quorum.controller_operations import SETTLE
from metadata.cluster.quorum.position import CatchUps
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.replicas.isr import IsrTracker
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.preferred_leaders import clients_away_us, obstacle
from partitions.broker.replicas.replica import PartitionReplica
from raftlog.backoff import Backoff
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import BOOL, Int, Items, tuple_of
from raftlog.core import members_of
from raftlog.engine import Engine
from raftlog.engine.reconfiguration import Reconfiguration
from raftlog.engine.transfer_backoff import TransferBackoff
from raftlog.seams import Reactor, Timer
from raftlog.types import ReplicaId

log = structlog.get_logger()

HAS_JOINED = "has_joined"
QUESTIONS_MAX = 1_000
"""One RPC that asks a broker whether it has created its replicas for reassignments (`has_joined`)
covers at most this many partitions."""
TIMEOUT_US = 5_000_000
PAUSE_MIN_US, PAUSE_MAX_US = 20_000, 1_000_000
"""A step of a reassignment that was not possible is retried after a pause, which doubles between
these limits."""


_QUESTIONS = Items(tuple_of(group=Int(0), assignment_epoch=Int(0)), QUESTIONS_MAX)
_ANSWERS = Items(BOOL, QUESTIONS_MAX)


class _Question(NamedTuple):
    """A query from a partition's leader to broker `node`: has it created its replica for this epoch
    of the partition's assignment? `done` gets the answer."""

    node: int
    group: int
    assignment_epoch: int
    done: Callable[[bool], None]


def _answer(questions: Sequence[_Question], answer: RpcAnswer) -> None:
    found = answer.value if answer.error is None else []
    for at, question in enumerate(questions):
        question.done(at < len(found) and found[at])


class Reassignments:
    """Runs the reassignments of the partitions that this broker leads. It also answers other
    leaders that ask whether this broker has created its replicas for their reassignments."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        engine: Engine,
        manager: ReplicaManager,
        client: ControllerClient,
        isr: IsrTracker,
    ) -> None:
        self.isr = isr
        self.reactor = reactor
        self.rpc = rpc
        self.engine = engine
        self.client = client
        self.catch_up = CatchUps(reactor, client).ask
        self._manager = manager
        self._moves: dict[int, _Move] = {}
        self._questions: dict[int, list[_Question]] = {}
        """Unsent queries whether a broker has created its replica, by broker id. They go out
        together at the end of the pass."""
        rpc.serve(HAS_JOINED, _QUESTIONS, self._serve_has_joined)

    def _serve_has_joined(self, sender: ReplicaId, questions: Any, on_answer: OnAnswer) -> None:
        self._manager.catch_up.release(self.reactor.now_us())
        on_answer(RpcAnswer([self._manager.has_joined(*each) for each in questions]))

    def ask(self, question: _Question) -> None:
        """Queue the question whether a broker has created its replica for a reassignment. The
        questions from one iteration of the event loop are sent together."""
        if not self._questions:
            self.reactor.call_soon(self._send)
        self._questions.setdefault(question.node, []).append(question)

    def _send(self) -> None:
        questions, self._questions = self._questions, {}
        for node, asked in questions.items():
            for start in range(0, len(asked), QUESTIONS_MAX):
                some = asked[start : start + QUESTIONS_MAX]
                arguments = [[each.group, each.assignment_epoch] for each in some]
                answered = partial(_answer, some)
                self.rpc.call(node, HAS_JOINED, arguments, answered, TIMEOUT_US, _ANSWERS)

    def update(self, replica: PartitionReplica, partition: Partition | None) -> None:
        """Start, restart or stop a partition's reassignment, after its leadership or its assignment
        has changed."""
        move = self._moves.get(replica.group)
        wanted = partition if partition and partition.former and replica.is_leader else None
        if move is not None:
            if move.partition == wanted and move.term == replica.leader_epoch:
                return
            del self._moves[replica.group]
            move.stop()
        if wanted is not None:
            self._moves[replica.group] = _Move(self, replica, wanted)


class _Move:
    """Carries out one partition's reassignment, during one term of this leader."""

    def __init__(self, shared: Reassignments, replica: PartitionReplica, target: Partition) -> None:
        self.partition = target
        self.term = replica.leader_epoch
        self._shared = shared
        self._replica = replica
        self._stopped = False
        self._backoff = Backoff(PAUSE_MIN_US, PAUSE_MAX_US)
        self._transfers = TransferBackoff(shared.reactor)
        self._timer: Timer | None = None
        self._task = PeriodicTask(shared.reactor, "reassignment", self._check)
        """Starts the reassignment over after an unexpected exception."""
        self._asked: set[ReplicaId] = set()
        self._joined: set[ReplicaId] = set()
        """The brokers of these replicas, which the reassignment is to add to the Raft group, have
        confirmed that they have created them."""
        # A new voter must be in the ISR when it replaces an old one, or writes that need all
        # replicas would be refused until the next periodic check.
        self._steps = Reconfiguration(
            shared.reactor,
            lambda: replica.group_handle,
            self._has_members,
            before_change=partial(shared.isr.announce, replica),
        )
        self._task.run()

    def _check(self) -> None:
        """Bring this broker's metadata up to date with the controller, and then begin the
        reassignment.

        The target assignment might otherwise be outdated: a later one could be complete, and
        brokers delete replicas after that.
        """
        if self._timer is not None:
            self._timer.cancel()

        def checked(is_current: bool) -> None:
            if is_current and not self._stopped:
                self._begin()
            elif not self._stopped:
                self._later(self._check)

        if not self._stopped:
            self._shared.catch_up(self._task.later(checked))

    def stop(self) -> None:
        """Abandon the partition's reassignment, because this broker has lost the leadership or the
        wanted list of replicas has changed."""
        self._stopped = True
        self._steps.want(())

    def _later(self, callback: Callable[[], None]) -> None:
        def call() -> None:
            if not self._stopped:
                self._task.step(callback)

        reactor = self._shared.reactor
        self._timer = reactor.call_at(reactor.now_us() + self._backoff.next(), call)

    def _missing(self) -> Iterator[ReplicaId]:
        """Yield the replicas that the reassignment has to add to the Raft group, and whose brokers
        have not yet confirmed that they have created them."""
        members = members_of(self._replica.group_handle.node.configuration)
        for each in self.partition.replicas:
            if each not in members and each not in self._joined:
                yield each

    def _begin(self) -> None:
        missing = list(self._missing())
        if not missing:
            self._backoff.reset()
            self._steps.want(self.partition.replicas)
        elif self.term <= self.partition.settled_term:
            # Acknowledgements of a deleted replica may stem from this term, so none is added in it.
            self._start_term()
            self._later(self._begin)
        else:
            self._ask(missing)
            self._later(self._begin)

    def _begin_at_once(self) -> None:
        """Continue the reassignment without waiting for its retry timer, if all brokers have
        confirmed their new replicas. A broker lets only a few replicas catch up at once
        (`catch_up`), so a delay would hold up other partitions."""
        if not self._stopped and self._timer is not None and not any(self._missing()):
            self._timer.cancel()
            self._begin()

    def _start_term(self) -> None:
        """Make the Raft group begin a new term, by handing the leadership over or, for a single
        voter, by renewing it."""
        group, shared = self._replica.group_handle, self._shared
        others = [each for each in group.node.configuration.voters if each != group.node.me]
        if not others:
            group.renew_term(shared.reactor.now_us())
            return
        if group.node.transferring:
            return
        self._transfers.review()
        others.sort(key=partial(clients_away_us, shared.engine, shared.reactor.now_us()))
        for may_drain in (False, True):
            for voter in filter(self._transfers.allows, others):
                if obstacle(shared.engine, group, voter, may_drain=may_drain) is None:
                    self._transfers.start(group, voter)
                    return

    def _ask(self, missing: list[ReplicaId]) -> None:
        def answered(replica: ReplicaId, has_joined: bool) -> None:
            self._asked.discard(replica)
            if has_joined:
                self._joined.add(replica)
                self._begin_at_once()

        what = self._replica.group, self.partition.assignment_epoch
        if not all(map(self._shared.engine.reachability.is_up, missing)):
            return  # the others would take a slot for nothing (see `catch_up`)
        for each in missing:
            if each not in self._asked:
                self._asked.add(each)
                self._shared.ask(
                    _Question(each.node, *what, self._task.later(partial(answered, each)))
                )

    def _has_members(self) -> None:
        """Confirm this leadership with a majority, now that the Raft group's members match the
        target.

        Only then is the reassignment reported as complete, because a deposed leader may not know of
        later changes.
        """
        if not self._stopped:
            self._replica.confirm(self._task.later(self._confirmed))

    def _confirmed(self, is_leader: bool) -> None:
        if self._stopped:
            return
        if not is_leader:
            self._later(self._steps.resume)
            return
        where = [self._replica.topic_id, self._replica.partition]
        arguments = [*where, self.partition.assignment_epoch, self.term]
        settled = self._task.later(self._settled)
        self._shared.client.call(SETTLE, arguments, settled, timeout_us=TIMEOUT_US)

    def _settled(self, answer: RpcAnswer) -> None:
        if answer.error is None:
            log.info(
                "partition reassigned",
                topic=self._replica.topic,
                partition=self._replica.partition,
                replicas=[each.node for each in self.partition.replicas],
            )
        elif not self._stopped:
            self._later(self._steps.resume)
