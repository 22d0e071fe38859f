"""Admin clients: what they have made can be used through any broker, and no broker's death stops
them."""

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from tests.kits.live.cluster import Cluster, controller_named_by
from tests.kits.live.raw import leaders
from tests.kits.live.waiting import wait_for

pytestmark = [pytest.mark.live, pytest.mark.soak]

TOPICS, PARTITIONS = 60, 3
PATIENCE_S = 30.0


def create(admin: AdminClient, name: str, replicas: int = 3) -> None:
    admin.create_topics([NewTopic(name, PARTITIONS, replicas)])[name].result(PATIENCE_S)


def test_every_broker_names_the_leaders_of_a_topic_that_was_made(shared_cluster: Cluster) -> None:
    """Some clients keep an answer without a leader for seconds."""
    admin = AdminClient({"bootstrap.servers": shared_cluster.bootstrap})
    unled = []
    for number in range(TOPICS):
        name = f"made-{number}"
        create(admin, name)
        for broker in shared_cluster.brokers.values():
            named = leaders(broker.kafka, name)
            if len(named) < PARTITIONS or min(named) < 0:
                unled.append((name, broker.id, named))
    assert not unled


@pytest.mark.soak
def test_each_broker_forwards_to_the_controller_of_the_moment(cluster: Cluster) -> None:
    """The client is a new one: it would wait for the stopped broker if it had asked that one
    before, since each broker names itself as the controller."""
    first = cluster.controller()
    other = next(broker for broker in cluster.brokers.values() if broker.id != first)
    create(AdminClient({"bootstrap.servers": str(other.kafka)}), "before")
    cluster.pause(first)
    wait_for(lambda: controller_named_by(other.kafka) not in (None, first), PATIENCE_S, "another")
    create(AdminClient({"bootstrap.servers": str(other.kafka)}), "after", replicas=2)


@pytest.mark.soak
def test_an_admin_client_goes_on_without_the_broker_that_it_asked(cluster: Cluster) -> None:
    """With librdkafka's default of 300 s between refreshes of its metadata, it may try to reach the
    dead broker for as long."""
    settings = {"log_level": 0, "topic.metadata.refresh.interval.ms": 1000}
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, **settings})
    create(admin, "before")

    def goes_on() -> bool:
        """What is under way when the broker dies may be lost: then a client asks again."""
        try:
            create(admin, "after", replicas=2)
        except KafkaException as error:
            return bool(error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS)
        return True

    cluster.kill(admin.describe_cluster().result(PATIENCE_S).controller.id)
    wait_for(goes_on, PATIENCE_S, "the client to go on")
