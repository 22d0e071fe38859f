"""One machine with one, two and three brokers: what it takes from producers, and what limits it.

The producers run on the same machine, so they compete with the brokers for its cores.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any
from urllib.error import URLError
from urllib.request import urlopen

from bench.cluster import START_S, BenchCluster, client, free_port_range
from bench.table import say
from partitions.clients.kafka import Address

WORKERS = (1, 2, 3)
ROUNDS = 3
SECONDS = 5.0
HOST = "127.0.0.1"
LOADS: tuple[tuple[str, int, dict[str, Any]], ...] = (
    ("100 B", 6, {"size": 100}),
    ("1 KiB", 6, {"size": 1024}),
    ("100 B, 10 a batch", 12, {"size": 100, "batch_messages": 10}),
)
"""Name, partitions, and options of the client. Without a limit, producers make smaller batches the
sooner brokers answer, so that more requests are no more messages."""


def bench_workers() -> None:
    """Medians of several rounds, in which the numbers of workers take turns."""
    cores = os.process_cpu_count() or 1
    say("machine", cores=cores, load_before=os.getloadavg()[0])
    found: dict[tuple[str, int], list[dict[str, float]]] = {}
    for _ in range(ROUNDS):
        for workers in WORKERS:
            with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
                with machine(Path(directory), workers) as cluster:
                    for name, partitions, options in LOADS:
                        result = _measure(
                            cluster, f"t{partitions}-{options['size']}", partitions, options
                        )
                        found.setdefault((name, workers), []).append(result)
    for name, _, _ in LOADS:
        for workers in WORKERS:
            rounds = found[name, workers]
            middle = {key: median([each[key] for each in rounds]) for key in rounds[0]}
            say(f"{name}, workers: {workers}", **middle)


def _measure(
    cluster: BenchCluster, topic: str, partitions: int, options: dict[str, Any]
) -> dict[str, float]:
    """Two producers at once; one alone would be the limit."""
    cluster.create_topic(topic, partitions)
    given = {"mode": "produce", "bootstrap": cluster.bootstrap, "topic": topic, **options}
    before, idle = sum(cluster.cpu_seconds()), _idle_seconds()
    begin = time.monotonic()
    with ThreadPoolExecutor(2) as pool:
        calls = [
            pool.submit(client, **given, partitions=partitions, seconds=SECONDS) for _ in range(2)
        ]
        results = [call.result() for call in calls]
    took = time.monotonic() - begin
    delivered = sum(each["delivered"] for each in results)
    broker_s = sum(cluster.cpu_seconds()) - before
    return {
        "per_second": float(round(sum(each["per_second"] for each in results))),
        "mb_per_second": sum(each["mb_per_second"] for each in results),
        "broker_cores": broker_s / max(each["delivered"] / each["per_second"] for each in results),
        "broker_us_each": 1e6 * broker_s / delivered,
        "client_cores": sum(each["client_cores"] for each in results),
        "idle_cores": (_idle_seconds() - idle) / took,
    }


def _idle_seconds() -> float:
    """Time that all cores together were idle, also for the disk."""
    fields = Path("/proc/stat").read_text().split("\n", 1)[0].split()
    return (int(fields[4]) + int(fields[5])) / os.sysconf("SC_CLK_TCK")


@contextmanager
def machine(directory: Path, workers: int) -> Iterator[BenchCluster]:
    """One machine as an operator starts it; topics have one replica."""
    base = free_port_range(workers)
    settings = {
        "node.id": 1,
        "broker.workers": workers,
        "log.dirs": directory / "data",
        "listeners": f"PLAINTEXT://{HOST}:{base}",
        "peer.listener": f"{HOST}:{base + 100}",
        "admin.listener": f"{HOST}:{base + 200}",
        "controller.quorum.voters": f"1@{HOST}:{base + 100}:{'1' * 32}",
    }
    quorate = [sys.executable, "-m", "cli.main"]
    config = directory / "machine.toml"
    config.write_text("".join(f'"{name}" = "{value}"\n' for name, value in settings.items()))
    formatting = [*quorate, "storage", "format", "--config", str(config), "--cluster-id", "bench"]
    subprocess.run(formatting, check=True, capture_output=True)
    command = [*quorate, "broker", "start", "--config", str(config)]
    with (directory / "log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        _wait_until_ready(f"http://{HOST}:{base + 200}/readyz", directory / "log")
        pids = (process.pid,) if workers == 1 else _children(process.pid)
        addresses = {1: Address(HOST, base)}
        yield BenchCluster(f"{HOST}:{base}", pids, directory, addresses, {}, replicas=1)
    finally:
        process.terminate()
        process.wait(30)


def _wait_until_ready(url: str, log: Path) -> None:
    end = time.monotonic() + START_S
    while time.monotonic() < end:
        try:
            with urlopen(url, timeout=START_S):
                return
        except URLError, OSError:
            time.sleep(0.1)
    raise SystemExit(log.read_text())


def _children(pid: int) -> tuple[int, ...]:
    return tuple(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))
