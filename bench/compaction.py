"""Compaction: its speed and memory, and what it costs producers on the same machine."""

import os
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from bench.cluster import BenchCluster, client, cpu_of
from bench.table import say
from partitions.broker.storage.compaction.job import (
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from partitions.broker.storage.compaction.messages import decode_result, encode_job
from partitions.protocol.records import Record, build_batch
from raftlog import launcher
from raftlog.framing import PREFIX, PREFIX_BYTES

LOG_BYTES = 1_000_000_000
KEYS = 100_000
BATCH_BYTES = 16 * 1024
SEGMENT_BYTES = 256 * 1024 * 1024
DIRECTORY = "log"
TOPIC = "compacted"
MESSAGES = 500_000
SECONDS = 5.0


def bench_compaction() -> None:
    """1 GB with 100,000 keys, in a compaction process on an idle machine."""
    for size in (1024, 100):
        with tempfile.TemporaryDirectory(prefix="quorate-bench-") as root:
            _compact(root, size, _write(Path(root), size))


def _write(root: Path, size: int) -> tuple[CompactionSource, ...]:
    """The files of a log whose records have `size` bytes."""
    (root / DIRECTORY).mkdir()
    count, offset, found = BATCH_BYTES // size, 0, []
    value, timestamp = os.urandom(size - 20), 1_700_000_000_000
    while offset * size < LOG_BYTES:
        path, base, written = f"{DIRECTORY}/{offset:020d}.log", offset, 0
        with (root / path).open("wb") as file:
            while written < SEGMENT_BYTES and offset * size < LOG_BYTES:
                keys = [b"key-%06d" % random.randrange(KEYS) for _ in range(count)]
                records = [Record(key=key, value=value) for key in keys]
                written += file.write(
                    build_batch(records, base_timestamp=timestamp, base_offset=offset)
                )
                offset += count
        found.append(CompactionSource(path, base, offset, written))
    return tuple(found)


def _compact(root: str, size: int, sources: tuple[CompactionSource, ...]) -> None:
    now_ms = time.time_ns() // 1_000_000
    job = CompactionJob(
        DIRECTORY, sources, 0, (), 1, now_ms, 0, SEGMENT_BYTES, 128 << 20, float("inf")
    )
    command = launcher.command("partitions.broker.storage.compaction.process", root)
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdin is not None
    assert process.stdout is not None
    begin = time.perf_counter()
    process.stdin.write(encode_job(job))
    process.stdin.flush()
    (length,) = PREFIX.unpack(process.stdout.read(PREFIX_BYTES))
    result = decode_result(process.stdout.read(length))
    took = time.perf_counter() - begin
    cpu = cpu_of(process.pid)
    status = Path(f"/proc/{process.pid}/status").read_text()
    process.stdin.close()
    process.wait()
    assert isinstance(result, CompactionResult), result
    say(
        f"compact 1 GB of {size} B records",
        mb_per_second=sum([source.size for source in sources]) / took / 1e6,
        cpu_seconds=cpu,
        peak_mib=int(status.partition("VmHWM:")[2].split()[0]) / 1024,
        kept=result.records_kept,
    )


def bench_compaction_load(cluster: BenchCluster) -> None:
    """Producers, before and while all three brokers compact 500 MB."""
    settings = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1"}
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic(TOPIC, 1, 3, config=settings)])[TOPIC].result(30)
    _fill(cluster)
    cluster.create_topic("load", 6)
    before = _load(cluster)
    command = [sys.executable, "-m", "cli.main", "topic", "compact", TOPIC, "--now"]
    with subprocess.Popen(
        [*command, "-b", cluster.bootstrap], stdout=subprocess.DEVNULL
    ) as process:
        meanwhile = _load(cluster)
        say("compaction was at work until the end", yes=process.poll() is None)
    for name, value in before.items():
        say(name, before=value, meanwhile=meanwhile[name], ratio=meanwhile[name] / value)


def _fill(cluster: BenchCluster) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 5})
    value = os.urandom(1000)
    for _ in range(MESSAGES):
        key = b"%d" % random.randrange(KEYS)
        while True:
            try:
                producer.produce(TOPIC, value, key)
                break
            except BufferError:
                producer.poll(0.1)
    producer.flush()


def _load(cluster: BenchCluster) -> dict[str, float]:
    options = {"bootstrap": cluster.bootstrap, "topic": "load", "partitions": 6, "size": 1024}
    flow = client(mode="produce", seconds=SECONDS, **options)
    single = client(mode="latency", seconds=SECONDS, **options)
    return {"produce, MB/s": flow["mb_per_second"], "one in flight, p99 us": single["p99_us"]}
