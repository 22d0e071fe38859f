"""The benchmarks: `make bench PARTS="part ..."`, or `python -m bench.run [part ...]`.

Without a part, these run in turn. goals: the table beside Apache Kafka, etcd and the last release
(`python -m bench.goals --help`; with ROWS, nothing else runs); start, compaction, validation, idle,
groups, connections, sessions; members, commits, load and assignments of groups; storm, which
starves the machine for up to four minutes; compaction-load: what compaction costs producers;
registry (SUBJECTS); schema-checks; throttled-disk: small batches on disks of 20 MB/s (needs root);
slow-clients: a near producer beside slow uploads, with Apache Kafka too.

These only run when they are named. counts: what brokers do for one operation, without timing
(`python -m bench.counts --help`); produce, consume, latency, kafka and transactions: some rows of
goals; queues: share groups beside those of Apache Kafka and RabbitMQ's queues; meta: watchers of
the embeddable store and of etcd (needs Go); store-memory: members of a full store (QUOTA_MIB,
VALUE_BYTES); syncobj: programs for PySyncObj on both engines; histories and cycles: how fast runs
are judged; workers: one machine with several brokers; scale: thousands of partitions; tls and
acls: what they cost; commands: `quorate produce` and `consume` with 1 GB and 10 GB; large:
terabytes and slow disks (`python -m bench.large --help`); tiered: object storage (`python -m
bench.tiered --help`); console: its pages and a search; copy: backup, restore and mirror with 1 GB
and 10 GB (`python -m bench.copying --help`); delays: a delay topic with ten million records
(RECORDS; `python -m bench.delays --help`); tables: topics into Arrow (RECORDS, MEGABYTES);
faults: what clients see of a frozen, starved or killed broker, beside Apache Kafka (BUILD, SCALE);
records: the CPU time of `quorate produce` and `consume` beside kcat (SET, BUILD, ROUNDS, SCALE).
"""

import contextlib
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import click

from bench import consumers
from bench.assignments import bench_assignments
from bench.checkers.cycles import bench_cycles
from bench.checkers.histories import bench_histories
from bench.cluster import BenchCluster, client, delete_topics, running
from bench.commands import bench_commands
from bench.compaction import bench_compaction, bench_compaction_load
from bench.copying import bench_copy
from bench.counts.run import bench_counts
from bench.delays import bench_delays
from bench.faults import bench_faults
from bench.fetches import bench_sessions
from bench.frames import frame
from bench.goals.run import bench_goals
from bench.isolation.run import bench_isolation
from bench.large.console import bench_console
from bench.large.run import bench_large
from bench.markers import bench_markers
from bench.queues import bench_queues
from bench.records.run import bench_records
from bench.registry.checks import bench_schema_checks
from bench.registry.run import bench_registry
from bench.rounds import Figures, in_turn
from bench.scale import bench_scale
from bench.security.permissions import bench_permissions
from bench.security.tls import bench_tls
from bench.slow_clients import bench_slow_clients
from bench.start import bench_start
from bench.store.memory import bench_store_memory
from bench.store.meta import bench_meta
from bench.store.syncobj import bench_syncobj
from bench.storm import bench_storm
from bench.table import say
from bench.tables import bench_tables
from bench.throttled_disk import bench_throttled_disk
from bench.tiered.run import bench_tiered
from bench.workers import bench_workers
from partitions.protocol import wire

SECONDS = 5.0
IDLE_S = 60.0
SETTLE_S = 10.0
GROUPS, GROUPS_A_TOPIC = 3000, 300
CONNECTIONS = 1000


def bench_validation(cluster: BenchCluster) -> None:
    """What `log.record.validation=records` costs."""

    def measure(validation: str, number: int) -> Figures:
        cluster.configure("log.record.validation", validation)
        found = {}
        for size in (100, 1024):
            topic = f"validation-{size}-{number}"
            cluster.create_topic(topic, 6)
            before = sum(cluster.cpu_seconds())
            options = {"bootstrap": cluster.bootstrap, "topic": topic, "partitions": 6}
            made = client(mode="produce", size=size, seconds=SECONDS / 2, **options)
            used = sum(cluster.cpu_seconds()) - before
            found[f"per_second, produce {size} B"] = made["per_second"]
            found[f"brokers' us a record, {size} B"] = 1e6 * used / made["delivered"]
            delete_topics(cluster.bootstrap, [topic])
        return found

    for figure, found in in_turn(("header", "records"), measure).items():
        say(figure, **found, ratio=found["records"] / found["header"])


def bench_idle(cluster: BenchCluster) -> None:
    """CPU and memory of three brokers that nobody talks to, then with 300 partitions."""
    time.sleep(SETTLE_S)
    base = _idle(cluster, "idle")
    cluster.create_topic("idle", 300)
    time.sleep(SETTLE_S)
    more = _idle(cluster, "idle, 300 partitions more")
    say("  300 partitions cost", cpu_seconds=more - base)


