"""How soon the pytest fixture's brokers are ready, and what they take."""

import os
import tempfile
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from statistics import median

from bench.table import say
from partitions.testbroker import Kafka, bad_day, kafka_broker

ROUNDS = 5
KINDS = {"one broker": kafka_broker, "three brokers, with faults": bad_day}


def bench_fixture() -> None:
    """Start both kinds in turn, and print the medians. The processor time includes the stop."""
    os.environ["PYTHONDONTWRITEBYTECODE"] = ""  # as for everybody who runs tests twice
    rounds = [[_start(kind) for kind in KINDS.values()] for _ in range(1 + ROUNDS)][1:]
    medians = [list(map(median, zip(*runs, strict=True))) for runs in zip(*rounds, strict=True)]
    for name, (ready_s, cpu_s, disk_mb) in zip(KINDS, medians, strict=True):
        say(name, ready_s=ready_s, times=ready_s / medians[0][0], cpu_s=cpu_s, disk_mb=disk_mb)


def _start(kind: Callable[[], AbstractContextManager[Kafka]]) -> tuple[float, float, float]:
    with tempfile.TemporaryDirectory() as folder:
        os.environ["TMPDIR"] = folder
        began, before = time.perf_counter(), os.times()
        with kind():
            ready_s = time.perf_counter() - began
            time.sleep(1)  # The second segment of the write-ahead log is filled in the background.
            blocks = sum(file.stat().st_blocks for file in Path(folder).rglob("*"))
        after = os.times()
    cpu_s = sum(after[2:4]) - sum(before[2:4])
    return ready_s, cpu_s, blocks * 512 / 1e6


if __name__ == "__main__":
    bench_fixture()
