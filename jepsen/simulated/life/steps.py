"""Lists the steps of a cluster's life."""

from collections.abc import Awaitable, Callable, Collection
from functools import partial
from random import Random
from typing import Final, NamedTuple

from jepsen.simulated.life import brokers, consumers, queues, topics
from jepsen.simulated.life.model import GRACE_MS
from jepsen.simulated.life.state import Life, Trouble

FULL, STOPPED, CLOCKS = Trouble.FULL_DISKS, Trouble.STOPPED_BROKER, Trouble.WRONG_CLOCKS
ANY: Final = tuple(Trouble)


class LifeStep(NamedTuple):
    """Something that an operator or a client does."""

    take: Callable[[Life, Random], Awaitable[str]]
    """Returns what it has done, for the trace."""
    weight: float
    """How often it is drawn, compared with the others."""
    tolerates: Collection[Trouble] = ()
    """Any other trouble is ended before this step."""
    begins: Trouble | None = None


async def wait(life: Life, random: Random) -> str:
    """Leave the brokers alone until what is due now must be gone, or also what is due soon."""
    pause_ms = GRACE_MS + random.choice((100, 100, 2500))
    for _ in range(0, pause_ms, 100):
        await life.cluster.sleep(100_000)
        life.model.apply_rules()
    return f"{pause_ms} ms"


async def repair(life: Life, random: Random) -> str:
    """Do nothing but tolerate no trouble, which ends it."""
    return "there is no trouble now"


STEPS: Final = {
    "repair": LifeStep(repair, 0),
    "wait": LifeStep(wait, 1, ANY),
    "skip-days": LifeStep(brokers.skip_days, 1.5, ANY),
    "create-topic": LifeStep(topics.create, 2, [CLOCKS]),
    "create-plain-topic": LifeStep(partial(topics.create, kinds=[{}]), 0, [STOPPED, CLOCKS]),
    "create-short-topic": LifeStep(partial(topics.create, kinds=[topics.SHORT]), 0, [CLOCKS]),
    "backfill": LifeStep(topics.backfill, 0.5, [STOPPED, CLOCKS]),
    "delete-topic": LifeStep(topics.delete, 0.5, ANY),
    "write": LifeStep(topics.write, 3, [STOPPED, CLOCKS]),
    "write-busy-key": LifeStep(topics.write_busy_key, 1),
    "add-partition": LifeStep(topics.add_partition, 1, [CLOCKS]),
    "alter-topic": LifeStep(topics.alter, 2, ANY),
    "tier": LifeStep(topics.tier, 1, [CLOCKS]),
    "trim": LifeStep(topics.trim, 0.5, ANY),
    "compact": LifeStep(topics.compact, 1.5, [CLOCKS]),
    "create-queue": LifeStep(queues.create, 2),
    "adopt-topic": LifeStep(queues.adopt, 1),
    "delete-queue": LifeStep(queues.delete, 0.7),
    "replace-queue-by-topic": LifeStep(queues.replace_by_topic, 1.5),
    "work": LifeStep(queues.work, 3, [FULL, CLOCKS]),
    "switch-dead-letters": LifeStep(queues.switch_dead_letters, 1.5),
    "delete-group": LifeStep(queues.delete_group, 1, [FULL, CLOCKS]),
    "delete-offsets": LifeStep(queues.delete_offsets, 1, [FULL, CLOCKS]),
    "consume": LifeStep(consumers.consume, 0),
    "deploy-consumer": LifeStep(consumers.deploy, 0),
    "subscribe": LifeStep(consumers.subscribe, 0),
    "grow-under-groups": LifeStep(consumers.grow, 0),
    "forget-offsets": LifeStep(consumers.forget, 0),
    "watch": LifeStep(consumers.watch, 0),
    "configure-cluster": LifeStep(brokers.configure_cluster, 1.5, ANY),
    "edit-files": LifeStep(brokers.edit_files, 1.5),
    "restart-broker": LifeStep(brokers.restart, 0.7, [FULL, CLOCKS]),
    "cut-power": LifeStep(brokers.cut_power, 0.3, [FULL, CLOCKS]),
    "add-broker": LifeStep(brokers.add_broker, 1.5),
    "remove-broker": LifeStep(brokers.remove_broker, 0.5),
    "stop-broker": LifeStep(brokers.stop_broker, 2, begins=STOPPED),
    "fill-disks": LifeStep(brokers.fill_disks, 1.5, begins=FULL),
    "set-clocks-ahead": LifeStep(brokers.set_clocks_ahead, 0.8, begins=CLOCKS),
    "set-clocks-back": LifeStep(brokers.set_clocks_back, 1, begins=CLOCKS),
}
