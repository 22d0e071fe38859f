"""Transactions of 100 messages over three partitions, beside Apache Kafka if Java is here."""

from __future__ import annotations

import shutil
import tempfile
from contextlib import ExitStack
from pathlib import Path

from bench.cluster import BenchCluster, client, topic_on
from bench.kafka import running
from bench.rounds import Figures, in_turn
from bench.table import say

SECONDS = 5.0
PARTITIONS, MESSAGES = 3, 100
PRODUCERS = (1, 10)


def bench_transactions(cluster: BenchCluster) -> None:
    """One producer, then ten at once; medians of three warm rounds in turn."""
    with ExitStack() as stack:
        sides = {"quorate": cluster.bootstrap}
        if shutil.which("java"):
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-"))
            sides["kafka"] = stack.enter_context(running(Path(directory))).bootstrap
        else:
            print("without Apache Kafka: there is no java")

        def measure(side: str, number: int) -> Figures:
            return {
                f"per_second, producers: {count}": _rate(sides[side], f"t-{count}-{number}", count)
                for count in PRODUCERS
            }

        for figure, found in in_turn(sides, measure).items():
            if "kafka" in found:
                found["times_better"] = found["quorate"] / found["kafka"]
            say(f"transactions {figure}", **found)


def _rate(bootstrap: str, topic: str, producers: int) -> float:
    topic_on(bootstrap, topic, PARTITIONS)
    result = client(
        mode="transactions",
        bootstrap=bootstrap,
        topic=topic,
        partitions=PARTITIONS,
        size=100,
        messages=MESSAGES,
        producers=producers,
        seconds=SECONDS,
    )
    return float(result["per_second"])
