"""Real clients meet the fixture's faults: a careless application fails, a careful one not."""

import asyncio
import json
from contextlib import closing
from itertools import count
from unittest import mock
from urllib.request import Request, urlopen

import aiokafka
import confluent_kafka as confluent
import kafka as kafka_python
import pytest

from partitions.testbroker import bad_day
from tests.kits.live.waiting import wait_for

pytestmark = [pytest.mark.live, pytest.mark.guard]

PATIENCE_S = 60
DENIED = "TOPIC_AUTHORIZATION_FAILED"
numbers = count()


@pytest.fixture(scope="module")
def cluster():
    with bad_day() as brokers:
        yield brokers


@pytest.fixture
def topic(cluster):
    """A new topic with one record."""
    name = f"orders-{next(numbers)}"
    assert Sender(cluster, {"enable.idempotence": True}).send(name) == [None]
    cluster._wait_for_metadata()
    yield name
    cluster.heal()


class Sender:
    def __init__(self, cluster, settings=None):
        self.producer = confluent.Producer(
            cluster.client_settings() | {"log_level": 0} | (settings or {})
        )
        self.errors = []

    def send(self, topic, wait_s=PATIENCE_S):
        self.producer.produce(
            topic, b"1", on_delivery=lambda error, _: self.errors.append(error and error.name())
        )
        self.producer.flush(wait_s)
        return self.errors


def consumer_of(cluster, group):
    settings = {"group.id": group, "enable.auto.commit": False, "log_level": 0}
    return closing(confluent.Consumer(cluster.client_settings() | settings))


def records_in(cluster, topic):
    with consumer_of(cluster, topic) as consumer:
        return consumer.get_watermark_offsets(confluent.TopicPartition(topic, 0), PATIENCE_S)[1]


def with_confluent(cluster, topic, api, inject):
    if api == "Produce":
        inject()
        raise confluent.KafkaException(Sender(cluster).send(topic))
    with consumer_of(cluster, topic) as consumer:
        consumer.assign([confluent.TopicPartition(topic, 0, 0)])
        record = consumer.poll(PATIENCE_S)
        inject()
        if api == "Fetch":
            raise confluent.KafkaException(consumer.poll(PATIENCE_S).error())
        consumer.commit(record, asynchronous=False)


def with_kafka_python(cluster, topic, api, inject):
    settings = cluster.client_settings("kafka-python")
    if api == "Produce":
        with closing(kafka_python.KafkaProducer(**settings)) as producer:
            inject()
            producer.send(topic, b"1").get(PATIENCE_S)
        return
    settings |= {"group_id": topic, "enable_auto_commit": False, "auto_offset_reset": "earliest"}
    with closing(kafka_python.KafkaConsumer(**settings, fetch_max_wait_ms=20)) as consumer:
        consumer.assign([kafka_python.TopicPartition(topic, 0)])
        assert consumer.poll(PATIENCE_S * 1000)
        consumer.poll(200)  # From now on, its fetch session's requests name no partition.
        inject()
        if api == "Fetch":
            consumer.poll(PATIENCE_S * 1000)
        else:
            consumer.commit()


def with_aiokafka(cluster, topic, api, inject):
    settings = cluster.client_settings("aiokafka")

    async def produce():
        async with aiokafka.AIOKafkaProducer(**settings) as producer:
            inject()
            await producer.send_and_wait(topic, b"1")

    async def consume():
        async with aiokafka.AIOKafkaConsumer(
            **settings, group_id=topic, enable_auto_commit=False, auto_offset_reset="earliest"
        ) as consumer:
            consumer.assign([aiokafka.TopicPartition(topic, 0)])
            await consumer.getone()
            inject()
            await (consumer.getone() if api == "Fetch" else consumer.commit())

    asyncio.run(asyncio.wait_for(produce() if api == "Produce" else consume(), PATIENCE_S))


@pytest.mark.parametrize("by_topic", [False, True])
@pytest.mark.parametrize("api", ["Produce", "Fetch", "OffsetCommit"])
@pytest.mark.parametrize("use", [with_confluent, with_kafka_python, with_aiokafka])
def test_each_client_notices_an_injected_error(cluster, topic, use, api, by_topic):
    errors = confluent.KafkaException, kafka_python.errors.KafkaError, aiokafka.errors.KafkaError
    with pytest.raises(errors, match=f"{DENIED}|TopicAuthorizationFailed"):
        use(
            cluster,
            topic,
            api,
            lambda: cluster.fail_next(api, DENIED, topic=topic if by_topic else None),
        )


