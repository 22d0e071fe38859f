"""Produce requests leave no cycles: collecting thousands of them pauses the event loop."""

from __future__ import annotations

import gc

from partitions.testing import SimCluster
from tests.partitions.kit import batch_of


def test_a_produce_request_is_freed_without_the_garbage_collector() -> None:
    cluster = SimCluster(1, 1)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 1, 1))
    cluster.run(client.produce("t", 0, batch_of(b"x")))
    gc.collect()
    gc.disable()
    try:
        cluster.run(client.pipeline("t", 0, [batch_of(b"x")] * 200))
        assert gc.collect(0) < 200  # older garbage may be that of other tests
    finally:
        gc.enable()
