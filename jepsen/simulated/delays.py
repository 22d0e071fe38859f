"""The scenario for delay topics: its faults, its settings, and moves of both topics."""

from __future__ import annotations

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
    """Yield faults that depose the leaders of a delay topic and its target while clocks are wrong.

    A clock that drifts jumps back at the heal. Long jumps are drawn less often, because after one,
    few records of a delay topic wait for their usual time.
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
    """Create the topics before the first fault looks for their leaders."""
    await context.cluster.all_alive()
    await create_topics(context.cluster.client(), REPLICAS)


async def reassign(context: SimulatedContext, random: Random) -> None:
    """Keep removing replicas and adding them back, so that they start from a snapshot.

    A run that loses a disk skips this: it needs all replicas, and the controller re-replicates
    them.
    """
    client = context.cluster.client()
    while not context.healed and LOST_DISK not in context.planned:
        await context.pause(random.uniform(0, 0.4))
        nodes = random.sample(sorted(context.cluster.brokers), random.randint(1, REPLICAS))
        await try_move(
            context, client, random.choice((DELAY_TOPIC, TARGET)), random.choice(KEYS), nodes
        )
