"""Brokers that have uploaded segments, and restart."""

from copy import deepcopy

from partitions.clients.kafka import tiering
from partitions.testing.copies import Violation
from partitions.testing.tiering import check_objects
from tests.kits.broker.tiering import TOPIC, Rig


def require(condition: object, harm: str) -> None:
    if not condition:
        raise Violation(harm)


async def uploaded(rig: Rig, count: int) -> None:
    await rig.write(count)
    await check_objects(rig.cluster, TOPIC, 1)


async def restart(rig: Rig, disk=None, *, takes_over=True):
    """Returns a copy of the disk as it was. On another `disk`, an operator takes over."""
    broker = rig.cluster.brokers[1]
    await broker.stop()
    copy = deepcopy(broker.disk)
    if disk is not None:
        broker.find_disk(disk)
    broker.start()
    await rig.until(lambda: rig.cluster.leader(TOPIC, 0) and broker.broker.registered)
    if disk is not None and takes_over:
        await tiering.take_over(rig.client, force=True)
    return copy
