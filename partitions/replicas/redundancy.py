"""Which replicas have caught up, and whether the cluster can do without a broker.

Only a group's leader knows how far its followers are. So `Redundancy.lagging` is about the groups
that this broker leads, and `Redundancy.risks` asks all brokers. Health, the metrics and that
question share one rule, `is_in_sync`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from enum import Enum
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.quorum.groups import STORE_GROUP
from metadata.rpc import UNSUPPORTED, Answer, OnAnswer, Rpc
from partitions.replicas.interface import Replica
from raftlog.cbor_schema import Int, Items
from raftlog.core.progress import ProgressState
from raftlog.engine import Engine, Group
from raftlog.types import METADATA_GROUP, ReplicaId, Role

LAG_MAX_US: Final = 2_000_000
"""A replica that is in sync has every entry that was committed so long ago."""
ASK_US: Final = 2_000_000
OPERATION: Final = "redundancy"
QUORUMS: Final = {METADATA_GROUP: "__cluster_metadata", STORE_GROUP: "__store"}
"""The names of the groups that are no partitions."""
_GROUPS: Final = Items(Int(0), 500_000)
_ANSWER: Final = Items(_GROUPS, 3, 3)
"""The groups that can spare the broker, those that cannot yet, and those that never can."""


class Cause(Enum):
    """Why a group needs a broker. The values are for people."""

    OTHERS_BEHIND = "too few of the other replicas are running and have caught up"
    TOO_FEW_REPLICAS = "it has too few replicas to spare one"
    NO_LEADER = "no leader has answered for it"
    EARLIER_RELEASE = "its leader may run an earlier release, which cannot tell"


class Risk(NamedTuple):
    """A partition or a quorum that may take no writes without the broker."""

    topic: str
    partition: int
    cause: Cause


class Lag(NamedTuple):
    """A partition or a quorum with replicas that are not in sync."""

    topic: str
    partition: int
    behind: tuple[ReplicaId, ...]


def is_in_sync(engine: Engine, group: Group, replica: ReplicaId) -> bool:
    """For a leader: is `replica` connected and online, and has it caught up?"""
    node = group.node
    if replica == node.me:
        return True
    progress = node.progress.get(replica)
    if progress is None or progress.state is not ProgressState.REPLICATE:
        return False
    is_recent = progress.caught_up_us >= max(0, engine.reactor.now_us() - LAG_MAX_US)
    has_caught_up = progress.match >= node.commit or is_recent
    return has_caught_up and engine.reachability.serves(replica, group.id)


class Redundancy:
    """Answers for the groups that this broker leads, and asks the other brokers for theirs."""

    def __init__(
        self,
        *,
        engine: Engine,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        replica: Callable[[bytes, int], Replica | None],
    ) -> None:
        self._engine = engine
        self._rpc = rpc
        self._image = image
        self._replica = replica
        rpc.serve(OPERATION, Int(0), self._serve)

    def lagging(self) -> list[Lag]:
        """Of the groups that this broker leads. A replica that is being added counts too."""
        image, found = self._image(), []
        for group in self._led():
            assigned = image.group(group.id)
            members = group.node.configuration.voters if assigned is None else assigned[2].replicas
            behind = [each for each in members if not is_in_sync(self._engine, group, each)]
            if behind and (name := _name(image, group.id)):
                found.append(Lag(*name, tuple(behind)))
        return found

    def risks(self, node: int, on_done: Callable[[list[Risk]], None]) -> None:
        """Call back with all that may take no writes once `node` has stopped."""
        waiting = set(self._image().brokers)
        answers: list[Answer] = []

        def answered(asked: int, answer: Answer) -> None:
            waiting.remove(asked)
            answers.append(answer)
            if not waiting:
                on_done(self._risks(node, answers))

        if not waiting:
            on_done([Risk(QUORUMS[METADATA_GROUP], 0, Cause.NO_LEADER)])
        for asked in sorted(waiting):
            self._rpc.call(asked, OPERATION, node, partial(answered, asked), ASK_US, _ANSWER)

    def _led(self) -> Iterator[Group]:
        for group in self._engine.groups.values():
            if group.node.role is Role.LEADER and group.node.confirmed:
                yield group

    def _serve(self, sender: ReplicaId, node: int, on_answer: OnAnswer) -> None:
        image = self._image()
        safe: list[int] = []
        behind: list[int] = []
        too_few: list[int] = []
        for group in self._led():
            cause = self._cause(image, group, node)
            kind = safe if cause is None else behind if cause is Cause.OTHERS_BEHIND else too_few
            kind.append(group.id)
        on_answer(Answer([safe, behind, too_few]))

    def _cause(self, image: MetadataImage, group: Group, node: int) -> Cause | None:
        """During a change of members, both the old and the new voters need their majority."""
        configuration, assigned = group.node.configuration, image.group(group.id)
        replica = None if assigned is None else self._replica(assigned[0].topic_id, assigned[1])
        minimum = 0 if replica is None else replica.config.min_insync_replicas
        for voters in (configuration.voters, configuration.outgoing):
            others = [each for each in voters if each.node != node]
            needed = max(len(voters) // 2 + 1, minimum)
            if len(others) == len(voters):
                continue
            if len(others) < needed:
                return Cause.TOO_FEW_REPLICAS
            if sum(is_in_sync(self._engine, group, each) for each in others) < needed:
                return Cause.OTHERS_BEHIND
        return None

    def _risks(self, node: int, answers: list[Answer]) -> list[Risk]:
        """A group of the broker is at risk unless its leader has said that it is not."""
        image = self._image()
        is_mixed = any(answer.error == UNSUPPORTED for answer in answers)
        unknown = Cause.EARLIER_RELEASE if is_mixed else Cause.NO_LEADER
        causes = dict.fromkeys(self._groups_of(image, node), unknown)
        given = [answer.value for answer in answers if answer.error is None]
        for safe, _, _ in given:
            for group in safe:
                causes.pop(group, None)
        for _, behind, too_few in given:
            causes |= dict.fromkeys(behind, Cause.OTHERS_BEHIND)
            causes |= dict.fromkeys(too_few, Cause.TOO_FEW_REPLICAS)
        named = [(_name(image, group), cause) for group, cause in causes.items()]
        return sorted([Risk(*name, cause) for name, cause in named if name], key=lambda r: r[:2])

    def _groups_of(self, image: MetadataImage, node: int) -> Iterator[int]:
        for number in QUORUMS:
            if (group := self._engine.groups.get(number)) is not None:
                members = group.node.configuration
                if any(each.node == node for each in (*members.voters, *members.outgoing)):
                    yield number
        for topic in image.topics.values():
            for partition in topic.partitions:
                if any(each.node == node for each in (*partition.replicas, *partition.former)):
                    yield partition.group


def _name(image: MetadataImage, group: int) -> tuple[str, int] | None:
    """The topic and the partition. A deleted partition has none."""
    if group in QUORUMS:
        return QUORUMS[group], 0
    assigned = image.group(group)
    return None if assigned is None else (assigned[0].name, assigned[1])
