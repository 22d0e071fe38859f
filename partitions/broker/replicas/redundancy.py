"""Finds out which replicas lag, and whether the cluster can do without a broker.

Only a Raft group's leader knows how far its followers are. So `Redundancy.lagging` covers the
groups that this broker leads, and `Redundancy.risks` asks all brokers. Both judge the replicas by
`reliability`. A leader only knows its own connections, so `risks` also asks each broker whom it
hears: those that stay must be able to elect a leader among themselves.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Set
from enum import Enum
from functools import cache, partial
from typing import Final, NamedTuple

from metadata.cluster.decisions.stops import others_stopping
from metadata.cluster.image import MetadataImage
from metadata.cluster.quorum.groups import STORE_GROUP
from metadata.cluster.records import OperationKind
from metadata.rpc import UNREACHABLE, OnAnswer, Rpc, RpcAnswer
from partitions.broker.replicas import broken_links
from partitions.broker.replicas.broken_links import BrokenLink, among, count_connected
from partitions.broker.replicas.min_insync import reachable_minimum
from partitions.broker.replicas.reliability import find_flaw, status_flaw
from raftlog.cbor_schema import Int, Items, tuple_of
from raftlog.engine import Engine, Group
from raftlog.engine.reachability import WELL
from raftlog.time_slices import slices
from raftlog.types import METADATA_GROUP, ReplicaId, Role

ASK_US: Final = 2_000_000
OPERATION: Final = "redundancy"
QUORUMS: Final = {METADATA_GROUP: "__cluster_metadata", STORE_GROUP: "__store"}
"""The Raft groups of the cluster metadata and of the embedded key-value store are not partitions.
Reports about lagging or endangered partitions show them under these topic names."""
NODES_MAX: Final = 256
_NODES: Final = Items(Int(0), NODES_MAX)
_GROUPS_MAX: Final = 500_000
_ANSWER: Final = tuple_of(
    safe=Items(Int(0), _GROUPS_MAX),
    waiting=Items(tuple_of(group=Int(0), behind=_NODES), _GROUPS_MAX),
    too_few=Items(Int(0), _GROUPS_MAX),
)
"""A broker's reply to whether certain brokers may stop: the groups it leads that stay writable
without them, that will once other replicas catch up, and that have too few replicas."""


class RiskCause(Enum):
    """The reason why a Raft group cannot spare a broker that is to be stopped. The values are shown
    to users."""

    OTHERS_BEHIND = "too few of the other replicas are running and have caught up"
    TOO_FEW_REPLICAS = "too few replicas to spare one"
    NO_LEADER = "no leader has answered"
    NOT_RESERVED = "the controller has not granted the reservation for stopping"
    NO_TICKET = "the reservation for stopping is only for those who can write to log.dirs"
    STOPPED_TOGETHER = "too few replicas are left if these brokers stop together"


class StopRisk(NamedTuple):
    """A Raft group that may become unable to take writes if a given broker stops, and why."""

    topic: str
    partition: int
    cause: RiskCause
    down: tuple[int, ...] = ()
    """Brokers with other replicas that do not respond."""
    behind: tuple[int, ...] = ()
    """Those that respond, but whose replicas are not in sync."""
    stopping: tuple[int, ...] = ()
    """The controller has already given these brokers permission to stop, so they may stop at any
    moment."""
    leaving: tuple[int, ...] = ()
    """Brokers with other replicas that are shutting down."""
    not_storing: tuple[int, ...] = ()
    """Those whose disks are full or hang."""
    cut_off: tuple[int, ...] = ()
    """Those that run, but do not count because of the broken `links`."""
    links: tuple[BrokenLink, ...] = ()
    link_effect: str = ""
    """Why the `links` matter, if the brokers that stay do not need them."""

    @property
    def brokers(self) -> list[int]:
        """The ids of all brokers that have to recover or catch up before the stop is safe."""
        unwell = {*self.down, *self.behind, *self.stopping, *self.leaving, *self.not_storing}
        return sorted(unwell.union(self.cut_off))

    @property
    def reason(self) -> str:
        """A sentence for users that explains the risk, and names the brokers that cause it."""
        missed = [f"broker {node} is down" for node in self.down]
        missed += [f"broker {node} has not caught up" for node in self.behind]
        missed += [f"broker {node} has reserved a stop" for node in self.stopping]
        missed += [f"broker {node} is shutting down" for node in self.leaving]
        missed += [f"the disk of broker {node} is full or hangs" for node in self.not_storing]
        missed += map(str, self.links)
        is_unasked = self.cause is RiskCause.NO_LEADER and self.links and not self.down
        is_explained = is_unasked or (self.cause is RiskCause.OTHERS_BEHIND and missed)
        text = ", and ".join(missed if is_explained else [self.cause.value, *missed])
        return f"{text}, so {self.link_effect}" if self.link_effect else text


class Lag(NamedTuple):
    """A Raft group (of a partition, the metadata or the key-value store) with replicas that are not
    in sync."""

    topic: str
    partition: int
    behind: tuple[ReplicaId, ...]


def is_in_sync(engine: Engine, group: Group, replica: ReplicaId) -> bool:
    """Return whether a replica counts as in sync for health and the metrics. As in the ISR, the
    leader always does."""
    return replica == group.node.me or find_flaw(engine, group, replica) is None


class Redundancy:
    """Judges whether the Raft groups that this broker leads can spare a broker, and asks the other
    brokers about theirs."""

    def __init__(
        self,
        *,
        engine: Engine,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        min_insync: Callable[[MetadataImage, str], int],
    ) -> None:
        self._engine = engine
        self._rpc = rpc
        self._image = image
        self._min_insync = min_insync
        rpc.serve(OPERATION, _NODES, self._serve)

    def lagging(self, at_once: int) -> Iterator[list[Lag]]:
        """Yield the Raft groups led here that have replicas which are not in sync, in steps that
        each examine `at_once` groups. During a reassignment, `_expected_replicas` decides which
        replicas count."""
        for numbers in slices(list(self._engine.groups), at_once):
            image, found = self._image(), []
            for group in self._led(numbers):
                members = _expected_replicas(image, group.id, group.node.configuration.voters)
                behind = [each for each in members if not is_in_sync(self._engine, group, each)]
                if behind and (name := _name(image, group.id)):
                    found.append(Lag(*name, tuple(behind)))
            yield found

    def risks(
        self,
        nodes: Collection[int],
        on_done: Callable[[list[StopRisk]], None],
        *,
        machine: Collection[int] = (),
    ) -> None:
        """Call `on_done` with the Raft groups (of partitions, the metadata or the key-value store)
        that may take no writes once the brokers `nodes` have stopped.

        `machine` names those of `nodes` that can only be stopped together, because they run on one
        machine. By default, that is all of them.
        """
        brokers = sorted(self._image().brokers)
        answers: dict[int, RpcAnswer] = {}
        heard: dict[int, RpcAnswer] = {}

        def answered(into: dict[int, RpcAnswer], asked: int, answer: RpcAnswer) -> None:
            into[asked] = answer
            if len(answers) == len(heard) == len(brokers):
                on_done(self._risks(nodes, machine or nodes, answers, heard))

        if not brokers:
            on_done([StopRisk(QUORUMS[METADATA_GROUP], 0, RiskCause.NO_LEADER)])
        for asked in brokers:
            take, take_links = partial(answered, answers, asked), partial(answered, heard, asked)
            if self._engine.reachability.is_up_node(asked):
                self._rpc.call(asked, OPERATION, list(nodes), take, ASK_US, _ANSWER)
                self._rpc.call(
                    asked, broken_links.OPERATION, [], take_links, ASK_US, broken_links.ANSWER
                )
            else:
                take(RpcAnswer(error=UNREACHABLE))
                take_links(RpcAnswer(error=UNREACHABLE))

    def _led(self, numbers: Iterable[int]) -> Iterator[Group]:
        for group in map(self._engine.groups.get, numbers):
            if group is not None and group.node.role is Role.LEADER and group.node.confirmed:
                yield group

    def _serve(self, sender: ReplicaId, nodes: Collection[int], on_answer: OnAnswer) -> None:
        image = self._image()
        safe: list[int] = []
        waiting: list[list[object]] = []
        too_few: list[int] = []
        minimum = self._minimums(image)
        for group in self._led(self._engine.groups):
            behind = self._missed(group, minimum(group.id), nodes)
            if behind is None:
                too_few.append(group.id)
            elif behind:
                waiting.append([group.id, behind])
            else:
                safe.append(group.id)
        on_answer(RpcAnswer([safe, waiting, too_few]))

    def _missed(self, group: Group, minimum: int, nodes: Collection[int]) -> list[int] | None:
        """Return the brokers that have to catch up or recover before the Raft group stays writable
        without the brokers `nodes`. `minimum` is its `min.insync.replicas`.

        An empty list means that `nodes` can stop now, and None that too few replicas would be left
        in any case. During a membership change, both the old and the new voters need their
        majority.
        """
        configuration = group.node.configuration
        for voters in (configuration.voters, configuration.outgoing):
            others = [each for each in voters if each.node not in nodes]
            majority = len(voters) // 2 + 1
            needed = max(majority, minimum)
            if len(others) == len(voters):
                continue
            reliable = [each for each in others if find_flaw(self._engine, group, each) is None]
            # "Never" may be ignored, so it must not hide a majority that a wait would save.
            if len(others) < needed and not len(reliable) < majority <= len(others):
                return None
            if len(reliable) < needed:
                return sorted([each.node for each in others if each not in reliable])
            if not any(self._takes_writes(each.node, group) for each in reliable):
                return sorted([each.node for each in reliable])
        return []

    def _minimums(self, image: MetadataImage) -> Callable[[int], int]:
        """Return a function for a group's `min.insync.replicas`, which looks a topic up once."""
        of_topic = cache(partial(self._min_insync, image))

        def minimum(group: int) -> int:
            found = image.group(group)
            return reachable_minimum(of_topic(found[0].name), found[2]) if found else 0

        return minimum

    def _takes_writes(self, node: int, group: Group) -> bool:
        """Return whether broker `node` could take writes as the Raft group's leader. A nearly full
        disk still stores entries as a follower, but refuses clients."""
        status = self._engine.reachability.status(node)
        return group.id == METADATA_GROUP or not status.refuses_clients

    def _risks(
        self,
        nodes: Collection[int],
        machine: Collection[int],
        answers: dict[int, RpcAnswer],
        heard: dict[int, RpcAnswer],
    ) -> list[StopRisk]:
        """Combine the brokers' answers into the list of Raft groups that could become unwritable if
        the brokers `nodes` stopped. A group with a replica on `nodes` is listed unless its leader
        has answered that it can do without them, and enough of the others are connected to each
        other. `heard` has the brokers' answers about their links."""
        image = self._image()
        up = {n for n in answers if UNREACHABLE not in (answers[n].error, heard[n].error)}
        links = broken_links.find_broken({n: a.value for n, a in heard.items() if a.error is None})
        found = {
            group: (RiskCause.NO_LEADER, sorted(holders - up))
            for group, (new, old) in self._memberships(image)
            if not (holders := {each.node for each in (*new, *old)}).isdisjoint(nodes)
        }
        silent = answers.keys() - up - set(nodes)
        given = [answer.value for answer in answers.values() if answer.error is None]
        for safe, _, _ in given:
            for group in safe:
                found.pop(group, None)
                if silent and (missed := self._needed_among(silent, image, group, nodes)):
                    found[group] = RiskCause.OTHERS_BEHIND, missed
        minimum = self._minimums(image)
        for _, waiting, too_few in given:
            found |= {group: (RiskCause.OTHERS_BEHIND, behind) for group, behind in waiting}
            for group in too_few:
                voters = self._voters(image, group)
                found[group] = _why_too_few(voters, minimum(group), nodes, machine), []
        leaders = {g: n for n, a in answers.items() if a.error is None for g, _ in a.value[1]}
        risks = {
            group: self._explained(StopRisk(*name, cause), missed, up, links, leaders.get(group))
            for group, (cause, missed) in found.items()
            if (name := _name(image, group))
        }
        for group, needed in self._split(image, among(links, up.difference(nodes)), nodes, up):
            # A cause that `--ignore-unreplicated` accepts must not hide this one.
            is_open = group not in risks or risks[group].cause is RiskCause.TOO_FEW_REPLICAS
            if is_open and (name := _name(image, group)):
                ends = tuple({node: None for link in needed for node in (link.low, link.high)})
                risks[group] = StopRisk(*name, RiskCause.OTHERS_BEHIND, cut_off=ends, links=needed)
        listed = list(risks.values())
        if others := others_stopping(image, nodes):
            listed.append(
                StopRisk(QUORUMS[METADATA_GROUP], 0, RiskCause.OTHERS_BEHIND, stopping=others)
            )
        return sorted(listed, key=lambda risk: risk[:2])

    def _split(
        self, image: MetadataImage, links: list[BrokenLink], nodes: Collection[int], up: Set[int]
    ) -> Iterator[tuple[int, tuple[BrokenLink, ...]]]:
        """Yield each Raft group that needs some of the broken `links` to take writes without the
        brokers `nodes`, with those links. During a move, the old and the new voters both count."""
        if not links:
            return
        minimum, reach = self._minimums(image), self._engine.reachability

        @cache
        def connected(staying: frozenset[int]) -> tuple[int, tuple[BrokenLink, ...]]:
            return count_connected(links, staying), tuple(among(links, staying))

        for group, memberships in self._memberships(image):
            for voters in memberships:
                others = [each for each in voters if each.node not in nodes]
                majority = len(voters) // 2 + 1
                if not majority <= len(others) < len(voters):
                    continue
                needed = max(majority, minimum(group) if minimum(group) <= len(others) else 0)
                able = [v.node for v in others if v.node in up and not status_flaw(reach, v, group)]
                count, broken = connected(frozenset(able))
                if broken and count < needed:
                    yield group, broken

    def _needed_among(
        self, silent: Set[int], image: MetadataImage, group: int, nodes: Collection[int]
    ) -> list[int]:
        """Return those of the unresponsive brokers `silent` that the Raft group needs for its
        majority once the brokers `nodes` have stopped. The group's leader may still count on them,
        since it takes some seconds to notice that a broker has frozen."""
        voters = self._voters(image, group)
        staying = {each.node for each in voters if each.node not in nodes}
        is_needed = len(staying) < len(voters) and 2 * len(staying - silent) <= len(voters)
        return sorted(staying & silent) if is_needed else []

    def _voters(self, image: MetadataImage, group: int) -> Collection[ReplicaId]:
        if (assigned := image.group(group)) is not None:
            return assigned[2].former or assigned[2].replicas
        if group in QUORUMS and group in self._engine.groups:
            return self._engine.groups[group].node.configuration.voters
        return ()

    def _explained(
        self,
        risk: StopRisk,
        missed: list[int],
        up: Set[int],
        links: list[BrokenLink],
        leader: int | None,
    ) -> StopRisk:
        """Return `risk` with the brokers `missed` sorted by why a Raft group cannot rely on them:
        down, cut off from this broker or from the group's `leader`, lagging, shutting down, or
        unable to write to disk. The leader only names these brokers, but each has announced its own
        status to all others."""
        cut = {
            node: link
            for node in missed
            for link in links
            if {link.low, link.high} == {node, leader if node in up else self._engine.me.node}
        }
        effects = [
            f"broker {node} cannot catch up with the leader"
            if leader in (link.low, link.high)
            else f"the replicas on broker {node} cannot be checked"
            for node, link in cut.items()
        ]
        missed = [node for node in missed if node not in cut]
        statuses = {node: self._engine.reachability.status(node) for node in missed if node in up}
        unwell = {node: status for node, status in statuses.items() if status != WELL}
        return risk._replace(
            cut_off=tuple(cut),
            links=tuple(cut.values()),
            link_effect=" and ".join(effects),
            down=tuple([node for node in missed if node not in up]),
            behind=tuple([node for node in statuses if node not in unwell]),
            leaving=tuple([node for node in unwell if unwell[node].is_stopping]),
            not_storing=tuple([node for node in unwell if not unwell[node].is_stopping]),
        )

    def _memberships(
        self, image: MetadataImage
    ) -> Iterator[tuple[int, tuple[Collection[ReplicaId], Collection[ReplicaId]]]]:
        """Yield the id of each Raft group, with its new and its old voters. The latter are empty
        unless the voters are changing."""
        for number in QUORUMS:
            if (group := self._engine.groups.get(number)) is not None:
                members = group.node.configuration
                yield number, (members.voters, members.outgoing)
        for topic in image.topics.values():
            for one in topic.partitions:
                yield one.group, (one.replicas, one.former)


