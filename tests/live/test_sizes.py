"""Batches of the sizes at which sockets are read and written in another way."""

import time
from random import Random

import pytest

from partitions.clients.kafka import Client, TopicPartition, records, topics
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol.records.header import HEADER_BYTES
from raftlog.host import stream
from raftlog.host.peer_listener import FRAME_HEADERS_BYTES_MAX
from tests.kits.live.cluster import Cluster
from tests.kits.live.waiting import wait_for
from tests.kits.sim.sized_batches import MIB, sized

pytestmark = [pytest.mark.live, pytest.mark.guard]

THRESHOLDS = (stream.RECEIVE_BYTES, stream._SHARED_BUFFER_BYTES, stream.SEND_BYTES)
REQUEST_BYTES = 2 * MIB
"""Of the follower, which still has to get larger batches from its leader."""


def test_every_size_is_replicated_and_read(cluster: Cluster) -> None:
    cluster.terminate(3)
    cluster.start(3, {"QUORATE_SOCKET_REQUEST_MAX_BYTES": str(REQUEST_BYTES)})
    cluster.wait_ready()
    client, where = Client(Sockets("tests"), [cluster.brokers[1].kafka]), TopicPartition("t", 0)
    sizes = [each - less for each in THRESHOLDS for less in (*range(120, 0, -12), 1, 0, -1)]
    sizes.append(REQUEST_BYTES + FRAME_HEADERS_BYTES_MAX + 1)
    random = Random(1)

    def is_moved() -> bool:
        return not run(topics.reassignments(client))

    try:
        run(topics.create(client, "t", 1, 1, {"max.message.bytes": str(8 * MIB)}))
        for nodes in ([1], [1, 3]):  # Then every batch needs the follower.
            run(topics.reassign(client, {where: nodes}))
            wait_for(is_moved, 60, f"the replicas on {nodes}")
        for offset, size in enumerate(sizes):
            data, _ = sized(size, b"key", int(time.time() * 1000), random)
            assert run(records.produce(client, where, data)) == offset
            found = run(records.fetch(client, where, offset, wait_ms=5000)).records
            assert found[HEADER_BYTES:] == data[HEADER_BYTES:]
    finally:
        client.close()
