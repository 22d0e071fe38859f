"""How soon after the command `quorate dev` serves, and how much memory it takes."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from confluent_kafka import Producer

from bench import kafka
from bench.cluster import pss_mib
from bench.table import say
from jepsen.clients.client import Unsuitable

ROUNDS = 5
ACK_S = 30.0
COMPILED = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
"""Modules are compiled once, as for everybody who runs a program twice."""
DEV = (sys.executable, "-m", "cli.main", "dev", "--port=0", "--output=json")


def bench_start() -> None:
    """One node and three in turn, beside an interpreter that only imports trio; then Kafka."""
    bare: list[float] = []
    taken: dict[int, list[tuple[float, float, float]]] = {1: [], 3: []}
    for nodes in taken:
        start(nodes)  # the first reads files from the disk
    for _ in range(ROUNDS):
        begin = time.perf_counter()
        subprocess.run([sys.executable, "-c", "import trio"], env=COMPILED, check=True)
        bare.append(time.perf_counter() - begin)
        for nodes, runs in taken.items():
            runs.append(start(nodes))
    for nodes, runs in taken.items():
        serves, acknowledged, memory = (median(column) for column in zip(*runs, strict=True))
        say(
            f"start, {nodes} node{'s' if nodes > 1 else ''}",
            serves_s=serves,
            first_ack_s=acknowledged,
            pss_mib=memory,
        )
    say("  python that imports trio", seconds=median(bare))
    try:
        say("  Apache Kafka, 1 node", first_ack_s=median(_start_kafka() for _ in range(ROUNDS)))
    except Unsuitable as error:
        say("  Apache Kafka, 1 node", not_measured=str(error))


def _start_kafka() -> float:
    """Its directory is formatted before the time begins; `quorate dev` does that meanwhile."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-kafka-") as directory:
        with kafka.started(Path(directory)) as broker:
            first_ack(broker.bootstrap)
            return time.perf_counter() - broker.began


def first_ack(bootstrap: str) -> None:
    """Return when a record is acknowledged, in a topic that is made for it."""
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0})
    producer.produce("first", b"record")
    if producer.flush(ACK_S):
        raise SystemExit(f"no acknowledgement after {ACK_S} s")


def start(nodes: int) -> tuple[float, float, float]:
    """Seconds until it says that it serves and until a record is acknowledged; MiB of all its
    processes then."""
    begin = time.perf_counter()
    command = [*DEV, f"--nodes={nodes}"]
    with subprocess.Popen(
        command, env=COMPILED, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as process:
        try:
            assert process.stdout is not None
            about = json.loads(process.stdout.readline())
            serves = time.perf_counter() - begin
            first_ack(about["bootstrap"])
            acknowledged = time.perf_counter() - begin
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
            pids = [process.pid, *map(int, children.split())]
            return serves, acknowledged, sum(map(pss_mib, pids))
        finally:
            process.terminate()