def bench_groups(cluster: BenchCluster) -> None:
    """3,000 sleeping groups of three replicas: what they cost, and how fast one wakes.

    Each message goes to a partition that has slept since its last, a second before or more (the
    first to each is left out: the client then meets it for the first time, too); beside it stands
    the same with one partition, which is awake.
    """
    for number in range(GROUPS // GROUPS_A_TOPIC):
        cluster.create_topic(f"asleep-{number}", GROUPS_A_TOPIC)
    time.sleep(SETTLE_S)
    used = _idle(cluster, f"idle, {GROUPS} partitions")
    say("  of one core, each broker", percent=100 * used / IDLE_S / len(cluster.pids))
    for name, partitions in (("asleep-0", GROUPS_A_TOPIC), ("asleep-1", 1)):
        result = client(
            mode="latency",
            bootstrap=cluster.bootstrap,
            topic=name,
            partitions=partitions,
            size=100,
            messages=2 * GROUPS_A_TOPIC,
            skip=GROUPS_A_TOPIC,
            seconds=SECONDS,
        )
        state = "asleep" if partitions > 1 else "awake"
        say(f"one message, {state}", p50_us=result["p50_us"], p99_us=result["p99_us"])


def bench_connections(cluster: BenchCluster) -> None:
    """Connections that do nothing: what each costs the brokers, before and after a question."""
    before = sum(cluster.memory_mib())
    question = frame(wire.metadata.MetadataRequest(topics=[]), 1)
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(cluster.connect()) for _ in range(CONNECTIONS)]
        time.sleep(SETTLE_S)
        _say_each(cluster, "connection", before)
        for each in sockets:
            each.sendall(question)
        for each in sockets:
            with each.makefile("rb") as stream:
                stream.read(int.from_bytes(stream.read(4), "big"))
        time.sleep(SETTLE_S)
        _say_each(cluster, "connection, after Metadata", before)


def _say_each(cluster: BenchCluster, name: str, before_mib: float) -> None:
    more = sum(cluster.memory_mib()) - before_mib
    say(name, count=CONNECTIONS, kib_each=1024 * more / CONNECTIONS)


def _idle(cluster: BenchCluster, name: str) -> float:
    before = sum(cluster.cpu_seconds())
    time.sleep(IDLE_S)
    used = sum(cluster.cpu_seconds()) - before
    memory = [round(m, 1) for m in cluster.memory_mib()]
    say(name, seconds=IDLE_S, cpu_seconds=used, pss_mib=memory)
    return used


PARTS: dict[str, Callable[[BenchCluster], None]] = {
    "validation": bench_validation,
    "schema-checks": bench_schema_checks,
    "idle": bench_idle,
    "groups": bench_groups,
    "connections": bench_connections,
    "sessions": bench_sessions,
    **consumers.PARTS,
    "assignments": bench_assignments,
    "storm": bench_storm,
    "compaction-load": bench_compaction_load,
    "registry": bench_registry,
    "queues": bench_queues,
}
BY_DEFAULT = [
    "goals",
    "start",
    "compaction",
    "slow-clients",
    "isolation",
    *(part for part in PARTS if part != "queues"),
    "throttled-disk",
]

SIZED = {"histories": bench_histories, "cycles": bench_cycles}
WITHOUT_CLUSTER: dict[str, Callable[[], None]] = {
    "goals": bench_goals,
    "produce": partial(bench_goals, "produce-100", "produce-1k"),
    "consume": partial(bench_goals, "consume-1k"),
    "latency": partial(bench_goals, "latency"),
    "kafka": partial(bench_goals, "produce-100", "produce-1k", "consume-1k", "latency"),
    "transactions": partial(bench_goals, "transactions", "transaction"),
    "faults": bench_faults,
    "slow-clients": bench_slow_clients,
    "isolation": bench_isolation,
    "markers": bench_markers,
    "counts": bench_counts,
    "start": bench_start,
    "compaction": bench_compaction,
    "commands": bench_commands,
    "records": bench_records,
    "copy": bench_copy,
    "console": bench_console,
    "delays": bench_delays,
    "tables": bench_tables,
    "meta": bench_meta,
    "store-memory": bench_store_memory,
    "syncobj": bench_syncobj,
    "workers": bench_workers,
    "scale": bench_scale,
    "large": bench_large,
    "throttled-disk": bench_throttled_disk,
    "tiered": bench_tiered,
    "tls": bench_tls,
    "acls": bench_permissions,
}


@click.command(help=__doc__)
@click.argument("parts", nargs=-1, type=click.Choice([*WITHOUT_CLUSTER, *SIZED, *PARTS]))
@click.option(
    "--operations",
    type=click.IntRange(1),
    help="Of histories and cycles, run only the long history, with this size.",
)
def main(parts: tuple[str, ...], operations: int | None) -> None:
    """Each part gets a fresh quorum, which ends with this process."""
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    for part in parts or (["goals"] if os.environ.get("ROWS") else BY_DEFAULT):
        if part in SIZED:
            SIZED[part](operations)
            continue
        if part in WITHOUT_CLUSTER:
            WITHOUT_CLUSTER[part]()
            continue
        with (
            tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
            running(Path(directory)) as cluster,
        ):
            PARTS[part](cluster)


if __name__ == "__main__":
    main()
