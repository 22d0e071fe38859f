"""A broker whose tiered partitions, delay topics and queues grow with one number."""

from partitions.broker.coordinators.groups.share.bounds import reached
from partitions.clients.kafka import (
    CONTROLLER,
    CoordinatorDestination,
    LeaderDestination,
    configs,
    topics,
)
from partitions.clients.kafka.groups.share_consumer import REJECT
from partitions.clients.tools.admin import broker_views, delays
from partitions.clients.tools.admin.queues import settings, stats
from partitions.clients.tools.admin.tiering import states, stored
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey
from tests.partitions.broker.api.ordinary import error_codes
from tests.partitions.sim.growth.cluster import SECOND_US, SETTINGS, MeteredCluster
from tests.partitions.sim.growth.jobs import read_metrics, run_task, until_quiet
from tests.partitions.sim.growth.requests import changed, join, over, repeated, usual

PARTITIONS = 4
DELAY_MS = 3_600_000
OWN_SETTINGS = {
    "remote.log.storage.url": "s3://bucket",
    "remote.log.manager.task.interval.ms": "10000",
    "remote.log.storage.request.timeout.ms": "1000",
    "remote.log.storage.scrub.bytes.per.second": "0",
    "log.retention.ms": "-1",
    "offsets.topic.replication.factor": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "group.share.record.lock.duration.ms": "60000",
}
TIERED = {"remote.storage.enable": "true", "segment.bytes": "1024", "local.retention.bytes": "1"}


class FeatureCluster(MeteredCluster):
    """One broker. Each tiered topic has a delay topic, and one share group reads them all. Each of
    the other queues has a group and a worker of its own."""

    def __init__(self, size: int) -> None:
        super().__init__(1, SETTINGS | OWN_SETTINGS)
        self.tiered = [f"tiered-{n}" for n in range(size)]
        self.delayed = [f"delay.{name}" for name in self.tiered]
        self.queues = [f"jobs-{n}" for n in range(size)]
        self.dead_letters = [f"dlq.{name}" for name in [*self.queues, "wide"]]
        self.admin = self.client()
        # Like a command, it bounds its requests in flight. A real broker also yields after
        # `SLICE_US`, but the simulated clock stands still within a step.
        self.admin.network.sends_at_once = False
        self.admin.timeout_s = 30
        self.workers = {name: self.client() for name in self.queues}

    def led(self, names) -> dict[str, range]:
        return dict.fromkeys(names, range(PARTITIONS))

    def tier_leaders(self):
        return self.measured.broker.upkeep.tiering.leaders.values()

    async def until(self, is_done):
        while not is_done():
            await self.sleep(SECOND_US)
        await until_quiet(self)


async def create(cluster):
    async def create_all(names, partitions, own):
        errors = await topics.create_all(cluster.admin, names, partitions, 1, own, idempotent=True)
        assert not any(errors.values())

    await create_all(cluster.tiered, PARTITIONS, TIERED)
    await create_all(cluster.queues, PARTITIONS, {})
    await create_all(cluster.dead_letters, 1, settings.OF_DEAD_LETTERS)
    for name, target in zip(cluster.delayed, cluster.tiered, strict=True):
        await create_all([name], PARTITIONS, {"delay.target.topic": target})
    for name in [*cluster.queues, "wide"]:
        own = settings.of_workers(name) | {"share.redelivery.backoff.ms": "10000"}
        del own["share.record.lock.duration.ms"]
        await configs.alter(cluster.admin, configs.ConfigOwnerType.GROUP, {name: own})
    reads = {name: [name] for name in cluster.queues} | {"wide": cluster.tiered}
    for group, names in reads.items():
        request = usual(ApiKey.ALTER_SHARE_GROUP_OFFSETS, group_id=group)
        request.topics[0].partitions[0].start_offset = 0
        for each in over(cluster, request, cluster.led(names)), join("share", group, "m", names):
            await cluster.admin.request(CoordinatorDestination(group), each)


async def produce(cluster, names, **fields):
    """Write a record to each partition, with one request for each topic."""
    batch = build_batch([Record(**fields)], base_timestamp=cluster.reactor.wall_ms())
    request = usual(ApiKey.PRODUCE)
    request.topic_data[0].partition_data[0].records = bytes(batch)
    for name in names:
        wide = over(cluster, request, cluster.led([name]), "topic_data")
        await cluster.admin.request(LeaderDestination(name, 0), wide)


async def upload(cluster):
    for _ in range(2):
        await produce(cluster, cluster.tiered, value=bytes(1000))
    replicas = [cluster.replicas(x, n)[1] for x in cluster.tiered for n in range(PARTITIONS)]
    await cluster.until(lambda: all(each.local_start_offset for each in replicas))


