"""Groups of all kinds and an open transaction, for the commands of `administration`."""

from contextlib import closing

from confluent_kafka import Consumer, Producer

from partitions.clients.kafka import Address, Client, CoordinatorDestination, sockets, topics
from partitions.clients.kafka.groups.share_consumer import JOINS, heartbeat
from partitions.protocol import wire
from tests.kits.broker.streams_groups import heartbeat_request

PATIENCE_S = 30.0


def prepare(bootstrap: str) -> Consumer:
    """The topic `t` gets three records, and one in an open transaction of `till`. The groups
    `classic`, `consumer`, `share` and `streams` get a member each; returns the first one."""
    host, port = bootstrap.rsplit(":", 1)
    with closing(Client(sockets.Sockets("interop"), [Address(host, int(port))])) as client:
        sockets.run(topics.create(client, "t", 1, 1))
        settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        producer = Producer(settings | {"transactional.id": "till"})
        producer.init_transactions(PATIENCE_S)
        for count in (3, 1):
            producer.begin_transaction()
            for _ in range(count):
                producer.produce("t", b"v")
            assert producer.flush(PATIENCE_S) == 0
            if count > 1:
                producer.commit_transaction(PATIENCE_S)
        member = Consumer(settings | {"group.id": "classic", "auto.offset.reset": "earliest"})
        member.subscribe(["t"])
        member.commit(member.poll(PATIENCE_S), asynchronous=False)
        sockets.run(_join(client))
    return member


async def _join(client: Client) -> None:
    request = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
        group_id="consumer",
        member_id="one",
        rebalance_timeout=60_000,
        subscribed_topic_names=["t"],
        topic_partitions=[],
    )
    await client.request(CoordinatorDestination("consumer"), request, idempotent=True)
    await client.request(
        CoordinatorDestination("streams"), heartbeat_request("streams", "one", 0), idempotent=True
    )
    await heartbeat(client, "share", "one", JOINS, ["t"])
