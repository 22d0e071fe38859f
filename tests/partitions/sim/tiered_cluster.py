"""A cluster with tiered storage."""

from partitions.clients.kafka.imports import SOURCE
from partitions.testing import SimCluster
from tests.partitions.clients.tools.admin.tiered_topics import SETTINGS

OFTEN = {"log.retention.check.interval.ms": "300", "log.cleaner.backoff.ms": "300"}


def started(seed=1, nodes=1, own=None, settings=None):
    cluster = SimCluster(seed, nodes, settings=SETTINGS | OFTEN | (settings or {}))
    cluster.start()
    client = cluster.client()
    own = {SOURCE: "a test", "segment.bytes": "1024", **(own or {})}
    cluster.run(client.create_topic("t", 1, nodes, own))
    return cluster, client
