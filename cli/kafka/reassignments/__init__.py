"""Moves partitions to other brokers, and waits for it.

A command makes a plan, the new brokers of each partition, from the present `Layout`. `reassign`
hands it to the controller; from then on the cluster carries it out, whether the command waits or
not. `wait` only watches, and `progress` has the arithmetic of what it prints. `remove_offline` is
the one plan with two steps, because a damaged replica has to leave before a new one can come.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Any, NamedTuple

from cli.exits import CommandFailed, ExitCode
from cli.kafka import log_dirs
from cli.kafka.cluster_description import brokers, describe, metadata
from cli.kafka.configs import no_broker
from cli.kafka.connection import NoAnswer, attempt, first_answer, refused
from cli.kafka.reassignments.progress import Sample, in_words, leaders, pace, sample
from cli.shared_options import Target
from cli.terminal.output import note
from metadata.cluster.decisions import Location
from metadata.cluster.decisions.balance import Place
from partitions import wire
from partitions.client_connection import Connection

LOOK_S = 0.5
PROGRESS_S = 5.0
"""How often the bytes are counted while a command waits."""
RATE_S = 1.0
"""Time between two looks at the bytes, for a rate."""
PER_REQUEST_MAX = 1_000
_ALTER, _LIST = wire.ApiKey.ALTER_PARTITION_REASSIGNMENTS, wire.ApiKey.LIST_PARTITION_REASSIGNMENTS


class Node(NamedTuple):
    """What matters of a registered broker for the choice of new replicas."""

    host: str
    rack: str | None
    is_live: bool


class Layout(NamedTuple):
    """Where the partitions are."""

    nodes: Mapping[int, Node]
    replicas: Mapping[Place, tuple[int, ...]]
    """Nodes of each partition, the preferred leader first."""
    leaving: Mapping[Place, frozenset[int]] = MappingProxyType({})
    """Nodes that partitions are just moving away from."""

    def moving_away(self, broker: int) -> set[Place]:
        """The partitions that have not left this broker yet."""
        return {place for place, nodes in self.leaving.items() if broker in nodes}


def layout(target: Target) -> Layout:
    """All brokers, and all partitions with the brokers that they have or will have."""

    def ask(connection: Connection) -> Layout:
        brokers = describe(connection).brokers
        leaving = {p: frozenset(part.removing_replicas) for p, part in _moving(connection)}
        replicas = {
            (topic.name, part.partition_index): tuple(part.replica_nodes)
            for topic in metadata(connection).topics
            for part in topic.partitions
        }
        return Layout(
            {each.broker_id: Node(each.host, each.rack, not each.is_fenced) for each in brokers},
            {
                place: tuple([node for node in nodes if node not in leaving.get(place, ())])
                for place, nodes in replicas.items()
            },
            leaving,
        )

    return first_answer(target, ask)


def layout_with(broker: int, target: Target) -> Layout:
    """The same; CommandFailed if the broker is not registered."""
    found = layout(target)
    if broker not in found.nodes:
        raise no_broker(broker, found.nodes)
    return found


def _moving(connection: Connection) -> list[tuple[Place, Any]]:
    """The reassignments in progress. Raises Unavailable."""
    question = wire.messages(_LIST).ListPartitionReassignmentsRequest(topics=None)
    answer = connection.call(_LIST, 0, question)
    if answer.error_code:
        raise refused(answer.error_code, answer.error_message)
    return [
        ((topic.name, part.partition_index), part)
        for topic in answer.topics
        for part in topic.partitions
    ]


def locations(there: Layout, *, without: int) -> dict[int, Location]:
    """Where the other live brokers run."""
    live = [(id, each) for id, each in there.nodes.items() if each.is_live and id != without]
    return {id: Location(each.host, each.rack) for id, each in live}


def replacing(broker: int, successor: int, there: Layout) -> dict[Place, list[int]]:
    """The partitions of a lost broker, with `successor` in its place. CommandFailed if the one is
    alive, or the other is not."""
    if there.nodes[broker].is_live:
        raise CommandFailed(
            f"broker {broker} was alive a few seconds ago. If it is lost, try again in ten "
            "seconds; otherwise use `quorate broker decommission`"
        )
    if successor not in there.nodes or not there.nodes[successor].is_live:
        raise CommandFailed(
            f"broker {successor} is not running, or has only just started: `quorate cluster "
            "status` shows when it is there"
        )
    held = {place: nodes for place, nodes in there.replicas.items() if broker in nodes}
    if any(successor in nodes for nodes in held.values()):
        raise CommandFailed(
            f"broker {successor} has replicas of the same partitions: `quorate broker decommission "
            f"{broker:d}` distributes them over all brokers"
        )
    return {
        place: [successor if node == broker else node for node in nodes]
        for place, nodes in held.items()
    }


def reassign(plan: Mapping[Place, Sequence[int] | None], target: Target) -> None:
    """Start to move partitions to these nodes; None cancels. CommandFailed has the first error."""
    places = sorted(plan)
    for start in range(0, len(places), PER_REQUEST_MAX):
        some = {place: plan[place] for place in places[start : start + PER_REQUEST_MAX]}
        first_answer(target, partial(_alter, some, target))


def _alter(
    plan: Mapping[Place, Sequence[int] | None], target: Target, connection: Connection
) -> None:
    m = wire.messages(_ALTER)
    topics: dict[str, list[Any]] = {}
    for (topic, number), nodes in plan.items():
        part = m.ReassignablePartition(
            partition_index=number, replicas=None if nodes is None else list(nodes)
        )
        topics.setdefault(topic, []).append(part)
    question = m.AlterPartitionReassignmentsRequest(
        timeout=round(target.timeout_s * 1000),
        topics=[m.ReassignableTopic(name=name, partitions=each) for name, each in topics.items()],
    )
    answer = connection.call(_ALTER, 1, question)
    if answer.error_code:
        raise refused(answer.error_code, answer.error_message)
    for topic in answer.responses:
        for part in topic.partitions:
            if part.error_code:
                name = f"{topic.name}-{part.partition_index}"
                raise refused(part.error_code, f"{name}: {part.error_message}")


def wait(places: set[Place], target: Target, wait_s: float) -> set[Place]:
    """Wait until these partitions have moved, or `wait_s` have passed; returns those that have not.

    Progress is printed on stderr.
    """
    due, told = time.monotonic() + wait_s, -1
    last: Sample | None = None
    while True:
        moving = {place: part for place, part in first_answer(target, _moving) if place in places}
        words = [f"{len(places) - len(moving)} of {len(places)} partitions have moved"]
        adding = _adding(moving)
        is_time = last is None or time.monotonic() >= last.at_s + PROGRESS_S
        if any(adding.values()) and is_time:
            now = sample(adding, target)
            words.append(in_words(pace(last, now, places)))
            last = now
        if len(moving) != told or len(words) > 1:
            told = len(moving)
            note(f"quorate: {', '.join(words)}")
        if not moving or time.monotonic() >= due:
            return set(moving)
        time.sleep(LOOK_S)


def elect_preferred(target: Target) -> None:
    """Move leaderships to the preferred replicas, where these can lead now."""
    key = wire.ApiKey.ELECT_LEADERS
    timeout_ms = round(target.timeout_s * 1000 / 2)
    question = wire.messages(key).ElectLeadersRequest(
        election_type=0, topic_partitions=None, timeout=timeout_ms
    )

    def ask(connection: Connection) -> None:
        answer = connection.call(key, 2, question)
        if answer.error_code:
            raise refused(answer.error_code, "the leaders were not changed")

    first_answer(target, ask)


def _adding(moving: Mapping[Place, Any]) -> dict[Place, list[int]]:
    return {place: list(part.adding_replicas) for place, part in moving.items()}


def list_moving(target: Target, places: set[Place] | None = None) -> list[dict[str, Any]]:
    """The partitions that move now, of `places` or all, and how far they are. Takes a second."""
    found = first_answer(target, _moving)
    moving = {place: part for place, part in found if places is None or place in places}
    if not moving:
        return []
    before = sample(_adding(moving), target)
    time.sleep(RATE_S)
    now = sample(_adding(moving), target)
    return [
        {
            "topic": place[0],
            "partition": place[1],
            "adding": list(part.adding_replicas),
            "removing": list(part.removing_replicas),
            **pace(before, now, [place])._asdict(),
        }
        for place, part in sorted(moving.items())
    ]


def offline_on(broker: int, target: Target) -> set[Place]:
    """The partitions whose replica on this broker is offline. CommandFailed without an answer."""
    address = first_answer(target, brokers)[broker]
    answer = attempt(address, target.timeout_s, log_dirs.ask)
    if isinstance(answer, NoAnswer):
        raise answer.failure(f"broker {broker} at {address}")
    copies = log_dirs.row(broker, address, answer, set())["partitions"]
    return {(each["topic"], each["partition"]) for each in copies if each["offline"]}


def remove_offline(
    broker: int, there: Mapping[Place, Sequence[int]], target: Target, wait_s: float
) -> None:
    """Remove the offline replicas of a broker from their partitions, and begin to add new ones.

    A replica that was removed comes back without its past (docs/internals/design.md). Until then
    its partition has one replica less, but needs as many of the others as before: the offline one
    did not answer either.
    """
    damaged = {place for place in offline_on(broker, target) if broker in there.get(place, ())}
    if not damaged:
        return
    led = first_answer(target, leaders)
    for topic, number in sorted(damaged):
        if led.get((topic, number), -1) < 0:
            raise CommandFailed(
                f"{topic}-{number} has no leader, so there is nothing to replicate: see "
                "docs/operate/recovery.md"
            )
    note(f"quorate: offline replicas to remove from broker {broker}: {len(damaged)}")
    reassign(
        {place: [node for node in there[place] if node != broker] for place in damaged}, target
    )
    try:
        left = wait(damaged, target, wait_s)
    finally:  # also when the user interrupts this
        reassign({place: there[place] for place in damaged}, target)
    if left:
        raise CommandFailed(
            f"{len(left)} offline replicas could not be removed after {wait_s:g} s: run this again "
            "when `quorate cluster status` shows that the other brokers are running",
            ExitCode.TIMED_OUT,
        )


def unregister(broker: int, target: Target) -> None:
    """Remove a stopped broker from the cluster."""
    key = wire.ApiKey.UNREGISTER_BROKER

    def ask(connection: Connection) -> None:
        question = wire.messages(key).UnregisterBrokerRequest(broker_id=broker)
        answer = connection.call(key, 0, question)
        if answer.error_code:
            raise refused(answer.error_code, answer.error_message)

    first_answer(target, ask)
