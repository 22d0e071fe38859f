"""Situations that random faults seldom reach, built step by step.

Each script works with any seed, on a topic of its own, while the workload's clients go on. With
five brokers, 4 and 5 can fail without harm to the metadata quorum.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from jepsen.simulated.context import SimulatedContext
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.remote.segments import parse_key
from partitions.clients.kafka import ClientError
from partitions.protocol.records import HEADER_BYTES, Record, build_batch
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, Violation, settle
from partitions.testing.transactions import TransactionalProducer

TOPIC: Final = "scripted"
VALUE: Final = b"the record of the script"
LOOK_US: Final = 10_000
INSTANT_US: Final = 100
"""Polling at this interval catches a state before the next round trip between brokers can change
it."""


class _Partition:
    """A topic with one partition, on which a scripted test stages a rare situation. It has helpers
    to reassign the partition, write a record, and check that the record survives."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self.client = cluster.client()

    @classmethod
    async def on(cls, cluster: SimCluster, *nodes: int) -> _Partition:
        """Create a topic for a scripted test, with its one partition replicated on these
        brokers."""
        made = cls(cluster)
        await cluster.all_alive()
        await made.client.create_topic(TOPIC, 1, len(nodes))
        await made.move(*nodes)
        await settle(cluster, TOPIC, 1)
        return made

    @property
    def replicas(self) -> dict[int, PartitionReplica]:
        """Return the partition's replicas by node, even on a restarted broker whose metadata lacks
        the topic yet."""
        return {
            broker.node: replica
            for broker in self._cluster.running()
            for replica in broker.broker.manager.replicas.values()
            if replica.topic == TOPIC
        }

    def leader_first(self) -> list[int]:
        return sorted(self.replicas, key=lambda node: not self.replicas[node].is_leader)

    async def move(self, *nodes: int) -> None:
        """Reassign the partition to these brokers, and wait until the first of them knows that the
        move is complete."""

        def is_over() -> bool:
            topic = self._cluster.brokers[nodes[0]].broker.metadata.image.topic(TOPIC)
            if topic is None or topic.partitions[0].former:
                return False
            return tuple(each.node for each in topic.partitions[0].replicas) == nodes

        await self.client.reassign(TOPIC, 0, list(nodes))
        await _until(self._cluster, is_over, f"the move to {nodes}")

    async def add_learner(self, *nodes: int) -> None:
        """Start to reassign the partition to these brokers, and return as soon as its leader has
        added a new replica as a Raft learner."""

        def is_added() -> bool:
            return any(
                each.is_leader and each.group_handle.node.configuration.learners
                for each in self.replicas.values()
            )

        await self.write()
        self._cluster.spawn(self._cluster.client().reassign(TOPIC, 0, list(nodes)))
        await _until(self._cluster, is_added, "a learner", INSTANT_US)

    async def write(self) -> None:
        batch = build_batch([Record(value=VALUE)], base_timestamp=self._cluster.reactor.wall_ms())
        await self.client.produce(TOPIC, 0, bytes(batch))

    async def check_record(self) -> None:
        """Raise Violation unless the partition still serves the record that `write` has written."""
        try:
            fetched = await self.client.fetch(TOPIC, 0, 0)
        except ClientError as error:
            raise Violation("unreadable-partition", f"{TOPIC}-0: {error}") from error
        if VALUE not in fetched.records:
            raise Violation("lost-write", f"broker {fetched.node} lacks the record of {TOPIC}-0")


async def _until(
    cluster: SimCluster, holds: Callable[[], object], what: str, look_us: int = LOOK_US
) -> None:
    give_up_us = cluster.reactor.now_us() + SETTLE_US
    while not holds():
        if cluster.reactor.now_us() > give_up_us:
            raise Violation("unsettled", f"the script timed out waiting for {what}")
        await cluster.sleep(look_us)


