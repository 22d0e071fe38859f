"""Reads which brokers hold each partition's replicas, starts reassignments, and waits for them to
finish."""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple, TypedDict

from metadata.cluster.decisions.balance import TopicAndPartition
from partitions.clients.kafka import (
    ALL_ERRORS,
    CONTROLLER,
    Client,
    ClientError,
    TopicPartition,
    topics,
)
from partitions.clients.kafka.errors import missing_permission, unless_lacking
from partitions.clients.kafka.pending_operations import listed as listed_operations
from partitions.clients.tools.admin import log_dirs, quorum
from partitions.clients.tools.admin.cluster_description import brokers, describe, metadata
from partitions.clients.tools.admin.configs import no_broker
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.admin.reassignments.progress import (
    ProgressNotes,
    falling_behind,
    pace,
    sample,
)
from partitions.clients.tools.errors import ClusterUnavailable, Failed
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

LOOK_S = 0.5
REPLICAS = "replicas"
"""The `kind` of a pending operation that changes the replicas of one partition."""
RATE_S = 1.0
"""Replica sizes are measured twice, this many seconds apart, to compute how fast a partition
reassignment copies data."""
PER_REQUEST_MAX = 1_000


class PlacementBroker(NamedTuple):
    """A registered broker's host, rack and liveness, which decide whether it can take new
    replicas."""

    host: str
    rack: str | None
    is_live: bool


class ClusterLayout(NamedTuple):
    """The cluster's brokers, and which of them hold each partition's replicas once the running
    reassignments have finished."""

    nodes: Mapping[int, PlacementBroker]
    replicas: Mapping[TopicAndPartition, tuple[int, ...]]
    """The assignment once running reassignments have finished, with the preferred leader first."""
    leaving: Mapping[TopicAndPartition, frozenset[int]] = MappingProxyType({})
    """The brokers that each moving partition is leaving."""
    arriving: Mapping[TopicAndPartition, frozenset[int]] = MappingProxyType({})
    """The brokers that each moving partition is being copied to."""

    def holders(self, partition: TopicAndPartition) -> set[int]:
        """Return the brokers that hold a partition's replicas. During a reassignment, these are the
        brokers that held them before it began."""
        nodes = {*self.replicas.get(partition, ()), *self.leaving.get(partition, ())}
        return nodes.difference(self.arriving.get(partition, ()))

    def held_by(self, broker: int) -> set[TopicAndPartition]:
        """Return the partitions that the broker has or will have, including those that are leaving
        it."""
        assigned = {partition for partition, nodes in self.replicas.items() if broker in nodes}
        return assigned | {
            partition for partition, nodes in self.leaving.items() if broker in nodes
        }


class MovingRow(TypedDict):
    """A partition that is being reassigned, with the bytes left to copy and their rate."""

    topic: str
    partition: int
    adding: list[int]
    removing: list[int]
    bytes_left: int
    bytes_per_s: int | None
    seconds_left: int | None
    problem: str | None


async def pending_operations(client: Client) -> Sequence[wire.list_wishes.PendingOperation]:
    """Return the controller's list of long-running operations, such as decommissioning a broker,
    and of reassignments that cannot complete. It is empty for Apache Kafka and for earlier
    releases."""
    return await unless_lacking(listed_operations(client)) or ()


async def layout(client: Client) -> ClusterLayout:
    """Request all brokers, and all partitions with the brokers that they have or will have."""
    nodes = (await describe(client)).brokers
    moving = await topics.reassignments(client)
    leaving: dict[TopicAndPartition, frozenset[int]] = {
        partition: frozenset(part.removing_replicas) for partition, part in moving.items()
    }
    replicas = {
        (topic.name or "", part.partition_index): part.replica_nodes
        for topic in (await metadata(client)).topics
        for part in topic.partitions
    }
    for operation in await pending_operations(client):
        if (
            operation.kind == REPLICAS
            and (partition := (operation.topic, operation.partition)) in replicas
        ):
            leaving[partition] = frozenset(replicas[partition]).difference(operation.brokers)
            replicas[partition] = operation.brokers
    return ClusterLayout(
        {
            each.broker_id: PlacementBroker(each.host, each.rack, not each.is_fenced)
            for each in nodes
        },
        {
            partition: tuple([node for node in nodes if node not in leaving.get(partition, ())])
            for partition, nodes in replicas.items()
        },
        leaving,
        {partition: frozenset(part.adding_replicas) for partition, part in moving.items()},
    )


