"""New producers on simulated brokers, whose leader freezes before their first batch."""

from contextlib import suppress

import pytest

from jepsen.clients.client import Unknown
from jepsen.clients.new_producer import LINGER_S, NewProducers
from partitions.testing.consumer import SimConsumer
from partitions.testing.network import address_of
from tests.kits.sim.reassignments import TOPIC
from tests.kits.sim.stories import US, assert_catches, wait, with_partition

NODES = [1, 2, 3]


def producers_of(cluster):
    return NewProducers(cluster.network(), [address_of(node) for node in NODES])


def stored(cluster):
    consumer = SimConsumer(cluster.client(), TOPIC, 1)
    cluster.run(consumer.poll(0))
    while consumer.is_behind(0):
        cluster.run(consumer.poll(0))
    return [int(value) for value in consumer.values[0]]


def send_while_the_leader_freezes():
    cluster, client = with_partition(3, NODES)
    cluster.run(client.init_producer_id())

    async def send():
        with suppress(Unknown):
            await producers_of(cluster).send(TOPIC, 0, [1, 2, 3, 4], timeout_s=10)

    sent = cluster.spawn(send())
    wait(cluster, LINGER_S / 2)
    cluster.leader(TOPIC, 0).process.pause(cluster.reactor.now_us() + 20 * US)
    wait(cluster, 30)
    assert sent.done
    assert stored(cluster) == [1, 2, 3, 4], "overtaken"


def test_a_new_producer_keeps_its_order_through_a_change_of_the_leader():
    send_while_the_leader_freezes()
    assert_catches("accept-any-first-sequence", "overtaken", send_while_the_leader_freezes)


def send_without_faults():
    cluster, _ = with_partition(3, NODES)
    cluster.run(producers_of(cluster).send(TOPIC, 0, [1, 2, 3], timeout_s=5))
    assert stored(cluster) == [1, 2, 3], "duplicated"


@pytest.mark.parametrize("mutant", ["refuse-repeated-batches", "accept-every-sequence"])
def test_a_retry_that_is_not_recognized_leaves_a_duplicate(mutant):
    send_without_faults()
    assert_catches(mutant, "duplicated", send_without_faults)


def test_only_some_sends_get_a_new_producer():
    cluster, _ = with_partition(3, NODES)
    producers = producers_of(cluster)
    assert cluster.run(producers.send(TOPIC, 0, [1, 2], timeout_s=5)) is None
    assert cluster.run(producers.send(TOPIC, 0, [1, 2, 3], timeout_s=5)) == [0, 1, 2]
    assert cluster.run(producers.send(TOPIC, 0, [4, 5, 6], timeout_s=5)) is None
    wait(cluster, 1)
    assert cluster.run(producers.send("missing", 0, [4, 5, 6], timeout_s=5)) is None
    assert stored(cluster) == [1, 2, 3]


def test_records_without_an_acknowledgement_have_an_unknown_outcome():
    cluster, client = with_partition(3, NODES)
    cluster.run(client.init_producer_id())

    async def send():
        with pytest.raises(Unknown):
            await producers_of(cluster).send(TOPIC, 0, [1, 2, 3], timeout_s=5)
        return True

    sent = cluster.spawn(send())
    wait(cluster, LINGER_S / 2)
    for broker in cluster.running():
        broker.kill()

    async def finish():
        return await sent

    assert cluster.run(finish())
