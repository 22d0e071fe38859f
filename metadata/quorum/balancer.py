"""Automatic balancing by the controller (auto.replica.rebalance.enable).

When a broker has joined or come back, partitions move until all brokers have equally many replicas
and preferred leaders, BATCH at a time. The next ones follow when these have moved, and none while
an operator moves others.

A fenced broker keeps its replicas until it counts as lost, after
auto.replica.rebalance.broker.failure.threshold.ms. Then others get them, and also those that are
still on their way to it.

With auto.replica.refill.enable, a broker that returns with a new directory gets its replicas again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import NamedTuple

from metadata.cluster.decisions.balance import (
    Load,
    Member,
    Nodes,
    Place,
    Share,
    balance,
    evacuate,
    has_majority,
)
from metadata.cluster.decisions.topics import is_draining
from metadata.cluster.decisions.voters import Location, choose_voter
from metadata.cluster.image import ImageDelta, MetadataImage, Partition
from metadata.cluster.records import ResourceType
from metadata.quorum.client import ControllerClient
from metadata.quorum.controller_operations import ITEMS_MAX, REASSIGN, REPLACE_VOTER
from metadata.quorum.replica import MetadataReplica
from metadata.rpc import Answer
from raftlog.boundary import Duty
from raftlog.logs import get_logger
from raftlog.ready import SoftState
from raftlog.seams import Reactor
from raftlog.thresholds import threshold
from raftlog.types import Role

log = get_logger()

BATCH = threshold(50, tiny=(1, 3))
"""Maximum number of partitions that are copied at the same time."""
TIMEOUT_US = 10_000_000
RETRY_US = 10_000_000
"""Pause after an error."""


class BalancerSettings(NamedTuple):
    """The broker's current settings that the balancer uses."""

    is_enabled: bool
    failure_threshold_us: int
    """Negative: replicas of dead brokers stay where they are."""
    refills: bool = False


class Balancer:
    """Balances the cluster while this broker is the controller."""

    def __init__(
        self,
        reactor: Reactor,
        app: MetadataReplica,
        client: ControllerClient,
        settings: Callable[[], BalancerSettings],
    ) -> None:
        self._reactor = reactor
        self._app = app
        self._client = client
        self._settings = settings
        self._is_active = False
        self._is_wanted = False
        """Brokers have changed, and no plan since then was empty."""
        self._is_busy = False
        """A plan is being made or proposed."""
        self._fenced_since: dict[int, int] = {}
        self._duty = Duty(reactor, "balancing", partial(self._step, self._brokers_changed))
        app.watch(self._changed)
        app.watch_leadership(self._leadership)

    def _leadership(self, state: SoftState) -> None:
        leads = state.role is Role.LEADER and state.confirmed
        if leads and not self._is_active:
            self._fenced_since = {}
            self._is_active = True
            self._step(self._brokers_changed)
        self._is_active = leads

    def _changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        if not self._is_active:
            return
        if delta.brokers or any(each.type is ResourceType.BROKER for each in delta.configs_changed):
            self._step(self._brokers_changed)
        else:
            self._step(self._look)

    def _step(self, callback: Callable[..., None], *args: object) -> None:
        """After a step that has failed, there is no plan until the pause is over."""
        if not self._duty.step(callback, *args):
            self._is_busy = self._is_wanted = False
            self._duty.after(RETRY_US)

    def _brokers_changed(self) -> None:
        """Brokers or settings may require another plan, now or when a broker counts as lost."""
        if not self._is_active:
            return
        now, threshold_us = self._reactor.now_us(), self._settings().failure_threshold_us
        self._fenced_since = {
            node: self._fenced_since.get(node, now)
            for node, broker in self._app.image.brokers.items()
            if broker.fenced
        }
        due = [since + threshold_us for since in self._fenced_since.values() if threshold_us >= 0]
        self._wait_until(min([when for when in due if when > now], default=None))
        self._is_wanted = True
        self._look()

    def _wait_until(self, when_us: int | None) -> None:
        self._duty.cancel()
        if when_us is not None:
            self._duty.after(when_us - self._reactor.now_us())

    def _look(self) -> None:
        """Make a plan if one is wanted, on a thread of its own: that may take a second."""
        if self._is_busy or not (self._is_active and self._is_wanted):
            return
        settings = self._settings()
        if not (settings.is_enabled or settings.refills):
            return
        self._is_busy, self._is_wanted = True, False
        image, plans = self._app.image, list[Mapping[Place, Nodes] | None]()
        members = self._members(image)
        vote = next_vote(image, members) if settings.is_enabled else None
        if vote is not None:
            self._is_wanted = True  # the partitions follow
            log.info("replacing a voter", **vote)
            self._call(REPLACE_VOTER, [vote])
            return
        self._reactor.offload_read(
            lambda: plans.append(_plan(image, members, settings)),
            partial(self._step, self._planned, image, plans),
        )

    def _members(self, image: MetadataImage) -> list[Member]:
        lost_us = self._settings().failure_threshold_us
        now = self._reactor.now_us()

        def share(node: int) -> Share:
            if not image.brokers[node].fenced:
                return Share.PRESENT if is_draining(image, node) else Share.FAIR
            is_lost = 0 <= lost_us <= now - self._fenced_since.get(node, now)
            return Share.NOTHING if is_lost else Share.PRESENT

        return [
            Member(node, broker.registration.peer_host, broker.registration.rack, share(node))
            for node, broker in image.brokers.items()
        ]

    def _planned(
        self,
        image: MetadataImage,
        plans: list[Mapping[Place, Nodes] | None],
        error: BaseException | None,
    ) -> None:
        self._is_busy = False
        if error is not None:
            raise error
        if self._is_wanted:
            self._look()  # brokers have changed meanwhile: the plan may use one that is down
            return
        (plan,) = plans
        self._is_wanted = plan != {}
        if plan is None and self._app.image is image:
            return  # the next partition that has moved changes the image
        moves = [
            {"name": name, "partition": number, "nodes": list(nodes)}
            for (name, number), nodes in (plan or {}).items()
            if image.topic(name) == self._app.image.topic(name)
        ]
        if moves and self._is_active:
            self._propose(moves)
        else:
            self._look()

    def _propose(self, moves: list[dict[str, object]]) -> None:
        log.info("balancing", partitions=len(moves))
        self._call(REASSIGN, moves)

    def _call(self, operation: str, items: Sequence[Mapping[str, object]]) -> None:
        self._is_busy = True
        arguments = {"items": items}
        answered = partial(self._step, self._answered)
        self._client.call(operation, arguments, answered, timeout_us=TIMEOUT_US)

    def _answered(self, answer: Answer) -> None:
        self._is_busy = False
        refused = answer.error or next((each[0] for each in answer.value[1] if each[0]), None)
        if refused is None:
            self._look()
        else:
            log.warning("balancing refused", error=refused)
            self._wait_until(self._reactor.now_us() + RETRY_US)


