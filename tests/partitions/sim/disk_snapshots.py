"""Takes snapshots of a cluster's disks, and puts them back."""

from random import Random

from partitions.broker.recover import examine
from partitions.broker.recover.restoring import plan_restore, restore
from tests.kits.sim.stories import wait

WAL_SEGMENT_BYTES = 1 << 20


def snapshots_of(cluster, *nodes, frozen=True):
    wait(cluster, 0.5)
    return {node: cluster.brokers[node].disk.copy(Random(node), frozen=frozen) for node in nodes}


def put_back(cluster, snapshots):
    for node, disk in snapshots.items():
        if cluster.brokers[node].running:
            cluster.brokers[node].kill()
        cluster.brokers[node].find_disk(disk)
    cluster.world.rewind()


def prepare(cluster, name="drill", nodes=(1, 2, 3)):
    for node in nodes:
        disk = cluster.brokers[node].disk
        plan = plan_restore(examine(disk, WAL_SEGMENT_BYTES), name)
        restore(disk, plan, 0, part_bytes=WAL_SEGMENT_BYTES, random=Random(node))
        disk.kill()
    return plan
