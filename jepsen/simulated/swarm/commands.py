"""Runs the operations behind `quorate cluster status`, dead-letter replay and the commands that
move replicas, inside a simulation."""

from collections.abc import Awaitable, Callable
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from jepsen.simulated.operator import LEADER_RATE, RATES
from metadata.cluster.image import MetadataImage
from partitions.clients.copy.model import CopyError
from partitions.clients.kafka import ClientError, configs
from partitions.clients.tools import errors
from partitions.clients.tools.admin import broker_views, health
from partitions.clients.tools.admin.queues.lookup import ShareQueue
from partitions.clients.tools.admin.queues.replay import Replay
from partitions.clients.tools.admin.reassignments import moving, pending_operations
from partitions.testing.cluster import SimCluster
from partitions.testing.command import Killed, SimCommand
from partitions.testing.copies import SETTLE_US, Violation, settle
from partitions.testing.network import US

_FAILURES: Final = (
    ClientError,
    CopyError,
    errors.Failed,
    errors.TimedOut,
    errors.ClusterUnavailable,
)


async def attempt[T](
    command: SimCommand, work: Callable[[SimCommand], Awaitable[T]], killed_at: int | None = None
) -> T | None:
    """Run a command, and kill it at its request number `killed_at`, if given. Return its result, or
    None if it failed or was killed."""
    command.killed_at_call = killed_at
    try:
        return await work(command)
    except (Killed, *_FAILURES) as error:
        command.world.note(command.address, "command", repr(error))
        return None
    finally:
        await command.kill()


async def complaints(cluster: SimCluster) -> list[str]:
    """Return the cluster's health verdict followed by its reasons, or an empty list if the health
    is `ok`."""
    command = SimCommand(cluster)
    found = await broker_views.ask_brokers(command.client(cluster))
    await command.kill()
    if not any(isinstance(view, broker_views.BrokerView) for view in found.values()):
        return ["no broker responds"]
    summary = health.summarize(found)
    verdict = health.verdict(summary)
    return [] if verdict == health.OK else [verdict, *summary["reasons"]]


async def replay(
    cluster: SimCluster, topic: str, group: str, dead_letter_topic: str, killed_at: int | None
) -> int | None:
    """Copy a share group's failed records from its dead-letter topic back into `topic`. Return how
    many stayed behind, or None if the command failed or was killed, which happens at its request
    number `killed_at`."""

    async def work(command: SimCommand) -> int:
        queue = ShareQueue(topic, topic, group, dead_letter_topic)
        return (await Replay(command.client(cluster), queue).run()).stayed

    return await attempt(SimCommand(cluster), work, killed_at)


def newest_image(cluster: SimCluster) -> MetadataImage:
    """The latest metadata that any broker has had."""
    images = [broker.broker.metadata.image for broker in cluster.brokers.values()]
    return max(images, key=lambda image: image.position.index)


async def move(context: SimulatedContext, random: Random) -> None:
    """Keep reassigning random partitions of any topic to random brokers until the faults end,
    without changing their replication factor."""
    cluster = context.cluster

    async def work(command: SimCommand) -> None:
        topics = list(newest_image(cluster).topics.values())
        if not topics:  # All brokers have just restarted.
            return
        topic = random.choice(topics)
        number = random.randrange(len(topic.partitions))
        count = min(len(topic.partitions[number].replicas), len(context.usable))
        nodes = random.sample(context.usable, count)
        await moving.reassign(command.client(cluster), {(topic.name, number): nodes})

    async def throttle(rate: str | None) -> None:
        await configs.alter(
            cluster.client(), configs.ConfigOwnerType.BROKER, {"": {LEADER_RATE: rate}}
        )

    await throttle(random.choice((RATES[0], RATES[0], None)))
    while not context.healed:
        await attempt(SimCommand(cluster), work)
        await context.pause(random.uniform(0, 0.4))
    await throttle(None)


async def re_replicate(cluster: SimCluster, topic: str, random: Random, findings: Findings) -> None:
    """Test that `quorate broker re-replicate` restores an offline replica of a healthy partition.

    The command is killed at later and later points, and repeated until it succeeds. Then the
    partition must be as it was.
    """
    before = cluster.replicas(topic, 0)
    if len(before) < 3:
        return
    node = random.choice(sorted(before))
    before[node].group_handle.take_offline("a simulated read has failed")
    await until(cluster, lambda: cluster.leader(topic, 0), SETTLE_US)
    await cluster.sleep(US // 2)

    async def work(command: SimCommand) -> bool:
        left, failure = await pending_operations.fulfil(
            command.client(cluster), pending_operations.RE_REPLICATE, node, 10
        )
        # The storm may have damaged a replica that has no other copy.
        return failure is None or (bool(left) and all(name != topic for name, _ in left))

    killed_at = 1
    while not await attempt(SimCommand(cluster), work, killed_at):
        killed_at += random.randint(1, 1 + killed_at // 3)
        if killed_at > 1000:
            raise Violation(
                "refused-command", f"the re-replication of broker {node} never succeeds"
            )
    findings.checked["refills"] += 1
    if node not in cluster.replicas(topic, 0):
        findings.add("false-success", f"after its re-replication, broker {node} lacks {topic}-0")
    await settle(cluster, topic, 1)