def _why_too_few(
    voters: Collection[ReplicaId], minimum: int, nodes: Collection[int], machine: Collection[int]
) -> RiskCause:
    """Classify why a Raft group cannot spare the brokers `nodes`: it has too few replicas anyway
    (TOO_FEW_REPLICAS), or only if they all stop at once (STOPPED_TOGETHER).

    The latter applies if the group would keep its majority, or `minimum` replicas in sync, were
    only the brokers `machine` to stop. An operator who chooses to ignore unreplicated partitions
    must still learn of such a group.
    """
    alone, together = (sum(each.node not in out for each in voters) for out in (machine, nodes))
    majority = len(voters) // 2 + 1
    is_avoidable = any(
        together < needed <= min(alone, len(voters) - 1)
        for needed in (majority, max(majority, minimum))
    )
    return RiskCause.STOPPED_TOGETHER if is_avoidable else RiskCause.TOO_FEW_REPLICAS


def _name(image: MetadataImage, group: int) -> tuple[str, int] | None:
    """Return the topic and partition number of a Raft group, or None if the partition was
    deleted."""
    if group in QUORUMS:
        return QUORUMS[group], 0
    assigned = image.group(group)
    return None if assigned is None else (assigned[0].name, assigned[1])


def _expected_replicas(
    image: MetadataImage, group: int, voters: Collection[ReplicaId]
) -> Collection[ReplicaId]:
    """Return the replicas of a Raft group that have to be in sync for the cluster to be healthy.

    A partition that is being reassigned is as safe as before while its present voters are in sync,
    so the replicas that are being copied do not count. They do count if they make up for a replica
    that was lost or deleted.
    """
    assigned = image.group(group)
    if assigned is None:
        return voters
    partition = assigned[2]
    if not partition.former:
        return partition.replicas
    wanted = image.wishes.get((OperationKind.REPLICAS, group))
    needed = len(wanted) if wanted else min(len(partition.former), len(partition.replicas))
    return voters if len(voters) >= needed else sorted({*voters, *partition.replicas})
