"""Counts in three real brokers."""

import json
import os
import signal
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from pathlib import Path

from bench.cluster import START_S, BenchCluster, running
from bench.counts.loads import Traffic
from bench.counts.tally import ROOT, for_each
from partitions.clients.kafka.sockets import Sockets, run
from raftlog.launcher import VARIABLE

_SITE = """
import sys
if "broker" in sys.orig_argv:
    from bench.counts.tally import count_between_signals
    count_between_signals({folder!r})
"""
SETTLE_S = 1.0


def count(names: Sequence[str]) -> Iterator[dict[str, float]]:
    """For each operation of these loads, one after the other on one cluster."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        Path(folder, "sitecustomize.py").write_text(_SITE.format(folder=folder))
        environment = {**os.environ, VARIABLE: "0", "PYTHONPATH": os.pathsep.join([folder, ROOT])}
        with running(Path(folder), "--no-restart", environment=environment) as cluster:
            for name in names:
                yield _count(cluster, name)


def _count(cluster: BenchCluster, name: str) -> dict[str, float]:
    with closing(Traffic(name, Sockets("bench"), list(cluster.addresses.values()))) as traffic:
        load = traffic.load
        run(traffic.prepare())
        time.sleep(SETTLE_S)
        busy, took_s = _counted(cluster, lambda: run(traffic.run(load.turns)))
        time.sleep(SETTLE_S)
        idle, _ = _counted(cluster, lambda: time.sleep(took_s))
    return for_each(busy, idle, load.turns * load.at_once)


def _counted(cluster: BenchCluster, work: Callable[[], None]) -> tuple[Counter[str], float]:
    _toggle(cluster)
    began = time.monotonic()
    work()
    took_s = time.monotonic() - began
    return _toggle(cluster), took_s


def _toggle(cluster: BenchCluster) -> Counter[str]:
    """Begin or end the counting, and wait until all brokers have done so."""
    for pid in cluster.pids:
        os.kill(pid, signal.SIGUSR2)
    total, end = Counter[str](), time.monotonic() + START_S
    for file in [cluster.directory / str(pid) for pid in cluster.pids]:
        while not file.exists():
            if time.monotonic() > end:
                raise SystemExit(f"broker {file.name} has not told its counts in {START_S:g} s")
            time.sleep(0.005)
        total.update(json.loads(file.read_text()))
        file.unlink()
    return total
