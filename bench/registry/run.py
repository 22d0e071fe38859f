"""Fills the topic, starts a registry on it, and prints the figures."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from random import Random
from urllib.parse import urlsplit

from confluent_kafka import Producer

from bench.cluster import BenchCluster, cpu_of, topic_on
from bench.registry.load import answered, request
from bench.table import say
from partitions.clients.registry import topic
from partitions.protocol.schemas import records
from raftlog.addresses import Address

SUBJECTS = int(os.environ.get("SUBJECTS", "10000"))
VERSIONS = 10
SECONDS = min(4.0, SUBJECTS / 1000)
CONNECTIONS = 16


def _schema(subject: int, version: int) -> str:
    """Avro with 11 to 20 fields: about 1 KB."""
    fields = [
        {"name": f"attribute_{number}", "type": ["null", "string"], "default": None}
        for number in range(10 + version)
    ]
    text = {"type": "record", "name": f"Event{subject}", "namespace": "shop", "fields": fields}
    return json.dumps(text, separators=(",", ":"))


def _fill(cluster: BenchCluster) -> float:
    """Returns the mean size of a schema."""
    topic_on(cluster.bootstrap, topic.DEFAULT, 1, cluster.replicas, topic.CONFIGS)
    # Small batches: a topic that was written one registration at a time has no large ones.
    settings = {"batch.num.messages": 10, "queue.buffering.max.messages": SUBJECTS * VERSIONS}
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 3, **settings})
    size, ids = 0, count(1)
    for version in range(1, VERSIONS + 1):
        for subject in range(SUBJECTS):
            value = records.SchemaValue(id=next(ids), schema=_schema(subject, version))
            record = records.schema(f"t{subject}-value", version, value)
            producer.produce(topic.DEFAULT, record.value, record.key)
            size += len(value.schema)
    if producer.flush(300):
        raise SystemExit("the topic could not be filled")
    return size / SUBJECTS / VERSIONS


def _peak_mib(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) / 1024


def _loads() -> Iterator[tuple[str, Iterator[bytes], int]]:
    """Names, requests and connections."""
    drawn = Random(1).randrange
    by_id = (request(f"/schemas/ids/{1 + drawn(SUBJECTS * VERSIONS)}") for _ in count())
    yield "by id", by_id, CONNECTIONS
    yield "by id, one at a time", by_id, 1
    latest = (request(f"/subjects/t{drawn(SUBJECTS)}-value/versions/latest") for _ in count())
    yield "latest version", latest, CONNECTIONS
    yield "latest, one at a time", latest, 1

    def registration(subject: int, version: int) -> bytes:
        body = json.dumps({"schema": _schema(subject, version)})
        return request(f"/subjects/t{subject}-value/versions", body)

    yield "register a known one", (registration(drawn(SUBJECTS), 1) for _ in count()), CONNECTIONS
    new = (registration(n % SUBJECTS, VERSIONS + 1 + n // SUBJECTS) for n in count())
    yield "register a new version", new, 1


def bench_registry(cluster: BenchCluster) -> None:
    """One instance beside three brokers."""
    say("registry", subjects=SUBJECTS, versions=SUBJECTS * VERSIONS, schema_bytes=_fill(cluster))
    command = [sys.executable, "-m", "cli.main", "registry", "serve", "--listen=0"]
    command += [f"--bootstrap={cluster.bootstrap}", "--output=json", "--stop-with-stdin"]
    began = time.monotonic()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        ready, pid = json.loads(process.stdout.readline()), process.pid
        if ready["schemas"] != SUBJECTS * VERSIONS:
            raise SystemExit(f"the registry has not read all schemas: {ready}")
        say("  ready", seconds=time.monotonic() - began, cpu_s=cpu_of(pid), mib=_peak_mib(pid))
        address = Address("127.0.0.1", urlsplit(ready["url"]).port or 0)
        for name, requests, connections in _loads():
            answered(address, requests, 1, 0)  # the first one loads libraries
            began, used = time.monotonic(), cpu_of(pid)
            done = answered(address, requests, connections, SECONDS)
            rate = done / (time.monotonic() - began)
            say(f"  {name}", per_second=rate, cpu_us_each=1e6 * (cpu_of(pid) - used) / done)
        say("  at the end", peak_mib=_peak_mib(pid))
