"""Five brokers are cut into three and two: real clients that know one of the three use a partition
and a group whose majorities are among the two."""

from collections.abc import Iterator
from contextlib import closing
from itertools import count, product
from pathlib import Path

import confluent_kafka
import kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from cli.shared_options import Address
from jepsen.links.proxies import open_proxies
from jepsen.systems.quorate import Quorate
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from tests.kits.live.raw import Connection
from tests.kits.live.waiting import wait_for

pytestmark = [pytest.mark.live, pytest.mark.soak]

TOPIC, OFFSETS = "beyond", "__consumer_offsets"
THREE, TWO = (1, 2, 3), (4, 5)
WAIT_S = 60
NUMBERS = count()


def ask(system: Quorate, node: int, key: ApiKey, version: int, body: object):
    with closing(Connection(Address(system.links.address(node), system.clients[node]))) as broker:
        return broker.ask(key, version, body)


def partition(system: Quorate, node: int, topic: str = TOPIC):
    m = wire.metadata
    body = m.MetadataRequest(topics=[m.MetadataRequestTopic(name=topic)])
    return ask(system, node, ApiKey.METADATA, 9, body).topics[0].partitions[0]


def assign(system: Quorate, topic: str, nodes: list[int]) -> None:
    m = wire.alter_partition_reassignments
    part = m.ReassignablePartition(partition_index=0, replicas=nodes)
    wanted = [m.ReassignableTopic(name=topic, partitions=[part])]
    body = m.AlterPartitionReassignmentsRequest(topics=wanted, timeout=30_000)
    answer = ask(system, 1, ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, body)
    assert answer.responses[0].partitions[0].error_code == 0


def is_assigned(system: Quorate) -> bool:
    found = [list(partition(system, 5, topic).replica_nodes) for topic in (TOPIC, OFFSETS)]
    return found == [[5, 4, 1], [4, 5, 1]]


def elect(system: Quorate, node: int) -> bool:
    """Make the preferred replica `node` the leader."""
    m = wire.elect_leaders
    named = [m.TopicPartitions(topic=TOPIC, partitions=[0])]
    body = m.ElectLeadersRequest(topic_partitions=named, timeout=5000)
    ask(system, node, ApiKey.ELECT_LEADERS, 1, body)
    return partition(system, node).leader_id == node


class Five(Quorate):
    def settings(self, node: int) -> dict[str, str | int]:
        more = {"offsets.topic.num.partitions": 1, "auto.leader.rebalance.enable": False}
        return super().settings(node) | more


@pytest.fixture
def system(tmp_path: Path) -> Iterator[Quorate]:
    """Broker 4 leads the partition, and 5 is preferred."""
    with open_proxies(5) as links:
        five = Five(tmp_path, links, (*THREE, *TWO))
        try:
            five.start()
            admin = AdminClient({"bootstrap.servers": five.bootstrap()})
            topic = NewTopic(TOPIC, 1, replica_assignment=[[4, 5, 1]])
            admin.create_topics([topic])[TOPIC].result(WAIT_S)
            find = wire.find_coordinator.FindCoordinatorRequest(key="any")
            ask(five, 1, ApiKey.FIND_COORDINATOR, 2, find)  # creates the topic
            assign(five, OFFSETS, [4, 5, 1])
            wait_for(lambda: elect(five, 4), WAIT_S, "leader 4")
            assign(five, TOPIC, [5, 4, 1])
            wait_for(lambda: is_assigned(five), WAIT_S, "the assignments")
            yield five
        finally:
            five.stop()


def librdkafka(bootstrap: str) -> Iterator[None]:
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
    group = {"group.id": f"group-{next(NUMBERS)}", "auto.offset.reset": "earliest"}
    with closing(confluent_kafka.Consumer({"bootstrap.servers": bootstrap} | group)) as consumer:
        consumer.subscribe([TOPIC])

        def has(value: bytes) -> bool:
            return any(each.value() == value for each in consumer.consume(100, 0.2))

        while True:
            value = f"librdkafka {next(NUMBERS)}".encode()
            producer.produce(TOPIC, value)
            assert producer.flush(WAIT_S) == 0
            wait_for(lambda value=value: has(value), WAIT_S, str(value))
            consumer.commit(asynchronous=False)
            yield


def kafka_python(bootstrap: str) -> Iterator[None]:
    common = {"bootstrap_servers": bootstrap}
    group = {"group_id": f"group-{next(NUMBERS)}", "auto_offset_reset": "earliest"}
    with (
        closing(kafka.KafkaProducer(acks="all", enable_idempotence=False, **common)) as producer,
        closing(kafka.KafkaConsumer(TOPIC, **common, **group)) as consumer,
    ):

        def has(value: bytes) -> bool:
            return any(r.value == value for rs in consumer.poll(200).values() for r in rs)

        while True:
            value = f"kafka-python {next(NUMBERS)}".encode()
            producer.send(TOPIC, value).get(WAIT_S)
            wait_for(lambda value=value: has(value), WAIT_S, str(value))
            consumer.commit()
            yield


def test_old_and_new_clients_write_read_and_commit_during_the_cut(system: Quorate) -> None:
    """Each step of a client writes a record, reads it in a group, and commits."""
    clients = [kind(system.for_clients(2)) for kind in (librdkafka, kafka_python)]

    def step() -> None:
        for client in clients:
            next(client)

    try:
        step()
        system.links.disturb("cut", [*product(THREE, TWO), *product(TWO, THREE)])
        wait_for(lambda: len(partition(system, 2).isr_nodes) == 1, WAIT_S, "the two to be fenced")
        clients += [kind(system.for_clients(3)) for kind in (librdkafka, kafka_python)]
        step()
        assert partition(system, 4).leader_id == 4
        wait_for(lambda: elect(system, 5), WAIT_S, "leader 5")
        step()
    finally:
        for client in clients:
            client.close()
