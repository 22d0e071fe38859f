"""The loads that whole programs put on three brokers: `quorate bench`, and Kafka's own tool."""

import json
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from types import MappingProxyType

from bench.goals.brokers import LARGE, PARTITIONS, on_new_topic
from bench.goals.systems import Turn
from bench.rounds import Figures
from jepsen.clients.client import Unsuitable
from jepsen.systems import kafka_jars as jars

WARM_UP_S_MAX = 2.0
JAVA_PER_SECOND = 30_000
"""Kafka's tool sends a number of records: so many for each second of a round."""
_JAVA_RESULT = re.compile(r"(\d+) steady state records sent, ([\d.]+) records/sec")


def warm_up_s(turn: Turn) -> float:
    """A round at a fixed rate begins with this time, whose latencies are not counted."""
    return min(turn.seconds / 4, WARM_UP_S_MAX)


def fixed_rate(partitions: int, per_second: int, turn: Turn) -> Figures:
    """Records are due at a fixed rate, and a consumer waits for them, as in OpenMessaging's
    benchmark. The brokers' time is for all records, also those of the warm-up."""
    found = on_new_topic(turn, partitions, partial(_paced, per_second, turn))
    records = found["records"] + per_second * warm_up_s(turn)
    return found | {"cpu_us": 1e6 * turn.figures["cpu_s"] / records}


def _paced(per_second: int, turn: Turn, topic: str) -> Figures:
    """A side that falls behind is no failure: its latencies show it."""
    options = {
        "--bootstrap-server": turn.system.address,
        "--topic": topic,
        "--record-size": LARGE,
        "--throughput": per_second,
        "--duration": f"{turn.seconds:f}",
        "--warmup": f"{warm_up_s(turn):f}",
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
    return end_to_end | {
        "records": latency["records"],
        "per_second": latency["records_per_second"],
        "tail_ratio": end_to_end["p99_us"] / end_to_end["p50_us"],
    }


def java_producer(turn: Turn) -> Figures:
    """`kafka-producer-perf-test.sh` at full speed, with the defaults of Java's producer. Its own
    JVM is new, so it first sends as many records that are not counted."""
    records = round(JAVA_PER_SECOND * turn.seconds)
    found = on_new_topic(turn, PARTITIONS, partial(_java, turn, records))
    return found | turn.cpu_per_mib(2 * records * LARGE)


def run_java(
    program: Sequence[object], options: Mapping[str, object] = MappingProxyType({})
) -> subprocess.CompletedProcess[str]:
    """Run a class or a source file with Kafka's libraries. Raises Unsuitable."""
    try:
        jars.install()
    except jars.MissingTool as error:
        raise Unsuitable(str(error)) from error
    return _run(["java", "-Xmx512m", "-cp", f"{jars.JARS}/*", *map(str, program)], options)


def _java(turn: Turn, records: int, topic: str) -> Figures:
    return {"per_second": java_records_per_second(turn.system.address, topic, records)}


def java_records_per_second(bootstrap: str, topic: str, records: int) -> float:
    """Return the rate at which Java's producer sends `records`, after as many to warm up."""
    options = {
        "--bootstrap-server": bootstrap,
        "--topic": topic,
        "--record-size": LARGE,
        "--throughput": -1,
        "--num-records": 2 * records,
        "--warmup-records": records,
    }
    done = run_java([f"{jars.PACKAGE}ProducerPerformance"], options)
    found = _JAVA_RESULT.search(done.stdout)
    if done.returncode or found is None or int(found[1]) != records:
        raise SystemExit(f"Java's producer has failed: {(done.stdout + done.stderr)[-2000:]}")
    return float(found[2])


def _run(program: list[str], options: Mapping[str, object]) -> subprocess.CompletedProcess[str]:
    """The round's alarm ends a program that hangs."""
    words = [str(word) for pair in options.items() for word in pair]
    return subprocess.run([*program, *words], capture_output=True, text=True, check=False)
