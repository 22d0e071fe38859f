"""The loads that whole programs put on three brokers: `quorate bench`, and Kafka's own tool."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from functools import partial

from bench.goals.brokers import LARGE, PARTITIONS, on_new_topic
from bench.goals.systems import Turn
from bench.rounds import Figures
from jepsen.clients.client import Unsuitable
from jepsen.systems import kafka_jars as jars

FIXED_PER_SECOND = 10_000
FIXED_ROUNDS = 3
"""The fixed rate is counted for the length of so many rounds, so that its p99 means something."""
FIXED_WARM_UP = 0.5
"""In rounds too."""
JAVA_PER_SECOND = 30_000
"""Kafka's tool sends a number of records: so many for each second of a round."""
_JAVA_RESULT = re.compile(r"(\d+) steady state records sent, ([\d.]+) records/sec")


def fixed_rate(turn: Turn) -> Figures:
    """Records are due at a fixed rate, and a consumer waits for them, as in OpenMessaging's
    benchmark. The brokers' time is for all records, also those of the warm-up."""
    found = on_new_topic(turn, PARTITIONS, partial(_paced, turn))
    records = found["records"] + FIXED_PER_SECOND * FIXED_WARM_UP * turn.seconds
    return found | {"cpu_us": 1e6 * turn.figures["cpu_s"] / records}


def _paced(turn: Turn, topic: str) -> Figures:
    """A side that falls behind is no failure: its latencies show it."""
    options = {
        "--bootstrap-server": turn.system.address,
        "--topic": topic,
        "--record-size": LARGE,
        "--throughput": FIXED_PER_SECOND,
        "--duration": f"{FIXED_ROUNDS * turn.seconds:f}",
        "--warmup": f"{FIXED_WARM_UP * turn.seconds:f}",
        "--rounds": 1,
        "--output": "json",
    }
    done = _run([sys.executable, "-m", "cli.main", "bench", "--write"], options)
    if not done.stdout:
        raise SystemExit(f"quorate bench has failed: {done.stderr[-2000:]}")
    latency = json.loads(done.stdout)["clusters"][0]["latency"]
    if lost := latency["failed"] + latency["unread"]:
        raise SystemExit(f"{lost} records were not acknowledged, or not read")
    end_to_end = {f"{name}_us": 1000 * latency["end_to_end_ms"][name] for name in ("p50", "p99")}
    return {"records": latency["records"], **end_to_end}


def java_producer(turn: Turn) -> Figures:
    """`kafka-producer-perf-test.sh` at full speed, with the defaults of Java's producer. Its own
    JVM is new, so it first sends as many records that are not counted."""
    try:
        jars.install()
    except jars.Missing as error:
        raise Unsuitable(str(error)) from error
    return on_new_topic(turn, PARTITIONS, partial(_java, turn))


def _java(turn: Turn, topic: str) -> Figures:
    records = round(JAVA_PER_SECOND * turn.seconds)
    options = {
        "--bootstrap-server": turn.system.address,
        "--topic": topic,
        "--record-size": LARGE,
        "--throughput": -1,
        "--num-records": 2 * records,
        "--warmup-records": records,
    }
    program = ["java", "-Xmx512m", "-cp", f"{jars.JARS}/*", f"{jars.PACKAGE}ProducerPerformance"]
    done = _run(program, options)
    found = _JAVA_RESULT.search(done.stdout)
    if done.returncode or found is None or int(found[1]) != records:
        raise SystemExit(f"Java's producer has failed: {(done.stdout + done.stderr)[-2000:]}")
    return {"per_second": float(found[2])}


def _run(program: list[str], options: dict[str, object]) -> subprocess.CompletedProcess[str]:
    """The round's alarm ends a program that hangs."""
    words = [str(word) for pair in options.items() for word in pair]
    return subprocess.run([*program, *words], capture_output=True, text=True, check=False)