def _plan(
    image: MetadataImage, members: list[Member], settings: BalancerSettings
) -> Mapping[Place, Nodes] | None:
    refills = next_refills(image) if settings.refills else {}
    return refills or (next_moves(image, members) if settings.is_enabled else {})


def next_refills(image: MetadataImage) -> dict[Place, Nodes]:
    """Partitions with a replica in a former directory of a live broker, with their present brokers.

    Those without a majority stay as they are: only the former directory can bring them back.
    """
    live = {broker.replica for broker in image.unfenced()}
    nodes = {replica.node for replica in live}
    found = (
        ((topic.name, number), tuple([replica.node for replica in partition.replicas]))
        for topic in image.topics.values()
        for number, partition in enumerate(topic.partitions)
        if any(each.node in nodes and each not in live for each in partition.replicas)
        and has_majority(partition.former or partition.replicas, live)
    )
    return dict(islice(found, ITEMS_MAX))


def next_vote(image: MetadataImage, members: list[Member]) -> dict[str, int] | None:
    """The lost broker that should not vote any more, and the one that should instead."""
    lost = [member.node for member in members if member.share is Share.NOTHING]
    live = {
        member.node: Location(member.machine, member.rack)
        for member in members
        if not image.brokers[member.node].fenced
    }
    candidates = [member.node for member in members if member.share is Share.FAIR]
    successor = choose_voter(image.voters, live, candidates)
    node = next((node for node in lost if node in image.voters), None)
    return None if node is None or successor is None else {"node": node, "successor": successor}


def next_moves(image: MetadataImage, members: list[Member]) -> dict[Place, Nodes] | None:
    """The next partitions to change; None while others are being reassigned.

    Replicas of lost brokers come first. Preferred leaders only change when nothing is to be copied.
    """
    live = {broker.replica for broker in image.unfenced()}
    lost = {member.node for member in members if member.share is Share.NOTHING}
    partitions: dict[Place, Load] = {}
    moving: dict[Place, Partition] = {}
    for topic in image.topics.values():
        for number, partition in enumerate(topic.partitions):
            if partition.former:
                moving[topic.name, number] = partition
            nodes = tuple([replica.node for replica in partition.replicas])
            is_fixed = not has_majority(partition.former or partition.replicas, live)
            partitions[topic.name, number] = Load(nodes, is_fixed=is_fixed)
    if moving:
        diverted = _diverted(members, lost, partitions, moving)
        return dict(islice(diverted.items(), BATCH)) or None
    plan = evacuate(members, partitions) or balance(members, partitions)
    copied = {
        place: nodes for place, nodes in plan.items() if {*nodes} != {*partitions[place].replicas}
    }
    return dict(islice(copied.items(), BATCH)) or dict(islice(plan.items(), ITEMS_MAX))


def _diverted(
    members: list[Member],
    lost: Collection[int],
    partitions: Mapping[Place, Load],
    moving: Mapping[Place, Partition],
) -> dict[Place, Nodes]:
    """New replicas for partitions that move to a lost broker: they would never arrive."""
    waiting = {
        place
        for place, partition in moving.items()
        if any(replica.node in lost for replica in partition.adding)
    }
    if not waiting:
        return {}
    return evacuate(
        members,
        {
            place: load if place in waiting else load._replace(is_fixed=True)
            for place, load in partitions.items()
        },
    )
