"""Rate and peak memory of backup, restore and mirror: `python -m bench.copying [SIZE ...]`.

The yardsticks are what `quorate bench` writes and reads in the same run: backup is to reach half of
the reading, restore and mirror half of the writing. Each cluster has three brokers, so this needs
seven times SIZE of free disk. MirrorMaker 2 needs Java and Maven.
"""

from __future__ import annotations

import json
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from bench.cluster import led_topic_on, running
from bench.table import say
from cli.input.values import Amount
from jepsen.systems import kafka_jars
from metadata.input.units import BYTES
from partitions.client import Client, ClientError, TopicPartition, offsets, sockets
from raftlog import launcher
from raftlog.addresses import Address, split

SIZES = (10**9, 10**10)
TOPIC, PARTITIONS, RECORD_BYTES = "copied", 6, 1024
LOOK_S = 0.05
LIMIT_S = 3600.0
MIRROR_MAKER = "org.apache.kafka.connect.mirror.MirrorMaker"
JARS = kafka_jars.CACHE / "quorate" / "kafka-programs"
POM = Path(__file__).parents[1] / "tests/interop/programs/jars.xml"


def bench_copy(sizes: tuple[int, ...] = SIZES, *, mirrors: bool = True) -> None:
    """Each size is written to a new cluster, and copied from there."""
    for size in sizes:
        with _cluster() as source, tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
            led_topic_on(source, TOPIC, PARTITIONS)
            writes, reads = _fill(source, size // RECORD_BYTES)
            count = _records(source)
            name, megabytes = f"{size / 1e9:.3g} GB", count * RECORD_BYTES / 1e6
            say(f"quorate bench, {name}", writes_mb_per_second=writes, reads_mb_per_second=reads)
            create = launcher.quorate("backup", "create", folder, "-b", source, "-o", "json")
            _say(f"backup, {name}", megabytes, reads, *_timed(create))
            again = json.loads(subprocess.run(create, stdout=subprocess.PIPE, check=True).stdout)
            say("  again, without news", bytes_read=again["bytes"])
            with _cluster() as target:
                figures = _timed(launcher.quorate("backup", "restore", folder, "-b", target))
                if _records(target) != count:
                    raise SystemExit("the restore lacks records")
                _say(f"restore, {name}", megabytes, writes, *figures)
            for program, command in _MIRRORS.items() if mirrors else ():
                with _cluster() as target:
                    try:
                        arguments = command(source, target, Path(folder))
                    except kafka_jars.Missing as error:
                        say(f"{program}, {name}", not_run=str(error))
                        continue
                    figures = _timed(arguments, _share_of(target, count))
                    _say(f"{program}, {name}", megabytes, writes, *figures)


def _mirror(source: str, target: str, folder: Path) -> list[str]:
    return launcher.quorate("mirror", "run", "--from", source, "-b", target)


def _mirror_maker(source: str, target: str, folder: Path) -> list[str]:
    kafka_jars.install(POM, JARS)
    settings = {
        "clusters": "a,b",
        "a.bootstrap.servers": source,
        "b.bootstrap.servers": target,
        "a->b.enabled": "true",
        "a->b.topics": TOPIC,
        "tasks.max": PARTITIONS,
        "replication.factor": 3,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
    }
    file = folder / "mirror.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return ["java", "-Xmx1g", "-cp", f"{JARS}/*", MIRROR_MAKER, str(file)]


_MIRRORS = {"mirror": _mirror, "MirrorMaker 2": _mirror_maker}


@contextmanager
def _cluster() -> Iterator[str]:
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        running(Path(directory)) as cluster,
    ):
        yield cluster.bootstrap


def _fill(bootstrap: str, count: int) -> tuple[float, float]:
    """The MB a second at which `quorate bench` writes the topic, and reads it."""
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
    """Seconds and peak MiB of a command. One that keeps running is timed from the first record that
    it has `copied` to the last, so that the start of a JVM does not count."""
    began_s, peak_kib, share = time.monotonic(), 0, 0.0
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
                if copied is not None and not share:
                    began_s = time.monotonic()
                time.sleep(LOOK_S)
                share = 0.0 if copied is None else copied()
            seconds, code = time.monotonic() - began_s, process.poll()
        finally:
            process.kill()
        if share < 1 and (copied is not None or code != 0):
            said.seek(0)
            raise SystemExit(f"{' '.join(command)} has failed: {said.read().decode()[-2000:]}")
    return seconds, peak_kib / 1024


def _say(name: str, megabytes: float, yardstick: float, seconds: float, peak_mib: float) -> None:
    rate = megabytes / seconds
    say(name, mb_per_second=rate, of_bench=rate / yardstick, seconds=seconds, peak_mib=peak_mib)


@click.command(help=__doc__)
@click.argument("sizes", nargs=-1, type=Amount(BYTES, 10**6))
@click.option("--no-mirrors", is_flag=True, help="Only backup and restore.")
def main(sizes: tuple[int, ...], no_mirrors: bool) -> None:
    """Measure at the given sizes."""
    bench_copy(sizes or SIZES, mirrors=not no_mirrors)


if __name__ == "__main__":
    main()
