"""A queue with dead letters."""

import json

from partitions.broker.security import Operation
from partitions.clients.kafka import CONTROLLER, TopicPartition, configs, records, topics
from partitions.clients.kafka.groups.share_consumer import REJECT, ShareConsumer
from partitions.clients.tools.admin.queues.lookup import DEAD_LETTER_SETTING, ShareQueue
from partitions.protocol import wire
from partitions.protocol.records import Codec, build_batch
from partitions.testing import SimCluster
from partitions.testing.command import SimCommand
from partitions.testing.reading import visible
from tests.kits.cli.runner import send_commands_to

DEAD = "dlq.orders"
COPIES = "errors.deadletterqueue.copy.record.enable"
QUEUE = ShareQueue("orders", "orders", "workers", DEAD)
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "offsets.retention.minutes": "1",
    "offsets.retention.check.interval.ms": "10000",
}


class Shop:
    """The group `workers` has its dead letters in `dlq.orders`."""

    def __init__(self, quorate, monkeypatch):
        self.cluster = SimCluster(seed=1, settings=SETTINGS)
        self.cluster.start()
        self.run, self.quorate = self.cluster.run, quorate
        self.run(self.cluster.all_alive())
        send_commands_to(self.cluster, monkeypatch)
        self.client = SimCommand(self.cluster).client(self.cluster)
        for name in ("orders", "refunds", "payroll", DEAD):
            self.run(topics.create(self.client, name, 1, 1))
        self.set(DEAD, {"errors.deadletterqueue.group.enable": "true"})
        self.add_group("workers")

    def add_group(self, name):
        own = {
            DEAD_LETTER_SETTING: DEAD,
            "share.auto.offset.reset": "earliest",
            "share.redelivery.backoff.ms": "0",
            COPIES: "true",
        }
        self.set(name, own, configs.ConfigOwnerType.GROUP)

    def set(self, name, values, kind=configs.ConfigOwnerType.TOPIC):
        self.run(configs.alter(self.client, kind, {name: values}))
        self.run(self.client.network.sleep(0.2))

    def deny(self, kind, prefix, operation=Operation.ALL, pattern=4):
        rules = [
            wire.create_acls.AclCreation(
                resource_type=kind, resource_name=prefix, resource_pattern_type=pattern,
                principal="User:ANONYMOUS", host="*", operation=which, permission_type=permission,
            )
            for which, permission in ((Operation.ALL, 3), (operation, 2))
        ]  # fmt: skip
        self.run(
            self.client.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=rules))
        )
        self.run(self.client.network.sleep(0.2))

    def write(self, topic, *some):
        batch = build_batch(
            some, base_timestamp=self.client.network.wall_ms() - 60_000, codec=Codec.ZSTD
        )
        self.run(records.produce(self.client, TopicPartition(topic, 0), bytes(batch)))

    def read(self, topic):
        found = self.run(visible(self.cluster.client(), topic, 0))
        return [each._replace(offset=-1, timestamp=-1) for each in found]

    def reject(self, topic, *some, group="workers"):
        async def work(left):
            worker = ShareConsumer(self.client, group, "worker", topic, lambda error: None)
            while left:
                for message in await worker.fetch(left, 0.2):
                    assert await worker.acknowledge(message, REJECT) is None
                    left -= 1
            await worker.close()
            await self.cluster.sleep(500_000)

        self.write(topic, *some)
        self.run(work(len(some)))

    def replay(self):
        result = self.quorate("queue", "dead-letters", "orders", "--replay", "-o", "json")
        assert result.out, result
        said = json.loads(result.out)
        assert result.code == bool(said["stayed"])
        return said["destinations"], [each["reason"] for each in said["stayed"]]

    def listed(self, *fields):
        rows = json.loads(self.quorate("queue", "list", "-o", "json").out)
        return [tuple(row[name] for name in fields) for row in rows]