async def brief_leader(context: SimulatedContext) -> None:
    """Test that a replica which lacks a committed record cannot win an election, even right after a
    leader that lasted only a moment.

    Of three replicas, two commit a record while the third is down. Both restart and elect a leader,
    which is killed as soon as its follower has heard from it. Then the third replica starts, and
    campaigns before the follower does.
    """
    cluster, brokers = context.cluster, context.cluster.brokers
    partition = await _Partition.on(cluster, 1, 2, 3)
    *having, lacking = partition.leader_first()
    brokers[lacking].kill()
    await partition.write()
    for node in having:
        brokers[node].kill()
        brokers[node].start()

    def followed() -> list[int]:
        known = {node: each.group_handle.node.leader for node, each in partition.replicas.items()}
        return [leader.node for node, leader in known.items() if leader and leader.node != node]

    await _until(cluster, followed, "an election", INSTANT_US)
    brokers[followed()[0]].kill()
    await context.pause(0.05)
    brokers[lacking].start()
    for _ in range(200):  # A broker that starts while another is down waits before its first vote.
        await context.pause(0.01)
        if not followed() and (process := brokers[lacking].process):
            partition.replicas[lacking].group_handle.campaign(process.now_us())
    await partition.check_record()
    cluster.start()


async def lone_voter(context: SimulatedContext) -> None:
    """Test that a leader commits nothing when it reaches a learner, but not the only other
    voter."""
    cluster = context.cluster
    partition = await _Partition.on(cluster, 4, 5)
    await partition.add_learner(4, 5, 1)
    leader, other = (node for node in partition.leader_first() if node > 3)
    cluster.cut_link(leader, other)
    node = partition.replicas[leader].group_handle.node
    await context.pause(1)
    if node.commit > partition.replicas[other].log.last().index:
        raise Violation(
            "unreplicated-write",
            f"broker {other}, one of the partition's two voters, lacks a committed entry",
        )
    cluster.heal()
    await settle(cluster, TOPIC, 1)


async def hung_leader(context: SimulatedContext) -> None:
    """Test that the leader of two voters commits nothing while its own disk hangs."""
    cluster = context.cluster
    partition = await _Partition.on(cluster, 4, 5)
    await partition.write()
    leader = partition.leader_first()[0]
    broker, node = cluster.brokers[leader], partition.replicas[leader].group_handle.node
    before = node.commit
    broker.hang_disk()
    cluster.spawn(partition.write())
    await context.pause(0.2)
    if node.commit > before:
        raise Violation(
            "unreplicated-write",
            f"the partition's leader, broker {leader}, has committed an entry before syncing it "
            "to its own disk",
        )
    assert broker.process is not None
    broker.process.release_disk()


async def empty_voter(context: SimulatedContext) -> None:
    """Test that a stale replica cannot become leader with the vote of a newly created, empty
    replica.

    Broker 4 is cut off, and misses both a reassignment that removes brokers 4 and 5 and a later
    record. Broker 5 then gets a new, empty replica of the partition. Broker 4 is reconnected to
    broker 5 alone, which is still a voter in its outdated configuration, and must not win an
    election.
    """
    cluster = context.cluster
    partition = await _Partition.on(cluster, 1, 4, 5)
    cluster.cut_off(4)
    await partition.move(1)
    await partition.write()
    await _until(cluster, lambda: 5 not in partition.replicas, "the deletion of a replica")
    await _until(cluster, lambda: not partition.replicas[4].is_leader, "a leader to step down")
    cluster.brokers[1].kill()
    await partition.client.reassign(TOPIC, 0, [1, 5])
    await _until(cluster, lambda: 5 in partition.replicas, "a new replica")
    cluster.world.network.mend(4, 5)
    cluster.world.network.mend(5, 4)
    for _ in range(50):
        await context.pause(0.1)
        if 4 in partition.replicas and partition.replicas[4].is_leader:
            raise Violation("stale-leader", "broker 4 was elected without an acknowledged record")
    cluster.heal()
    cluster.start()
    await partition.check_record()