async def layout_with(client: Client, broker: int) -> ClusterLayout:
    """Return the cluster's brokers and each partition's replicas. Fail if `broker` is not
    registered, or if there are topics that the user may not describe."""
    found = await layout(client)
    if broker not in found.nodes:
        raise no_broker(broker, found.nodes)
    await log_dirs.require_all_topics_visible(client, {topic for topic, _ in found.replicas})
    return found


def replacing(
    broker: int, successor: int, there: ClusterLayout
) -> dict[TopicAndPartition, list[int]]:
    """Return new replica lists for the partitions of a lost broker, with the broker `successor` in
    its place.

    Fail if the lost broker is alive, or if the successor is down or already has a replica of one of
    these partitions.
    """
    if there.nodes[broker].is_live:
        raise Failed(
            f"broker {broker} was alive a few seconds ago. If it is lost, try again in ten "
            "seconds; otherwise use `quorate broker decommission`"
        )
    if successor not in there.nodes or not there.nodes[successor].is_live:
        raise ClusterUnavailable(
            f"broker {successor} is not running, or has only just started: `quorate cluster "
            "status` shows when it is up"
        )
    held = {partition: nodes for partition, nodes in there.replicas.items() if broker in nodes}
    if any(successor in nodes for nodes in held.values()):
        raise Failed(
            f"broker {successor} has replicas of the same partitions as broker {broker}, so it "
            f"cannot replace that broker: `quorate broker decommission {broker:d}` distributes "
            "them over all brokers"
        )
    return {
        partition: [successor if node == broker else node for node in nodes]
        for partition, nodes in held.items()
    }


async def reassign(client: Client, plan: Mapping[TopicAndPartition, Sequence[int] | None]) -> None:
    """Start reassigning each partition in `plan` to the brokers that it maps to. None instead of
    brokers cancels the partition's running reassignment, if any. The first refusal is raised as
    ClientError."""
    partitions = sorted(plan)
    for start in range(0, len(partitions), PER_REQUEST_MAX):
        some = {TopicPartition(*p): plan[p] for p in partitions[start : start + PER_REQUEST_MAX]}
        response = await topics.reassign(client, some, accept=ALL_ERRORS)
        if response.error_code:
            raise ClientError.of(response.error_code, response.error_message)
        for topic in response.responses:
            for part in topic.partitions:
                if part.error_code not in (0, ErrorCode.NO_REASSIGNMENT_IN_PROGRESS):
                    text = f"{topic.name}-{part.partition_index}: {part.error_message}"
                    raise ClientError.of(part.error_code, text)


async def wait(
    client: Client, partitions: set[TopicAndPartition], wait_s: float, *, unless_stuck: bool = False
) -> set[TopicAndPartition]:
    """Wait up to `wait_s` for the reassignments of `partitions`, and return those that have not
    finished.

    The user is shown their progress. With `unless_stuck`, reassignments for which the controller
    reports a problem are not waited for.
    """
    due, notes = client.network.now_s() + wait_s, ProgressNotes(client, partitions)
    while True:
        moving = await adding(client, partitions)
        listed = [
            each
            for each in await pending_operations(client)
            if (each.topic, each.partition) in partitions
        ]
        left = {*moving, *[(x.topic, x.partition) for x in listed if x.kind == REPLICAS]}
        listed = [x for x in listed if (x.topic, x.partition) in left]  # A plan may be outdated.
        problems = (f"{x.topic}-{x.partition}: {x.problem}" for x in listed if x.problem)
        await notes.tell(len(left), moving, next(problems, ""))
        stuck = {(x.topic, x.partition) for x in listed if x.problem and unless_stuck}
        if left <= stuck or client.network.now_s() >= due:
            return left
        await client.network.sleep(LOOK_S)


