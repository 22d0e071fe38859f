"""The time until a new replica of one large partition is in sync, before and after tiering."""

import os
import time
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from bench.large.brokers import Brokers
from bench.large.report import GB, Report, progress
from bench.tiered.setting import TIERED, Sizes, connected, fill, running, tiers
from partitions.clients.kafka import TopicPartition, configs, topics
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.kafka.sockets import run

TOPIC = "large"
SEGMENTS = 100
LOCAL_SHARE = 0.05
PATIENCE_S = 900.0


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """Broker 1 has the partition. Broker 2 copies all of it, and later broker 3 the local part."""
    size = sizes.gb * GB
    with running(directory, 3) as (cluster, _):
        own = {"retention.ms": "-1", "segment.bytes": str(round(size / SEGMENTS))}
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap()})
        new = NewTopic(TOPIC, 1, replica_assignment=[[1]], config=own)
        admin.create_topics([new])[TOPIC].result(30)
        cluster.wait_until_led(TOPIC)
        begin = time.monotonic()
        fill(cluster, TOPIC, 1, size, min(500_000, round(size / SEGMENTS / 10)))
        os.sync()
        progress("filled", seconds=time.monotonic() - begin)
        whole_s = _assign(cluster, [1, 2])
        progress("copied whole", seconds=whole_s)
        _assign(cluster, [1])
        begin, local = time.monotonic(), _tier(cluster, size)
        os.sync()
        progress("uploaded", seconds=time.monotonic() - begin)
        tiered_s = _assign(cluster, [1, 3])
    report.at_least(
        f"a replica of {sizes.gb:g} GB is in sync sooner by",
        whole_s / tiered_s,
        "x",
        10,
        seconds=tiered_s,
        without=whole_s,
        local_gb=local / GB,
    )


def _assign(cluster: Brokers, nodes: list[int]) -> float:
    """Seconds until the move is complete."""
    begin = time.monotonic()
    with connected(cluster) as client:
        run(topics.reassign(client, {TopicPartition(TOPIC, 0): nodes}))
        while run(topics.reassignments(client)):
            if time.monotonic() > begin + PATIENCE_S:
                raise TimeoutError(f"the replicas {nodes} are not in sync")
            time.sleep(0.05)
    return time.monotonic() - begin


def _tier(cluster: Brokers, size: float) -> float:
    """Turn tiering on; returns the local bytes when all is uploaded and they have shrunk."""
    local = {"local.retention.bytes": str(round(size * (LOCAL_SHARE - 0.5 / SEGMENTS)))}
    with connected(cluster) as client:
        run(configs.alter(client, ConfigOwnerType.TOPIC, {TOPIC: TIERED | local}))
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        (state,) = tiers(cluster, TOPIC)
        if not state["lag_segments"] and state["local_bytes"] <= size * (
            LOCAL_SHARE + 1 / SEGMENTS
        ):
            return float(state["local_bytes"])
        time.sleep(0.25)
    raise TimeoutError("the partition is not uploaded")