async def sweep_and_audit(cluster):
    for leader in cluster.tier_leaders():
        leader._sweep_us = leader._scrub._audit_us = 0
    await run_task(cluster, cluster.measured.broker.upkeep.tiering.look)
    await cluster.until(lambda: all(x._scrub._audit_us for x in cluster.tier_leaders()))


async def deliver(cluster):
    """All partitions of the delay topics have a record that is due at the same time."""
    due_ms = cluster.measured.process.wall_ms() + 5000
    await produce(cluster, cluster.delayed, headers=(("deliver-at", b"%d" % due_ms),))
    totals = cluster.measured.broker.delay_partitions.totals
    await cluster.until(lambda: totals.delivered == PARTITIONS * len(cluster.delayed))


async def work(cluster, key, epoch, **acknowledgement):
    """Each queue's worker fetches or acknowledges the first record of all its partitions."""
    request = usual(key, member_id="m", share_session_epoch=epoch)
    partition = request.topics[0].partitions[0]
    batch = changed(partition.acknowledgement_batches[0], **acknowledgement)
    partition.acknowledgement_batches = [batch] if acknowledgement else []
    for name, worker in cluster.workers.items():
        own = over(cluster, request, cluster.led([name]), group_id=name)
        assert not any(error_codes([await worker.send(cluster.bootstrap[0], own)]))
    await until_quiet(cluster)


async def reject(cluster):
    await work(cluster, ApiKey.SHARE_ACKNOWLEDGE, 1, last_offset=0, acknowledge_types=[REJECT])
    logs = [cluster.replicas(f"dlq.{name}", 0)[1].log for name in cluster.queues]
    await cluster.until(lambda: all(each.end == PARTITIONS for each in logs))


async def list_queues(cluster, names):
    rows = await stats.listed(cluster.admin, names)
    assert len(rows) == 2 * len(cluster.queues)
    assert sum(row["dead"] for row in rows) == PARTITIONS * len(cluster.queues)
    assert sum(row["delayed"] for row in rows) == PARTITIONS * len(cluster.delayed)


async def list_delay_topics(cluster):
    found = await delays.all_delay_topics(cluster.admin)
    rows = [row for each in found for row in await delays.states(cluster.admin, each)]
    assert delays.totals(rows)["waiting"] == PARTITIONS * len(cluster.delayed)


async def describe_topics(cluster):
    rows = await states.rows_with_tiers(cluster.admin, None)
    assert sum(bool(row.get("tiers")) for row in rows) == PARTITIONS * len(cluster.tiered)


async def list_stored_topics(cluster):
    assert len(await stored.listed(cluster.admin)) == len(cluster.tiered)


async def alter(cluster):
    """Each topic's settings change by a request of its own."""
    for name in cluster.tiered:
        own = {name: {"retention.bytes": "1000000"}}
        await configs.alter(cluster.admin, configs.ConfigOwnerType.TOPIC, own)
    await until_quiet(cluster)


async def delete(cluster):
    names = [*cluster.delayed, *cluster.tiered, *cluster.queues]
    request = repeated(usual(ApiKey.DELETE_TOPICS, timeout=20_000), "topics", "name", names)
    await cluster.admin.request(CONTROLLER, request)
    objects = cluster.world.bucket.objects
    await cluster.until(lambda: not any(key.endswith(".log") for key in objects))


def jobs(cluster):
    """Yield the name and the coroutine of each job, which has to run before the next is made."""
    cluster.run(create(cluster), limit_us=1000 * SECOND_US)
    broker = cluster.measured.broker
    yield "uploads", upload(cluster)
    yield "sweeps and audits", sweep_and_audit(cluster)
    yield "deliveries", deliver(cluster)
    delay = (("deliver-after", b"%dms" % DELAY_MS),)
    yield "delayed records", produce(cluster, cluster.delayed, headers=delay)
    cluster.run(produce(cluster, cluster.queues, value=b"job"))
    yield "workers fetch", work(cluster, ApiKey.SHARE_FETCH, 0)
    yield "dead letters", reject(cluster)
    yield "queue list", list_queues(cluster, [])
    yield "queue list NAME...", list_queues(cluster, [*cluster.queues, *cluster.tiered])
    yield "delay list", list_delay_topics(cluster)
    yield "topic describe", describe_topics(cluster)
    yield "topic restore --list", list_stored_topics(cluster)
    yield "cluster status", broker_views.ask_brokers(cluster.admin)
    yield "health of delay topics", run_task(cluster, broker.delay_partitions.health)
    yield "health of queues", run_task(cluster, lambda: [*reached(broker.services.share_leader)])
    yield "health of tiering", run_task(cluster, broker.upkeep.tiering.problem)
    yield "metrics", read_metrics(cluster)
    yield "tiering", run_task(cluster, broker.upkeep.tiering.look)
    yield "new settings", alter(cluster)
    yield "deletion", delete(cluster)