async def elect_preferred(client: Client) -> wire.elect_leaders.ElectLeadersResponse:
    """Move leaderships to the preferred replicas, where these can lead now. The response has the
    result of each partition that needed it."""
    request = wire.elect_leaders.ElectLeadersRequest(
        election_type=0, topic_partitions=None, timeout=client.broker_timeout_ms
    )
    answer = await client.send(CONTROLLER, request)
    if answer.error_code:
        why = missing_permission(request.API_KEY, answer.error_code)
        raise ClientError.of(answer.error_code, why or "the leaders were not changed")
    return answer


async def adding(
    client: Client, partitions: set[TopicAndPartition]
) -> dict[TopicAndPartition, Sequence[int]]:
    """Return, for each of the `partitions` that is being reassigned, the brokers that are getting a
    new replica of it."""
    moving = await topics.reassignments(client)
    return {
        partition: part.adding_replicas
        for partition, part in moving.items()
        if partition in partitions
    }


async def list_moving(
    client: Client, partitions: set[TopicAndPartition], *, with_waiting: bool = False
) -> list[MovingRow]:
    """Return the progress of those `partitions` that are being reassigned, as rows to print.
    Measuring how fast they are copied takes a second.

    With `with_waiting`, the `partitions` without a running reassignment get a row too.
    """
    moving: dict[
        TopicAndPartition, wire.list_partition_reassignments.OngoingPartitionReassignment
    ] = {
        partition: part
        for partition, part in (await topics.reassignments(client)).items()
        if partition in partitions
    }
    shown = sorted(partitions if with_waiting else moving)
    if not shown:
        return []
    added = {partition: part.adding_replicas for partition, part in moving.items()}
    before = await sample(client, added)
    await client.network.sleep(RATE_S)
    now = await sample(client, added)
    problems = {
        (each.topic, each.partition): each.problem for each in await pending_operations(client)
    }
    paces = {
        partition: pace(before if partition in now.left else None, now, [partition])
        for partition in shown
    }
    return [
        {
            "topic": partition[0],
            "partition": partition[1],
            "adding": list(added.get(partition, ())),
            "removing": list(moving[partition].removing_replicas) if partition in moving else [],
            "bytes_left": paces[partition].bytes_left,
            "bytes_per_s": paces[partition].bytes_per_s,
            "seconds_left": paces[partition].seconds_left,
            "problem": problems.get(partition) or falling_behind(before, now, partition),
        }
        for partition in shown
    ]


async def replicas_on(client: Client, broker: int) -> dict[TopicAndPartition, bool]:
    """Map each partition that has a replica on `broker` to whether that replica is offline. Fail if
    the broker does not respond."""
    address = (await brokers(client))[broker]
    with doing(f"broker {broker}", takes="this broker"):
        answer = await log_dirs.ask(client, address)
    copies = log_dirs.row(broker, address, answer, set())["partitions"]
    return {(each["topic"], each["partition"]): each["offline"] for each in copies}


async def check_removal(client: Client, broker: int) -> None:
    """Raise Failed if the controller would refuse to unregister the broker."""
    there = await layout_with(client, broker)
    held = len(there.held_by(broker))
    if held or broker in quorum.voters(await quorum.describe(client)):
        has = f"replicas of {held} partitions" if held else "a vote"
        raise Failed(
            f"broker {broker} has {has}, so it cannot be removed",
            "see `quorate broker decommission`",
        )
    if there.nodes[broker].is_live:
        raise Failed(f"broker {broker} was alive a few seconds ago", "stop it first")


async def unregister(client: Client, broker: int) -> None:
    """Remove a stopped broker from the cluster."""
    request = wire.unregister_broker.UnregisterBrokerRequest(broker_id=broker)
    await client.request(CONTROLLER, request)
