"""Tasks that scenarios run beside their faults: they delete records, move partitions, pause
clients, or check the leaders that clients see."""

from collections.abc import Callable, Coroutine
from contextlib import suppress
from random import Random
from typing import Any, Final

from jepsen.histories.operation import INVOKE, OK
from jepsen.simulated.client import PARTITIONS, TOPIC, raise_refusal
from jepsen.simulated.context import SimulatedContext
from jepsen.workloads.copy import CopyWorkload
from jepsen.workloads.queue import QueueWorkload
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode
from partitions.testing.client import SimClient
from partitions.testing.copies import Violation
from partitions.testing.leader_visibility import HEALED_US, check_healed, check_leaders

BackgroundTask = Callable[[SimulatedContext, Random], Coroutine[Any, Any, None]]
LOOK_S: Final = 0.3


async def rest(context: SimulatedContext, random: Random) -> None:
    """Pause all clients after a second, to test that restarted brokers can rejoin idle, hibernating
    Raft groups."""
    await context.pause(1)
    context.resting = True


async def trim(context: SimulatedContext, random: Random) -> None:
    """Call DeleteRecords up to the end of every partition, twice a second while a fault is active.
    Do nothing if the workload copies records between partitions, or is not one that sends and
    polls."""
    if not isinstance(context.workload, QueueWorkload) or isinstance(
        context.workload, CopyWorkload
    ):
        return
    client = context.cluster.client()
    while not context.healed:
        await context.pause(0.5)
        if not context.in_force:
            continue
        process = context.new_process()
        ends = [[key, await client.list_offsets(TOPIC, key)] for key in range(PARTITIONS)]
        context.record(INVOKE, process, ("trim", ends))
        for key, end in ends:
            await client.delete_records(TOPIC, key, end)
        context.record(OK, process, ("trim", ends))


async def try_move(
    context: SimulatedContext, client: SimClient, topic: str, partition: int, nodes: list[int]
) -> None:
    """Request a partition's reassignment. A refusal fails the run, unless it is for lack of space
    in a run that fills a disk."""
    try:
        await client.reassign(topic, partition, nodes)
    except ClientError as error:
        lacks_space = error.code == ErrorCode.INVALID_REPLICA_ASSIGNMENT
        if not (lacks_space and context.has_planned("disk-full")):
            raise_refusal(error)


async def reassign(context: SimulatedContext, random: Random) -> None:
    """Keep reassigning the workload's partitions to random brokers until the faults end. A
    reassignment may be superseded by the next one before it completes."""
    client = context.cluster.client()
    while not context.healed:
        await context.pause(random.uniform(0, 0.5))
        nodes = random.sample(sorted(context.cluster.brokers), random.randint(1, 3))
        await try_move(context, client, TOPIC, random.randrange(PARTITIONS), nodes)


async def change_voters(context: SimulatedContext, random: Random) -> None:
    """Keep adding and removing voters of the metadata quorum until the faults end."""
    client = context.cluster.client()
    while not context.healed:
        await context.pause(random.uniform(0, 0.5))
        broker = random.choice(list(context.cluster.brokers.values()))
        with suppress(ClientError):  # for example, the last voter keeps its vote
            await client.change_voter(broker.replica, vote=random.random() < 0.6)


async def reach_healed(context: SimulatedContext, random: Random) -> None:
    """Check that the cluster recovers soon after each heal."""
    while not context.healed:
        await context.pause(LOOK_S)
        if not context.in_force:
            await _unless_disturbed(context, check_healed(context.cluster, TOPIC, PARTITIONS))


async def reach_always(context: SimulatedContext, random: Random) -> None:
    """Check that the cluster recovers soon after each heal. Also check during a lasting fault, such
    as one broken network link, that clients are told which brokers really lead the partitions."""
    healed = context.cluster.spawn(reach_healed(context, random))
    while not context.healed:
        await context.pause(LOOK_S)
        if context.in_force and context.now_us() - context.changed_us > HEALED_US:
            await _unless_disturbed(context, check_leaders(context.cluster, TOPIC, PARTITIONS))
    await healed


async def _unless_disturbed(context: SimulatedContext, check: Coroutine[Any, Any, None]) -> None:
    """Run a check, and ignore its Violation if a fault began or ended meanwhile."""
    before_us = context.changed_us
    try:
        await check
    except Violation:
        if context.changed_us == before_us:
            raise