async def moved_back(context: SimulatedContext) -> None:
    """Test that a broker does not delete a current replica when it replays old metadata after a
    crash.

    The partition is moved away from the broker and back, and gets a record. After a crash, the
    broker replays the metadata record that moved the partition away, and must still keep the new
    replica and its record.
    """
    cluster, broker = context.cluster, context.cluster.brokers[1]
    partition = await _Partition.on(cluster, 1)
    await partition.move(2)
    await settle(cluster, TOPIC, 1)
    await broker.stop()
    broker.start()
    await partition.move(1)
    await partition.write()
    broker.kill()
    broker.start()
    await context.pause(2)
    await partition.check_record()


async def preferred_learner(context: SimulatedContext) -> None:
    """Run the preferred leader election every millisecond while the preferred replica is being
    added, to test that it copes with a learner."""
    cluster = context.cluster
    partition = await _Partition.on(cluster, 1)
    await partition.add_learner(2, 1)
    for _ in range(200):
        cluster.brokers[1].broker.manager.preferred.check()
        await context.pause(0.001)
    await settle(cluster, TOPIC, 1)


async def rotten_leader(context: SimulatedContext) -> None:
    """Test that another replica serves a record that was corrupted on the leader's disk."""
    cluster = context.cluster
    partition = await _Partition.on(cluster, 1, 2, 3)
    await partition.write()
    await context.pause(1)
    leader = partition.leader_first()[0]
    disk = cluster.brokers[leader].disk
    (name,) = (name for name in disk.listdir("partitions") if name.endswith(f"-{TOPIC}-0"))
    disk.flip_bit(f"partitions/{name}/{0:020}.log", HEADER_BYTES + 10, 0)
    cluster.damaged.add((leader, TOPIC, 0))
    with suppress(ClientError):  # this read finds the damage
        await partition.client.fetch(TOPIC, 0, 0)
    await context.pause(1)
    await partition.check_record()


async def no_space(context: SimulatedContext) -> None:
    """Test that a broker recovers after its disk was suddenly full while it had to create a new
    replica."""
    cluster, disk = context.cluster, context.cluster.brokers[3].disk
    await cluster.all_alive()
    disk.capacity_bytes = disk.root.used_bytes()
    await cluster.client().create_topic(TOPIC, 1, 3)
    await context.pause(2)
    disk.capacity_bytes = None
    cluster.start()
    await settle(cluster, TOPIC, 1)


async def zombie_producer(context: SimulatedContext) -> None:
    """Test that a transactional producer is fenced once its successor has started, and that the
    successor can commit."""
    cluster = context.cluster
    partition = await _Partition.on(cluster, 1, 2, 3)
    old, new = (cluster.transactional_producer(TOPIC, version=1) for _ in range(2))
    await old.start()
    await new.start()
    with suppress(ClientError):
        await _commit(cluster, old)
        raise Violation(
            "unfenced-producer",
            "a producer has committed a transaction after a newer producer with the same "
            "transactional id had started",
        )
    await _commit(cluster, new)
    await context.pause(2)
    partition.client.read_committed = True
    await partition.check_record()


async def _commit(cluster: SimCluster, producer: TransactionalProducer) -> None:
    batch = build_batch(
        [Record(value=VALUE)],
        base_timestamp=cluster.reactor.wall_ms(),
        producer_id=producer.identity.producer_id,
        producer_epoch=producer.identity.epoch,
        base_sequence=0,
        transactional=True,
    )
    await producer.add([(TOPIC, 0)])
    await producer.produce(TOPIC, 0, bytes(batch))
    await producer.end(commits=True)


async def orphaned_upload(context: SimulatedContext) -> None:
    """Kill all brokers between a segment's upload and the log entry that records it, three times,
    to leave orphaned objects."""
    cluster, objects = context.cluster, context.cluster.world.bucket.objects
    known: set[str] = set()
    for _ in range(3):
        known.update(objects)
        await _until(
            cluster,
            lambda: any(map(parse_key, objects.keys() - known)),
            "an upload",
            10 * INSTANT_US,
        )
        for broker in cluster.running():
            broker.kill()
        cluster.start()
        await context.pause(1)
