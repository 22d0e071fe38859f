"""Rate and peak memory of backup, restore and mirror: `python -m bench.copying [SIZE ...]`.

The yardsticks are what `quorate bench` writes and reads in the same run: backup is to reach half of
the reading, restore and mirror half of the writing. The source topic has one replica, because only
leaders are read. The targets have three, and so has the topic on which writing is measured, with at
most 1 GB. What a part has written is deleted before the next, so this needs a little more than four
times SIZE of free disk. MirrorMaker 2 needs Java and Maven.
"""

import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from shutil import disk_usage, rmtree

import click

from bench.backup_history import bench_history
from bench.cluster import led_topic_on, running
from bench.table import say
from cli.input.values import Amount
from jepsen.systems import kafka_jars
from metadata.input.units import BYTES
from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets, sockets
from raftlog import launcher
from raftlog.addresses import Address, split

SIZES = (10**9, 10**10)
TOPIC, PARTITIONS, REPLICAS, RECORD_BYTES = "copied", 6, 3, 1024
YARDSTICK_BYTES = 10**9
SPARE_BYTES = 2 * 10**9
"""Disk for the write-ahead logs, and for the headers of records."""
LOOK_S = 0.05
LIMIT_S = 3600.0
MIRROR_MAKER = "org.apache.kafka.connect.mirror.MirrorMaker"
JARS = kafka_jars.CACHE / "quorate" / "kafka-programs"
POM = Path(__file__).parents[1] / "tests/interop/programs/jars.xml"
_Command = Callable[[str, str, Path], list[str]]
"""Returns a mirror's command line for a source, a target and a folder for its settings."""


def bench_copy() -> None:
    """Measure the cost of a long history, and then the rates."""
    bench_history()
    bench_rates()


def bench_rates(
    sizes: tuple[int, ...] = SIZES, *, mirrors: bool = True, mirror_maker: bool = True
) -> None:
    """Each size is written to a new cluster, and copied from there."""
    programs: dict[str, _Command] = {"mirror": _mirror} if mirrors else {}
    if mirrors and mirror_maker:
        programs["MirrorMaker 2"] = _mirror_maker
    needed, free = (REPLICAS + 1) * max(sizes) + SPARE_BYTES, disk_usage(tempfile.gettempdir()).free
    if free < needed:
        raise SystemExit(f"this needs {needed / 1e9:.0f} GB of disk, and {free / 1e9:.0f} are free")
    for size in sizes:
        with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
            _bench_size(size, Path(folder), programs)


def _bench_size(size: int, folder: Path, programs: Mapping[str, _Command]) -> None:
    name, backup = f"{size / 1e9:.3g} GB", folder / "backup"
    with _cluster() as cluster:
        writes, _ = _fill(cluster, min(size, YARDSTICK_BYTES), REPLICAS)
    disk = _disk_rate(folder / "plain", min(size, YARDSTICK_BYTES))
    with _cluster() as source:
        _, reads = _fill(source, size, 1)
        count = _records(source)
        megabytes = count * RECORD_BYTES / 1e6
        say(f"quorate bench, {name}", writes_mb_per_second=writes, reads_mb_per_second=reads)
        say("  a plain file, synced", writes_mb_per_second=disk)
        create = launcher.quorate("backup", "create", str(backup), "-b", source, "-o", "json")
        _say(f"backup, {name}", megabytes, reads, *_timed(create))
        again = json.loads(subprocess.run(create, stdout=subprocess.PIPE, check=True).stdout)
        say("  again, without news", bytes_read=again["bytes"])
        if programs:
            rmtree(backup)  # the mirrors need its space
            for program, command in programs.items():
                with _cluster() as target:
                    try:
                        arguments = command(source, target, folder)
                    except kafka_jars.MissingTool as error:
                        say(f"{program}, {name}", not_run=str(error))
                        continue
                    figures = _timed(arguments, _share_of(target, count))
                    _say(f"{program}, {name}", megabytes, writes, *figures)
            _timed(create)
    with _cluster() as target:
        options = ("--topic", TOPIC, "--replication-factor", str(REPLICAS), "-b", target)
        figures = _timed(launcher.quorate("backup", "restore", str(backup), *options))
        if _records(target) != count:
            raise SystemExit("the restore lacks records")
        _say(f"restore, {name}", megabytes, writes, *figures)


def _mirror(source: str, target: str, folder: Path) -> list[str]:
    return launcher.quorate("mirror", "run", "--from", source, "-b", target, "-r", str(REPLICAS))


