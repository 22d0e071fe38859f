"""Defines the simulation scenario for delay topics, which hold records until they are due and then
deliver them to a target topic. It has the scenario's faults and broker settings, and a task that
reassigns the partitions of both topics."""

from collections.abc import Iterator
from random import Random
from typing import Final

from jepsen.clients.delays import DELAY_TOPIC, TARGET, create_topics
from jepsen.simulated.background_tasks import try_move
from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.schedule import ScheduledFault
from jepsen.workloads.delay import KEYS

SETTINGS: Final = {
    "log.retention.check.interval.ms": "200",
    "producer.id.expiration.ms": "300",
    "auto.replica.refill.enable": "true",
}
FAULTS: Final = (
    *("power:one", "kill:one", "pause:one", "restart", "power:all"),
    *("partition:one", "partition:unheard", "partition:link"),
)
LOST_DISK: Final = "lost-disk"
REPLICAS: Final = 3


def steps(random: Random) -> Iterator[ScheduledFault]:
    """Yield faults that depose the leaders of a delay topic and of its target topic, while brokers'
    wall clocks are wrong.

    Most clock faults are a drift, which also makes the clock jump back when it is healed. Large
    jumps are chosen less often, because after one, few records wait for their usual delay.
    """
    for at_s in (0.3, 1.3, 2.3, 3.3):
        whom = random.choice(("room", "room", "target", "target", "transactions"))
        fault = f"{random.choice(FAULTS)} {whom}"
        yield ScheduledFault(at_s + random.uniform(0, 0.7), fault, random.uniform(0.2, 1.5))
    for at_s, how in (0.5, "drift"), (2.5, random.choice(("drift", "jump"))):
        yield ScheduledFault(
            at_s + random.uniform(0, 1.5), f"clock:{how} room", random.uniform(0.3, 1)
        )
    if random.random() < 0.25:
        yield ScheduledFault(random.uniform(1, 3), f"{LOST_DISK} target", 1)


async def prepare(context: SimulatedContext) -> None:
    """Create the delay topic and its target topic. They must exist before the first fault, which
    may be aimed at one of their leaders."""
    await context.cluster.all_alive()
    await create_topics(context.cluster.client(), REPLICAS)


async def reassign(context: SimulatedContext, random: Random) -> None:
    """Keep reassigning partitions of the delay topic and its target to random brokers, so that new
    replicas have to start from a Raft snapshot.

    Do nothing in a run in which a broker loses its disk. Such a run needs all replicas to survive
    the loss, and its controller creates new replicas anyway.
    """
    client = context.cluster.client()
    while not context.healed and LOST_DISK not in context.planned:
        await context.pause(random.uniform(0, 0.4))
        nodes = random.sample(sorted(context.cluster.brokers), random.randint(1, REPLICAS))
        await try_move(
            context, client, random.choice((DELAY_TOPIC, TARGET)), random.choice(KEYS), nodes
        )
