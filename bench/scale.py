"""5,000 partitions with three replicas on three brokers: each figure beside its target."""

import os
import tempfile
import time
from pathlib import Path
from typing import Any

import click

from bench.cluster import BenchCluster, client, running
from bench.storm import all_led, leaders, until

WRITTEN, IDLE, NEW = 2_500, 1_500, 1_000
"""Partitions that are written to, that are not, and whose creation is measured beside these."""
PARTITIONS = WRITTEN + IDLE + NEW
SETTLE_S, IDLE_S, WRITE_S = 10.0, 30.0, 10.0


def bench_scale() -> None:
    """Creation, memory, idling, writes, and the loss of a broker. `bench.large` has the starts."""
    click.echo(f"{PARTITIONS:,} partitions, load of the machine: {os.getloadavg()[0]:.1f}")
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as name,
        running(Path(name)) as cluster,
    ):
        _create(cluster)
        _idle(cluster)
        _write(cluster)
        _kill(cluster)


def _say(what: str, measured: float, unit: str, target: str, **more: Any) -> None:
    details = "".join(f"  {key}={value}" for key, value in more.items())
    click.echo(f"{what:<38} {measured:>9,.1f} {unit:<11} target: {target}{details}")


def _create(cluster: BenchCluster) -> None:
    time.sleep(SETTLE_S)
    before = cluster.memory_mib()
    cluster.create_topic("written", WRITTEN)
    cluster.create_topic("idle", IDLE)
    begin = time.monotonic()
    cluster.create_topic("new", NEW)
    _say(f"{NEW:,} partitions created", time.monotonic() - begin, "s", "at most 10")
    time.sleep(SETTLE_S)
    after = cluster.memory_mib()
    kib = [1024 * (b - a) / PARTITIONS for a, b in zip(before, after, strict=True)]
    pss_mib = [round(each) for each in after]
    _say("memory of an idle partition", max(kib), "KiB", "at most 20", pss_mib=pss_mib)


def _led(cluster: BenchCluster) -> list[int]:
    """The number of partitions that each broker leads."""
    address = next(iter(cluster.addresses.values()))
    nodes = [node for node, _ in leaders(address).values()]
    return [nodes.count(node) for node in cluster.addresses]


def _idle(cluster: BenchCluster) -> None:
    before = cluster.cpu_seconds()
    time.sleep(IDLE_S)
    used = [100 * (b - a) / IDLE_S for a, b in zip(before, cluster.cpu_seconds(), strict=True)]
    _say("idle, each broker", max(used), "% of a core", "at most 2")


def _write(cluster: BenchCluster) -> None:
    """100 B to one partition after the other, as fast as they are taken."""
    led, before = _led(cluster), cluster.cpu_seconds()
    result = client(
        mode="produce",
        bootstrap=cluster.bootstrap,
        topic="written",
        partitions=WRITTEN,
        size=100,
        seconds=WRITE_S,
    )
    used = [b - a for a, b in zip(before, cluster.cpu_seconds(), strict=True)]
    _say(
        f"written to {WRITTEN:,} partitions",
        result["per_second"],
        "messages/s",
        "22,000",
        errors=result["errors"],
        broker_us_each=round(1e6 * sum(used) / result["delivered"]),
        client_cores=round(result["client_cores"], 2),
        led=led,
    )


def _kill(cluster: BenchCluster) -> None:
    killed, *_, survivor = cluster.addresses
    address = cluster.addresses[survivor]
    before = leaders(address)
    lost = sum(node == killed for node, _ in before.values())
    cluster.kill(killed)
    took = until(time.monotonic(), lambda: all_led(address, before, killed))
    _say("all led after a kill -9", took, "s", "at most 10", had_led=lost)