def _mirror_maker(source: str, target: str, folder: Path) -> list[str]:
    kafka_jars.install(POM, JARS)
    settings = {
        "clusters": "a,b",
        "a.bootstrap.servers": source,
        "b.bootstrap.servers": target,
        "a->b.enabled": "true",
        "a->b.topics": TOPIC,
        "tasks.max": PARTITIONS,
        "replication.factor": REPLICAS,
        "b.producer.batch.size": 1_000_000,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
    }
    file = folder / "mirror.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return ["java", "-Xmx1g", "-cp", f"{JARS}/*", MIRROR_MAKER, str(file)]


@contextmanager
def _cluster() -> Iterator[str]:
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        running(Path(directory)) as cluster,
    ):
        yield cluster.bootstrap


def _disk_rate(path: Path, size: int) -> float:
    """The MB a second at which the disk takes one file, which bounds a backup to a folder."""
    block = os.urandom(10**6)
    os.sync()
    began_s = time.monotonic()
    with path.open("wb", buffering=0) as file:
        written = sum([file.write(block) for _ in range(size // len(block))])
        os.fsync(file.fileno())
    seconds = time.monotonic() - began_s
    path.unlink()
    return written / 1e6 / seconds


def _fill(bootstrap: str, size: int, replicas: int) -> tuple[float, float]:
    """The MB a second at which `quorate bench` writes a new topic, and reads it."""
    led_topic_on(bootstrap, TOPIC, PARTITIONS, replicas)
    count = size // RECORD_BYTES
    options = f"--topic {TOPIC} --write --num-records {count} --record-size {RECORD_BYTES}"
    options += f" --throughput -1 --rounds 1 --warmup 0 -o json -b {bootstrap}"
    command = launcher.quorate("bench", *options.split())
    printed = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    (found,) = json.loads(printed)["clusters"]
    return found["produce"]["mb_per_second"], found["consume"]["mb_per_second"]


def _records(bootstrap: str) -> int:
    """Those of the topic; none while it does not exist."""
    client = Client(
        sockets.Sockets("bench"), [Address(*split(bootstrap.split(",", maxsplit=1)[0]))]
    )
    wanted = {TopicPartition(TOPIC, number): offsets.LATEST for number in range(PARTITIONS)}
    try:
        ends = sockets.run(offsets.list_offsets(client, wanted))
    finally:
        client.close()
    return sum([end.offset for end in ends.values() if not isinstance(end, ClientError)])


def _share_of(bootstrap: str, count: int) -> Callable[[], float]:
    return lambda: _records(bootstrap) / count


def _timed(command: list[str], copied: Callable[[], float] | None = None) -> tuple[float, float]:
    """Seconds and peak MiB of a command. One that keeps running is timed from the first share that
    it has `copied` to the last, and scaled to the whole, so the start of a JVM does not count."""
    os.sync()  # what earlier parts have written or deleted would still keep the disk busy
    began_s, peak_kib, share, untimed = time.monotonic(), 0, 0.0, 0.0
    give_up_s = began_s + LIMIT_S
    with (
        tempfile.TemporaryFile() as said,
        subprocess.Popen(command, stdout=said, stderr=said) as process,
    ):
        try:
            while share < 1 and process.poll() is None and time.monotonic() < give_up_s:
                status = Path(f"/proc/{process.pid}/status").read_text()
                peak = re.search(r"VmHWM:\s*(\d+)", status)
                peak_kib = int(peak[1]) if peak else peak_kib
                if copied is not None and not untimed:
                    began_s, untimed = time.monotonic(), share
                time.sleep(LOOK_S)
                share = 0.0 if copied is None else copied()
            seconds, code = time.monotonic() - began_s, process.poll()
        finally:
            process.kill()
        if share < 1 and (copied is not None or code != 0):
            said.seek(0)
            raise SystemExit(f"{' '.join(command)} has failed: {said.read().decode()[-2000:]}")
    return seconds / (1 - untimed), peak_kib / 1024


def _say(name: str, megabytes: float, yardstick: float, seconds: float, peak_mib: float) -> None:
    rate = megabytes / seconds
    say(name, mb_per_second=rate, of_bench=rate / yardstick, seconds=seconds, peak_mib=peak_mib)


@click.command(help=__doc__)
@click.argument("sizes", nargs=-1, type=Amount(BYTES, 10**6))
@click.option("--no-mirrors", is_flag=True, help="Only backup and restore.")
@click.option("--no-mirror-maker", is_flag=True, help="All but MirrorMaker 2.")
def main(sizes: tuple[int, ...], no_mirrors: bool, no_mirror_maker: bool) -> None:
    """Measure at the given sizes."""
    bench_rates(sizes or SIZES, mirrors=not no_mirrors, mirror_maker=not no_mirror_maker)


if __name__ == "__main__":
    main()
