"""Moves the partitions that are led here to their new assignments.

    has_joined  [[group, assignment epoch], ...]  ->  [whether it may be added, ...]

The controller only records the target. The leader changes the members of the partition's group step
by step (`raftlog.engine.reconfiguration`), and reports when that is complete. Then the brokers that
are not assigned any more delete their replicas. A new leader continues where the last one stopped.

A broker may get a partition back whose replica it has deleted. The leader must never take what the
former replica has acknowledged for a part of the new one's log:

- It adds a replica when its broker has confirmed that this is the one for the new assignment.
- It does so in a later term than the last completed reassignment.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

import structlog

from metadata.cluster.image import Partition
from metadata.quorum.client import ControllerClient
from metadata.quorum.controller_operations import SETTLE
from metadata.quorum.position import CatchUps
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.replicas.manager import ReplicaManager
from partitions.replicas.preferred_leaders import obstacle
from partitions.replicas.replica import PartitionReplica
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
"""Limit of the partitions in one call."""
TIMEOUT_US = 5_000_000
PAUSE_MIN_US, PAUSE_MAX_US = 20_000, 1_000_000
"""Pause before something that was not possible is tried again; it doubles."""


_QUESTIONS = Items(tuple_of(group=Int(0), assignment_epoch=Int(0)), QUESTIONS_MAX)
_ANSWERS = Items(BOOL, QUESTIONS_MAX)


class _Question(NamedTuple):
    """Does `node` have the replica of this assignment?"""

    node: int
    group: int
    assignment_epoch: int
    done: Callable[[bool], None]


def _answer(questions: Sequence[_Question], answer: RpcAnswer) -> None:
    found = answer.value if answer.error is None else []
    for at, question in enumerate(questions):
        question.done(at < len(found) and found[at])


class Reassignments:
    """The reassignments of partitions that are led here."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        engine: Engine,
        manager: ReplicaManager,
        client: ControllerClient,
    ) -> None:
        self.reactor = reactor
        self.rpc = rpc
        self.engine = engine
        self.client = client
        self.catch_up = CatchUps(reactor, client).ask
        self._manager = manager
        self._moves: dict[int, _Move] = {}
        self._questions: dict[int, list[_Question]] = {}
        """By node; sent at the end of a pass."""
        manager.on_assignment = self._update
        rpc.serve(HAS_JOINED, _QUESTIONS, self._serve_has_joined)

    def _serve_has_joined(self, sender: ReplicaId, questions: Any, on_answer: OnAnswer) -> None:
        self._manager.catch_up.release(self.reactor.now_us())
        on_answer(RpcAnswer([self._manager.has_joined(*each) for each in questions]))

    def ask(self, question: _Question) -> None:
        """Ask a broker whether it has a replica, together with the other questions of a pass."""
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

    def _update(self, replica: PartitionReplica, partition: Partition | None) -> None:
        """The leadership or the assignment of a partition has changed."""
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
    """One reassignment, in one term of this leader."""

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
        """After a step that has failed, the move begins again."""
        self._asked: set[ReplicaId] = set()
        self._joined: set[ReplicaId] = set()
        """Future members that have their replica."""
        self._steps = Reconfiguration(
            shared.reactor, lambda: replica.group_handle, self._has_members
        )
        self._task.run()

    def _check(self) -> None:
        """Begin when no later assignment can be complete: brokers delete replicas after that."""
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
        """The leadership is lost, or there is another target."""
        self._stopped = True
        self._steps.want(())

    def _later(self, callback: Callable[[], None]) -> None:
        def call() -> None:
            if not self._stopped:
                self._task.step(callback)

        reactor = self._shared.reactor
        self._timer = reactor.call_at(reactor.now_us() + self._backoff.next(), call)

    def _missing(self) -> Iterator[ReplicaId]:
        """Replicas to add that are not confirmed yet."""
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
            self._start_term()
            self._later(self._begin)
        else:
            self._ask(missing)
            self._later(self._begin)

    def _begin_at_once(self) -> None:
        """The last new replica may be added: others wait for its slot (`catch_up`)."""
        if not self._stopped and self._timer is not None and not any(self._missing()):
            self._timer.cancel()
            self._begin()

    def _start_term(self) -> None:
        """Let the group begin a new term, whoever leads it."""
        group, shared = self._replica.group_handle, self._shared
        others = [each for each in group.node.configuration.voters if each != group.node.me]
        if not others:
            group.renew_term(shared.reactor.now_us())
            return
        if group.node.transferring:
            return
        self._transfers.review()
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
        """The members are those of the target, as far as this leader knows: a deposed one may not
        know of later changes, so a majority has to confirm it."""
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
