"""The workloads' clients accept an error only where Kafka would give it too."""

import pytest

from jepsen.clients.client import Unknown
from jepsen.clients.members import WorkloadGroup
from jepsen.simulated.client import TOPIC, QueueClient
from jepsen.simulated.transactions import SimTransactionClient
from partitions.broker.coordinators.transactions.transaction import LAST_EPOCH
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from partitions.testing.client import ProducerIdentity
from tests.kits.sim.stories import within

PIPELINED = 1


def test_a_refused_sequence_fails_the_run_also_for_a_new_producer_at_an_election():
    cluster = SimCluster(1, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.client().create_topic(TOPIC, 1, 3))
    assert within(cluster, 20, lambda: cluster.leader(TOPIC, 0))
    client = QueueClient(cluster, PIPELINED, 0, None)

    async def refuse(topic, partition, batches):
        cluster.leader(topic, partition).kill()
        raise ClientError.of(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, "a gap")

    client._producer.pipeline = refuse
    with pytest.raises(ClientError):
        cluster.run(client.invoke("send", [["send", 0, 1], ["send", 0, 2]]))


@pytest.mark.parametrize("is_replaced", [False, True])
@pytest.mark.parametrize("epoch", [0, LAST_EPOCH - 1])
def test_only_a_replaced_producer_whose_epochs_run_out_may_lose_its_id(epoch, is_replaced):
    cluster = SimCluster(1, whole_trace=False)
    client = SimTransactionClient(WorkloadGroup("g", None, [], {}), cluster, 1, 0, None)
    client._identity, client._replaced = ProducerIdentity(7, epoch), is_replaced
    client._began_us = cluster.reactor.now_us()
    error = ClientError.of(ErrorCode.INVALID_PRODUCER_ID_MAPPING, "another id")
    if is_replaced and epoch:
        assert isinstance(client._lost(error), Unknown)
    else:
        with pytest.raises(ClientError):
            client._lost(error)
