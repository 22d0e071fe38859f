"""Tests that a staging cluster, started from snapshots of all brokers' disks, cannot damage the
tiered data of the original cluster. The original keeps running, and both use the same object store.

On the staging cluster, the test writes to the tiered topics, shortens their retention, deletes
records and topics, and forces stopped uploads to resume. The staging cluster must not change any
object. The original must keep all its records and go on uploading.
"""

from contextlib import suppress
from random import Random
from typing import Final

from jepsen.simulated import tiering
from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from jepsen.simulated.swarm.commands import newest_image
from partitions.clients.kafka import ClientError, TopicPartition, configs
from partitions.clients.kafka import tiering as requests
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol.records import Record, build_batch
from partitions.testing.client import SimClient
from partitions.testing.clones import ClonedCluster
from partitions.testing.cluster import SimCluster
from partitions.testing.consumer import SimConsumer
from partitions.testing.copies import SETTLE_US, Violation
from partitions.testing.network import US, address_of
from partitions.testing.tiering import check_objects

TOPIC: Final = "production"
RECORDS: Final = 4
"""The test writes this many records to the original cluster before it snapshots the disks, and as
many again while a second cluster runs on those snapshots."""
AGES_US: Final = (0, 0, US)
"""When the test starts a second cluster from snapshots of the original's disks, those snapshots
have one of these ages. Age 0 is the hard case: such a snapshot still has the current token by which
the original cluster proves that it owns the data in the object store."""
PAUSE_US_MAX: Final = US // 2
LAST_US: Final = 2 * US
"""The test keeps a second cluster, started from snapshots of the original's disks, running for this
long at its end. That is longer than a newly started broker waits before it writes to the object
store, so a wrongful write would be seen."""


async def run_beside(cluster: SimCluster, random: Random, findings: Findings) -> None:
    """Start a second cluster from snapshots of this cluster's disks, and run both on the same
    object store. Raise Violation if the second cluster changes any object, or if the original loses
    records.

    Call this only after all faults are healed. While the original is down, its copy cannot tell
    that it is not simply the original after a restart.
    """
    client, values = cluster.client(), list[bytes]()
    await client.create_topic(TOPIC, 1, 3, tiering.CONFIGS)
    values += [await _write(client, TOPIC, random) for _ in range(RECORDS)]
    await check_objects(cluster, TOPIC, 1)
    clone = ClonedCluster(cluster, random, frozen=random.random() < 0.5)
    await cluster.sleep(random.choice(AGES_US))
    clone.start()
    misuse = clone.cluster.spawn(_misuse(clone.cluster, Random(random.random()), findings))
    for _ in range(RECORDS):
        await cluster.sleep(random.randrange(PAUSE_US_MAX))
        values.append(await _write(client, TOPIC, random))
    await until(cluster, lambda: misuse.done or bool(clone.changes), 10 * SETTLE_US)
    await cluster.sleep(LAST_US)
    clone.end()
    if clone.removed:
        raise Violation(
            "lost-object",
            f"a staging clone of the cluster has removed {clone.removed[0]} from the original "
            "cluster's object store",
        )
    if clone.changes:
        raise Violation(
            "clone-writes",
            f"a staging clone of the cluster has written {clone.changes[0]} to the original "
            "cluster's object store",
        )
    await check_objects(cluster, TOPIC, 1)
    consumer = SimConsumer(client, TOPIC, 1)
    await consumer.read_to_end()
    if not {*values} <= {*consumer.values[0]}:
        raise Violation(
            "lost",
            f"topic {TOPIC} lacks records after a staging clone of the cluster has run with the "
            "same object store",
        )
    findings.checked["staging clones"] += misuse.done


async def _write(client: SimClient, topic: str, random: Random) -> bytes:
    value = random.randbytes(1000)
    batch = build_batch([Record(value=value)], base_timestamp=client.network.wall_ms())
    await client.produce(topic, 0, bytes(batch))
    return value


async def _misuse(clone: SimCluster, random: Random, findings: Findings) -> None:
    client = clone.client()
    await until(clone, lambda: all(each.broker.registered for each in clone.running()), SETTLE_US)
    image = newest_image(clone)
    others = sorted([name for name in image.remote_topics.values() if image.topic(name)])
    for topic in dict.fromkeys([TOPIC, random.choice(others)]):
        steps = random.sample(("write", "retention", "trim", "discard"), random.randint(1, 4))
        for step in [*steps, *random.choice(((), ("delete",)))]:
            await clone.sleep(random.randrange(PAUSE_US_MAX))
            with suppress(ClientError):  # the settings of a drawn topic may refuse it
                await _take(step, clone, client, topic, random)
                findings.checked["changes in clones"] += 1


async def _take(
    step: str, clone: SimCluster, client: SimClient, topic: str, random: Random
) -> None:
    if step == "write":
        for _ in range(2):
            await _write(client, topic, random)
    elif step == "retention":
        await configs.alter(client, ConfigOwnerType.TOPIC, {topic: {"retention.bytes": "1"}})
    elif step == "trim":
        await client.delete_records(topic, 0, await client.list_offsets(topic, 0))
    elif step == "delete":
        await client.delete_topic(topic)
    elif (leader := clone.leader(topic, 0)) is not None:
        partition, address = TopicPartition(topic, 0), address_of(leader.node)
        state = (await requests.states(client, address, [topic])).get(partition)
        if state and state["stop"]:
            await requests.resume(client, address, partition, state["stop"]["id"])
