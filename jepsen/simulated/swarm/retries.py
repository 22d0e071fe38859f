"""Tests an idempotent producer that retries a batch at a former leader which has truncated that
batch from its log, and now leads again. The batch must be written exactly once.

Random faults seldom lead to this, because clients retry at the next leader long before the former
one is elected again.
"""

from contextlib import suppress
from random import Random
from typing import Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.ledgers import read_whole
from jepsen.simulated.swarm.lone_faults import FAILOVER_US, RETURN_US
from partitions.clients.kafka import ClientError
from partitions.protocol.records import Record, build_batch
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import settle
from partitions.testing.network import US

TOPIC: Final = "retried"
LOOK_US: Final = US // 10


class _Producer:
    """An idempotent producer, which repeats its batch until it is acknowledged."""

    def __init__(self, cluster: SimCluster, name: bytes, told: dict[int, bytes | None]) -> None:
        """Create a producer that records the value of each acknowledged offset in `told`."""
        self.client, self._name, self._told = cluster.client(), name, told
        self._sequence = 0

    async def start(self) -> None:
        self._identity = await self.client.init_producer_id()

    async def send(self, findings: Findings) -> None:
        value = b"%s %d" % (self._name, self._sequence)
        batch = build_batch(
            [Record(value=value)],
            base_timestamp=self.client.network.wall_ms(),
            producer_id=self._identity.producer_id,
            producer_epoch=self._identity.epoch,
            base_sequence=self._sequence,
        )
        offset = await self.client.produce(TOPIC, 0, bytes(batch))
        self._sequence += 1
        if (other := self._told.setdefault(offset, value)) != value:
            findings.add("lost-write", f"{value!r} got offset {offset} of {TOPIC}, like {other!r}")


async def retry_after_truncation(cluster: SimCluster, random: Random, findings: Findings) -> None:
    """Check that a batch which a leader has truncated is written exactly once when it is retried at
    that same replica.

    The cluster must be healthy, and is healthy again afterwards.
    """
    told: dict[int, bytes | None] = {}
    late, other = _Producer(cluster, b"late", told), _Producer(cluster, b"other", told)
    await late.client.create_topic(TOPIC, 1, 3)
    for producer in late, other:
        await producer.start()
    for _ in range(random.randrange(3)):
        await late.send(findings)
    await settle(cluster, TOPIC, 1)
    await late.client.list_offsets(TOPIC, 0)  # now it knows the leader
    former = cluster.leader(TOPIC, 0)
    if former is None:
        return

    # The isolated leader appends the batch, but cannot commit it. The other producer then takes
    # that offset under a new leader, so after the heal the former leader truncates the batch. If it
    # still remembered the batch's sequence number, it would acknowledge the retry as a duplicate,
    # and the record would be lost.
    cluster.cut_off(former.node)
    patience_us, late.client.patience_us = late.client.patience_us, 1
    with suppress(ClientError):
        await late.send(findings)
    late.client.patience_us = patience_us
    for _ in range(random.randint(1, 2)):
        await other.send(findings)
    cluster.heal()
    await cluster.sleep(RETURN_US)
    await settle(cluster, TOPIC, 1)

    findings.checked["retries after a truncation"] += await _make_leader(cluster, former)
    for _ in range(2):
        await late.send(findings)
    found = {record.offset: record.value for record in await read_whole(other.client, TOPIC)}
    if found != told:
        name = "duplicate" if found.items() >= told.items() else "lost-write"
        findings.add(name, f"{TOPIC} has {found}, and has acknowledged {told}")


async def _make_leader(cluster: SimCluster, wanted: SimBroker) -> bool:
    """Make `wanted` the leader of the test's partition, by briefly draining the other replicas'
    brokers of their leaderships. Return whether that has worked."""
    nodes = cluster.replicas(TOPIC, 0).keys() - {wanted.node}
    others = [cluster.brokers[node].broker.draining for node in sorted(nodes)]
    due_us = cluster.reactor.now_us() + FAILOVER_US
    for draining in others:
        draining.want(True)
    while cluster.leader(TOPIC, 0) is not wanted and cluster.reactor.now_us() < due_us:
        await cluster.sleep(LOOK_US)
    for draining in others:
        draining.want(False)
    return cluster.leader(TOPIC, 0) is wanted
