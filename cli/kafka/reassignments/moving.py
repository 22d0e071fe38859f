"""The present layout of the partitions, the requests that move them, and the wait for that."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from cli.errors import Failed, TimedOut, Unavailable
from cli.kafka import log_dirs, quorum
from cli.kafka.cluster_description import brokers, describe, metadata
from cli.kafka.configs import no_broker
from cli.kafka.connecting import doing
from cli.kafka.reassignments.progress import Sample, in_words, leaders, pace, sample
from cli.terminal.output import note
from metadata.cluster.decisions import Location
from metadata.cluster.decisions.balance import Place
from partitions import wire
from partitions.client import ALL_ERRORS, CONTROLLER, Client, ClientError, TopicPartition, topics

LOOK_S = 0.5
PROGRESS_S = 5.0
"""How often the bytes are counted while a command waits."""
RATE_S = 1.0
"""Time between two looks at the bytes, for a rate."""
PER_REQUEST_MAX = 1_000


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


async def layout(client: Client) -> Layout:
    """All brokers, and all partitions with the brokers that they have or will have."""
    nodes = (await describe(client)).brokers
    moving = await topics.reassignments(client)
    leaving: dict[Place, frozenset[int]] = {
        place: frozenset(part.removing_replicas) for place, part in moving.items()
    }
    replicas = {
        (topic.name or "", part.partition_index): part.replica_nodes
        for topic in (await metadata(client)).topics
        for part in topic.partitions
    }
    return Layout(
        {each.broker_id: Node(each.host, each.rack, not each.is_fenced) for each in nodes},
        {
            place: tuple([node for node in nodes if node not in leaving.get(place, ())])
            for place, nodes in replicas.items()
        },
        leaving,
    )


async def layout_with(client: Client, broker: int) -> Layout:
    """The same; fails if the broker is not registered, or topics are hidden from the user."""
    found = await layout(client)
    if broker not in found.nodes:
        raise no_broker(broker, found.nodes)
    await log_dirs.require_all_topics_visible(client, {topic for topic, _ in found.replicas})
    return found


def locations(there: Layout, *, without: int) -> dict[int, Location]:
    """Where the other live brokers run."""
    live = [(id, each) for id, each in there.nodes.items() if each.is_live and id != without]
    return {id: Location(each.host, each.rack) for id, each in live}


def replacing(broker: int, successor: int, there: Layout) -> dict[Place, list[int]]:
    """The partitions of a lost broker, with `successor` in its place. Fails if the one is
    alive, or the other is not."""
    if there.nodes[broker].is_live:
        raise Failed(
            f"broker {broker} was alive a few seconds ago. If it is lost, try again in ten "
            "seconds; otherwise use `quorate broker decommission`"
        )
    if successor not in there.nodes or not there.nodes[successor].is_live:
        raise Unavailable(
            f"broker {successor} is not running, or has only just started: `quorate cluster "
            "status` shows when it is there"
        )
    held = {place: nodes for place, nodes in there.replicas.items() if broker in nodes}
    if any(successor in nodes for nodes in held.values()):
        raise Failed(
            f"broker {successor} has replicas of the same partitions: `quorate broker decommission "
            f"{broker:d}` distributes them over all brokers"
        )
    return {
        place: [successor if node == broker else node for node in nodes]
        for place, nodes in held.items()
    }


async def reassign(client: Client, plan: Mapping[Place, Sequence[int] | None]) -> None:
    """Start to move partitions to these nodes; None cancels. Raises the first error."""
    places = sorted(plan)
    for start in range(0, len(places), PER_REQUEST_MAX):
        some = {TopicPartition(*p): plan[p] for p in places[start : start + PER_REQUEST_MAX]}
        response = await topics.reassign(client, some, accept=ALL_ERRORS)
        if response.error_code:
            raise ClientError.of(response.error_code, response.error_message)
        for topic in response.responses:
            for part in topic.partitions:
                if part.error_code:
                    text = f"{topic.name}-{part.partition_index}: {part.error_message}"
                    raise ClientError.of(part.error_code, text)


async def wait(client: Client, places: set[Place], wait_s: float) -> set[Place]:
    """Wait until these partitions have moved, or `wait_s` have passed; returns those that have not.

    Progress is printed on stderr.
    """
    due, told = client.network.now_s() + wait_s, -1
    last: Sample | None = None
    while True:
        moving = await _adding(client, places)
        words = [f"{len(places) - len(moving)} of {len(places)} partitions are in place"]
        is_time = last is None or client.network.now_s() >= last.at_s + PROGRESS_S
        if any(moving.values()) and is_time:
            now = await sample(client, moving)
            words.append(in_words(pace(last, now, places)))
            last = now
        if len(moving) != told or len(words) > 1:
            told = len(moving)
            note(f"quorate: {', '.join(words)}")
        if not moving or client.network.now_s() >= due:
            return set(moving)
        await client.network.sleep(LOOK_S)


async def elect_preferred(client: Client) -> None:
    """Move leaderships to the preferred replicas, where these can lead now."""
    request = wire.elect_leaders.ElectLeadersRequest(
        election_type=0, topic_partitions=None, timeout=client.broker_timeout_ms
    )
    if code := (await client.send(CONTROLLER, request)).error_code:
        raise ClientError.of(code, "the leaders were not changed")


async def _adding(client: Client, places: set[Place]) -> dict[Place, Sequence[int]]:
    """The new brokers of those of these partitions that are moving."""
    moving = await topics.reassignments(client)
    return {place: part.adding_replicas for place, part in moving.items() if place in places}


async def list_moving(client: Client, places: set[Place]) -> list[dict[str, Any]]:
    """Those of these partitions that move now, and how far they are. Takes a second."""
    found = await topics.reassignments(client)
    moving = {place: part for place, part in found.items() if place in places}
    if not moving:
        return []
    adding: dict[Place, Sequence[int]] = {p: part.adding_replicas for p, part in moving.items()}
    before = await sample(client, adding)
    await client.network.sleep(RATE_S)
    now = await sample(client, adding)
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


async def offline_on(client: Client, broker: int) -> set[Place]:
    """The partitions whose replica on this broker is offline. Fails without an answer."""
    address = (await brokers(client))[broker]
    with doing(f"broker {broker}", takes="this broker"):
        answer = await log_dirs.ask(client, address)
    copies = log_dirs.row(broker, address, answer, set())["partitions"]
    return {(each["topic"], each["partition"]) for each in copies if each["offline"]}


async def remove_offline(
    client: Client, broker: int, there: Mapping[Place, Sequence[int]], wait_s: float
) -> None:
    """Remove the offline replicas of a broker from their partitions, and begin to add new ones.

    A replica that was removed comes back without its past (docs/internals/design.md). Until then
    its partition has one replica less, but needs as many of the others as before: the offline one
    did not answer either.
    """
    offline = await offline_on(client, broker)
    damaged = {place for place in offline if broker in there.get(place, ())}
    if not damaged:
        return
    led = await leaders(client)
    for topic, number in sorted(damaged):
        if led.get((topic, number), -1) < 0:
            raise Failed(
                f"{topic}-{number} has no leader, so there is nothing to replicate: see "
                "docs/operate/recovery.md"
            )
    note(f"quorate: offline replicas to remove from broker {broker}: {len(damaged)}")
    await reassign(
        client, {place: [node for node in there[place] if node != broker] for place in damaged}
    )
    try:
        left = await wait(client, damaged, wait_s)
    finally:  # also when the user interrupts this
        await reassign(client, {place: there[place] for place in damaged})
    if left:
        raise TimedOut(
            f"{len(left)} offline replicas could not be removed after {wait_s:g} s: run this again "
            "when `quorate cluster status` shows that the other brokers are running"
        )


async def check_removal(client: Client, broker: int) -> None:
    """Raise why the controller would refuse `unregister`."""
    there = await layout_with(client, broker)
    held = sum(broker in nodes for nodes in there.replicas.values()) + len(
        there.moving_away(broker)
    )
    if held or broker in quorum.voters(await quorum.describe(client)):
        has = f"replicas of {held} partitions" if held else "a vote"
        raise Failed(f"broker {broker} has {has}", "see `quorate broker decommission`")
    if there.nodes[broker].is_live:
        raise Failed(f"broker {broker} was alive a few seconds ago", "stop it first")


async def unregister(client: Client, broker: int) -> None:
    """Remove a stopped broker from the cluster."""
    request = wire.unregister_broker.UnregisterBrokerRequest(broker_id=broker)
    await client.request(CONTROLLER, request)
