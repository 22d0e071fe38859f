"""Starts of three brokers with thousands of partitions, each with three replicas and some records.

The cluster *serves* when every broker names a leader for every partition. Leaders are *even* when
99% of each topic's partitions are led by their preferred replicas.
"""

import time
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from confluent_kafka import Producer

from bench.cluster import cpu_of
from bench.large import brokers
from bench.large.brokers import ELECTIONS, PATIENCE_S, Brokers, heap_mib
from bench.large.machine import core_shares
from bench.large.report import Report, Sizes, progress
from cli.bench.producing import Deliveries
from partitions.broker.replicas.preferred_leaders import CLIENTS_BACK_US

TOPICS = [f"many-{number}" for number in range(10)]
POLL_S = 0.25
RESTARTED = 2


def disk_bytes(sizes: Sizes) -> float:
    """A directory and a few small files for each replica."""
    return 3 * sizes.partitions * 20_000


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """All brokers, then one; after a clean stop and after kill -9."""
    each = max(1, sizes.partitions // len(TOPICS))
    name = f"{each * len(TOPICS):,} x 3 partitions"
    with brokers.running(directory, 3) as cluster:
        begin = time.monotonic()
        for topic in TOPICS:
            cluster.create_topic(topic, each)
        progress(f"{name} are created", seconds=time.monotonic() - begin)
        for who, nodes in (("all", cluster.nodes), ("one", [RESTARTED])):
            for how in ("stopped", "killed"):
                write_to_all(cluster, dict.fromkeys(TOPICS, each))
                begin = time.monotonic()
                if how == "stopped":
                    cluster.shut_down(nodes)
                for node in nodes:
                    cluster.kill(node)
                _wait_until_served(cluster)
                progress(f"{who} {how}, and the others lead", seconds=time.monotonic() - begin)
                _start(cluster, report, f"{name}, {who} {how}")
        write_to_all(cluster, dict.fromkeys(TOPICS, each))


def _start(cluster: Brokers, report: Report, name: str) -> None:
    earlier = {pid: cpu_of(pid) for pid in cluster.pids}
    begin = time.monotonic()
    cluster.heal()
    with core_shares(cluster.pids) as shares:
        _wait_until_served(cluster)
    served = time.monotonic()
    used = sum(cpu_of(pid) - earlier.get(pid, 0) for pid in cluster.pids)
    report.at_most(f"{name}: serving after", served - begin, "s", 15, processor_s=used, **shares)
    led = _wait_until_even(cluster)
    even = time.monotonic()
    report.at_most(
        "  leaders even, later by",
        even - served,
        "s",
        CLIENTS_BACK_US / 1e6 + 20,
        led=[led[node] for node in cluster.nodes],
        elections_since_start=round(sum(cluster.metric(ELECTIONS))),
        heap_mib=round(max(map(heap_mib, cluster.pids))),
    )


def _wait_until_served(cluster: Brokers) -> None:
    """One topic at a time, which costs the brokers little."""
    for topic in TOPICS:
        cluster.wait_until_led(topic, POLL_S)


def _wait_until_even(cluster: Brokers) -> Counter[int]:
    """The number of partitions that each broker leads then."""
    led: Counter[int] = Counter()
    topics = list(TOPICS)

    def is_even() -> bool:
        while topics:
            partitions = cluster.partitions(1, topics[-1])
            misplaced = sum(each.leader_id != each.replica_nodes[0] for each in partitions)
            if misplaced > len(partitions) // 100:
                return False
            led.update(each.leader_id for each in partitions)
            topics.pop()
        return True

    cluster.wait_for("even leaders", is_even, POLL_S)
    return led


def write_to_all(cluster: Brokers, topics: Mapping[str, int]) -> None:
    """One record to each partition; `topics` has their numbers of partitions."""
    producer, done = Producer({"bootstrap.servers": cluster.bootstrap()}), Deliveries()
    for topic, each in topics.items():
        producer.list_topics(topic, PATIENCE_S)
        for partition in range(each):
            producer.produce(topic, bytes(100), partition=partition, on_delivery=done)
    if producer.flush(cluster.patience_s) or done.bad:
        raise ConnectionError(f"not every partition took a record: {done.last_error}")
