"""Lists the steps of a cluster's life."""

from collections.abc import Awaitable, Callable, Collection
from functools import partial
from random import Random
from typing import Final, NamedTuple

from jepsen.simulated.life import brokers, queues, topics
from jepsen.simulated.life.model import GRACE_MS
from jepsen.simulated.life.state import Life, Trouble

FULL, STOPPED, CLOCKS = Trouble.FULL_DISKS, Trouble.STOPPED_BROKER, Trouble.WRONG_CLOCKS
ANY: Final = tuple(Trouble)


class Step(NamedTuple):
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
    "repair": Step(repair, 0),
    "wait": Step(wait, 1, ANY),
    "skip-days": Step(brokers.skip_days, 1.5, ANY),
    "create-topic": Step(topics.create, 2, [CLOCKS]),
    "create-plain-topic": Step(partial(topics.create, kinds=[{}]), 0, [STOPPED, CLOCKS]),
    "create-short-topic": Step(partial(topics.create, kinds=[topics.SHORT]), 0, [CLOCKS]),
    "backfill": Step(topics.backfill, 0.5, [STOPPED, CLOCKS]),
    "delete-topic": Step(topics.delete, 0.5, ANY),
    "write": Step(topics.write, 3, [STOPPED, CLOCKS]),
    "write-busy-key": Step(topics.write_busy_key, 1),
    "add-partition": Step(topics.add_partition, 1, [CLOCKS]),
    "alter-topic": Step(topics.alter, 2, ANY),
    "tier": Step(topics.tier, 1, [CLOCKS]),
    "trim": Step(topics.trim, 0.5, ANY),
    "compact": Step(topics.compact, 1.5, [CLOCKS]),
    "create-queue": Step(queues.create, 2),
    "adopt-topic": Step(queues.adopt, 1),
    "delete-queue": Step(queues.delete, 0.7),
    "replace-queue-by-topic": Step(queues.replace_by_topic, 1.5),
    "work": Step(queues.work, 3, [FULL, CLOCKS]),
    "switch-dead-letters": Step(queues.switch_dead_letters, 1.5),
    "delete-group": Step(queues.delete_group, 1, [FULL, CLOCKS]),
    "delete-offsets": Step(queues.delete_offsets, 1, [FULL, CLOCKS]),
    "configure-cluster": Step(brokers.configure_cluster, 1.5, ANY),
    "edit-files": Step(brokers.edit_files, 1.5),
    "restart-broker": Step(brokers.restart, 0.7, [FULL, CLOCKS]),
    "cut-power": Step(brokers.cut_power, 0.3, [FULL, CLOCKS]),
    "add-broker": Step(brokers.add_broker, 1.5),
    "remove-broker": Step(brokers.remove_broker, 0.5),
    "stop-broker": Step(brokers.stop_broker, 2, begins=STOPPED),
    "fill-disks": Step(brokers.fill_disks, 1.5, begins=FULL),
    "set-clocks-ahead": Step(brokers.set_clocks_ahead, 0.8, begins=CLOCKS),
    "set-clocks-back": Step(brokers.set_clocks_back, 1, begins=CLOCKS),
}
