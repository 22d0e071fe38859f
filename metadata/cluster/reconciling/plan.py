"""Plans one step of all pending operations: partition moves, changes of the metadata quorum's
voters, and the end of the operations that are done."""

from collections.abc import Iterator
from typing import NamedTuple

from metadata.cluster.decisions.balance import Nodes, TopicAndPartition, has_majority
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.partitions import reassign
from metadata.cluster.decisions.pending_operations import is_void, leaving_brokers
from metadata.cluster.decisions.voters import BrokerLocation, choose_voter
from metadata.cluster.image import MetadataImage
from metadata.cluster.reconciling.moves import CHANGES_MAX, Moves, nodes_of
from metadata.cluster.reconciling.problems import Problem
from metadata.cluster.reconciling.situation import ClusterSituation
from metadata.cluster.records import (
    BrokerRemoved,
    OperationKey,
    OperationKind,
    Record,
    VotersSet,
    WishSet,
)


class OperationProgress(NamedTuple):
    """How far a broker's decommission, replacement or re-replication has progressed."""

    partitions_left: int = -1
    """-1 until a plan has counted them."""
    partitions_stuck: int = 0
    problem: Problem | None = None
    is_done: bool = False


class ReconcilerPlan:
    """The controller's next step towards the wanted placement: the reassignments to start, the next
    voters of the metadata quorum, and the progress of operations such as decommissions.

    The constructor computes the plan, which may take a second in a large cluster.
    """

    def __init__(self, situation: ClusterSituation) -> None:
        self._situation, self._image = situation, situation.image
        self.moves = Moves(situation)
        self.voters = next_voters(situation)
        self.progress = {
            (kind, node): self._of_re_replication(node)
            if kind is OperationKind.REFILL
            else self._of_leaving(node, kind)
            for kind, node in self._image.wishes
            if kind is not OperationKind.REPLICAS and not is_void(self._image, kind, node)
        }

    @property
    def has_work(self) -> bool:
        """Return whether another plan is needed, even if the metadata and the disks do not
        change."""
        is_waiting = not all(each.is_done for each in self.progress.values())
        has_votes = not self._situation.voters.isdisjoint(self._situation.leaving)
        return is_waiting or has_votes or self.moves.has_work or not self.moves.is_even

    def _of_partitions(self, left: list[TopicAndPartition]) -> OperationProgress:
        problems = self.moves.problems
        stuck = [partition for partition in left if partition in problems]
        first = problems[stuck[0]]._replace(partition=stuck[0]) if stuck else None
        return OperationProgress(len(left), len(stuck), first, is_done=not left)

    def _of_re_replication(self, node: int) -> OperationProgress:
        moves = self.moves
        left = [
            partition for partition, each in moves.partitions.items() if moves.lacks(node, each)
        ]
        if node not in self._situation.reports:
            problem = Problem(f"broker {node} does not respond")
            return OperationProgress(len(left), problem=problem)
        return self._of_partitions(left)

    def _of_leaving(self, node: int, kind: OperationKind) -> OperationProgress:
        left = [
            partition
            for partition, each in self.moves.partitions.items()
            if node in (*self.moves.wanted(each), *nodes_of(each.replicas + each.former))
        ]
        progress, problem = self._of_partitions(left), None
        if node in self.voters:
            problem = Problem("too few other brokers are running to take its vote")
        elif kind is OperationKind.REPLACE and node in self._situation.live:
            problem = Problem(f"broker {node} runs again, and is only removed when it has stopped")
        has_vote = node in self._situation.voters or node in self._image.voters
        return progress._replace(
            problem=progress.problem or problem, is_done=not (left or problem or has_vote)
        )

    def decision(self, image: MetadataImage) -> Decision[list[TopicAndPartition] | None]:
        """Return the records for those steps of the plan that are still valid in the current
        `image`.

        The result lists the partitions that are reassigned. It is None if brokers, voters or
        pending operations have changed since planning, which makes the whole plan outdated.
        """
        if _basis(image) != _basis(self._image):
            return Decision((), None)
        moves, changed = self.moves, []
        records = [*self._endings(image)]
        if self.voters != image.voters:
            records.append(VotersSet(self.voters))
        for partition in sorted({*moves.assignments, *moves.pending_operations}):
            planned = moves.partitions[partition]
            present = image.group(planned.group)
            if present is None or present[2] != planned:
                # The partition was deleted or reassigned since it was planned.
                continue
            if partition in moves.pending_operations:
                records.append(
                    WishSet(
                        OperationKind.REPLICAS, planned.group, moves.pending_operations[partition]
                    )
                )
            if partition in moves.assignments:
                records += reassign(image, *partition, moves.assignments[partition]).records
                changed.append(partition)
        return Decision(tuple(records), changed)

    def _endings(self, image: MetadataImage) -> Iterator[Record]:
        """Yield the records that end obsolete operations and completed re-replications, and that
        unregister brokers whose replacement is complete.

        A completed decommission or replacement stays recorded, so that an operator who repeats the
        command sees that it is done.
        """
        void: list[OperationKey] = [key for key in image.wishes if is_void(image, *key)]
        yield from [WishSet(*key, None) for key in void[:CHANGES_MAX]]
        for (kind, node), progress in self.progress.items():
            if progress.is_done and kind is OperationKind.REFILL:
                yield WishSet(kind, node, None)
            elif progress.is_done and kind is OperationKind.REPLACE and node in image.brokers:
                # A topic that changed after planning may have put a replica on the broker.
                if image.topics is self._image.topics:
                    yield BrokerRemoved(node, image.brokers[node].epoch)


def _basis(image: MetadataImage) -> tuple[object, ...]:
    return image.brokers, image.voters, image.wishes, leaving_brokers(image)


def next_voters(situation: ClusterSituation) -> Nodes:
    """Return the next voters of the metadata quorum, with leaving brokers replaced or removed.

    A lost broker only loses its vote if another broker takes it. A broker that an operator removes
    loses its vote anyway, and gets no successor if the number of voters is even: three voters
    tolerate as many failures as four. No change is made that leaves no running majority.
    """
    image, voters = situation.image, situation.image.voters
    asked = leaving_brokers(image)
    going = [node for node in voters if node in situation.leaving]
    if any(node in situation.leaving and node not in voters for node in situation.voters):
        # A successor that has died before it could vote is replaced too.
        going += sorted(situation.absent.intersection(voters) - situation.voters - set(going))
    staying = {
        broker.node: BrokerLocation(broker.registration.peer_host, broker.registration.rack)
        for broker in image.unfenced()
        if broker.node not in situation.leaving
    }
    running = situation.live - situation.silent
    for node in sorted(going, key=situation.live.__contains__):
        named = asked.get(node)
        if named in image.brokers and named not in situation.live | situation.absent:
            continue  # Its successor is only restarting.
        preferred = [each for each in staying if each == named and each not in voters]
        answering = situation.takers.intersection(running).difference(voters)
        successor = choose_voter(voters, staying, preferred or answering or situation.takers)
        if successor in situation.silent:
            continue  # It may have died, and would take the vote with it.
        without = tuple([each for each in voters if each != node])
        choices = [without] if node in asked else []
        if successor is not None:
            replaced = tuple([successor if each == node else each for each in voters])
            choices.insert(0 if len(voters) % 2 else 1, replaced)
        voters = next((each for each in choices if has_majority(each, running)), voters)
    return voters