@pytest.mark.parametrize(("retries", "outcome"), [(0, "NOT_ENOUGH_REPLICAS"), (9, None)])
def test_only_a_producer_with_retries_survives_an_error_of_its_topic(
    cluster, topic, retries, outcome
):
    cluster.fail_next("Produce", "NOT_ENOUGH_REPLICAS", topic=topic)
    assert Sender(cluster).send("audit") == [None]
    assert cluster.traffic()[1] == ["PRODUCE"]
    assert Sender(cluster, {"retries": retries}).send(topic) == [outcome]


@pytest.mark.parametrize(("is_idempotent", "copies"), [(False, 2), (True, 1)])
def test_only_an_idempotent_producer_survives_a_lost_response(
    cluster, topic, is_idempotent, copies
):
    cluster.lose_next("Produce", topic=topic)
    sender = Sender(cluster, {"enable.idempotence": is_idempotent})
    sender.send("audit")
    assert sender.send(topic) == [None, None]
    assert records_in(cluster, topic) == 1 + copies


def register(cluster, subject):
    url = f"{cluster.schema_registry}/subjects/{subject}/versions"
    body = json.dumps({"schema": '"string"'}).encode()
    with urlopen(Request(url, body, {"Content-Type": "application/json"})) as response:
        return json.load(response)["id"]


def test_the_registry_meets_no_fault(cluster, topic):
    cluster.lose_next("Produce")
    register(cluster, topic)
    assert cluster.traffic()[1] == ["PRODUCE"]


def test_only_a_producer_that_knows_several_brokers_survives_a_restart(cluster, topic):
    careful = Sender(cluster, {"enable.idempotence": True})
    known = careful.producer.list_topics(topic, PATIENCE_S)
    leader = known.brokers[known.topics[topic].partitions[0].leader]
    only_leader = {"bootstrap.servers": f"{leader.host}:{leader.port}", "message.timeout.ms": 500}
    with cluster.stop_leader(topic):
        assert cluster.story()[-1].endswith(f"node {leader.id} shut down")
        assert Sender(cluster, only_leader).send(topic) == ["_MSG_TIMED_OUT"]
        assert careful.send(topic) == [None]
    assert len(Sender(cluster, only_leader).producer.list_topics(topic, PATIENCE_S).brokers) == 3
    assert records_in(cluster, topic) == 2


def test_only_a_patient_producer_survives_an_outage_and_the_data_stays(cluster, topic):
    schema = register(cluster, topic)
    with consumer_of(cluster, topic) as consumer:
        consumer.commit(offsets=[confluent.TopicPartition(topic, 0, 1)], asynchronous=False)
    patient = Sender(cluster, {"enable.idempotence": True, "reconnect.backoff.max.ms": 200})
    patient.send(topic)
    with cluster.outage():
        patient.send(topic, wait_s=0)
        assert Sender(cluster, {"message.timeout.ms": 500}).send(topic) == ["_MSG_TIMED_OUT"]
        with pytest.raises(ValueError, match="has no leader"):
            cluster.kill_leader(topic)
    assert patient.send(topic) == [None] * 3
    assert records_in(cluster, topic) == 4
    with consumer_of(cluster, topic) as consumer:
        assert consumer.committed([confluent.TopicPartition(topic, 0)], PATIENCE_S)[0].offset == 1
    assert register(cluster, "another") == schema


def test_a_mock_of_the_admin_client_does_not_reach_the_fixture(cluster, topic):
    cluster._admin.disconnect()
    with mock.patch("confluent_kafka.admin.AdminClient"):
        assert topic in cluster.topics()
        cluster.delete_topics({topic})
    wait_for(lambda: topic not in cluster.topics(), PATIENCE_S, "the deletion")


def test_a_share_consumer_notices_errors_and_goes_on(cluster, topic):
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": topic, "log_level": 0}
    sender = Sender(cluster)
    errors = []

    def poll():
        sender.send(topic)
        try:
            return list(consumer.poll(0.5))
        except confluent.KafkaException as error:
            errors.append(error.args[0].name())

    def commit():
        results = consumer.commit_sync(PATIENCE_S).values()
        return [error and error.args[0].name() for error in results]

    with closing(confluent.ShareConsumer(settings)) as consumer:
        consumer.subscribe([topic])
        cluster.fail_next("ShareFetch", DENIED)
        wait_for(poll, PATIENCE_S, "records")
        assert errors == [DENIED]
        cluster.fail_next("ShareAcknowledge", "INVALID_RECORD_STATE")
        assert commit() == ["INVALID_RECORD_STATE"]
        wait_for(poll, PATIENCE_S, "more records")
        assert commit() == [None]
