"""What a long `--follow` costs: `python -m bench.backup_history [DAYS]`.

The history is generated: a recovery point every 20 s, each with one new record in one partition of
a real cluster's topic. The commands run on a tenth of DAYS and on all of them, in a folder. Their
processor time is counted after the imports, and their memory is that of the whole process.
"""

import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import click
from msgspec.structs import replace

from bench.table import say
from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.model import CopyChunk, OffsetSpan
from partitions.object_stores.folder import Folder
from partitions.protocol.records import Record, build_batch
from raftlog import launcher

DAYS, CYCLE_MS, DAY_MS = 30.0, 20_000, 86_400_000
TOPIC = "followed"
_MEASURE = "from bench.backup_history import measure; measure()"


def generate(root: Path, last: RecoveryPoint) -> None:
    """Write a cycle for each record of a point's only partition, up to the point's time."""
    ((topic, place, copy, span),) = last.partitions()
    folder = layout.folder_of(place, copy.generation)
    _write(root / layout.VERSION_KEY, layout.VERSION_DATA)
    for offset in range(span.end):
        time_ms = last.description.taken_ms - (span.end - offset) * CYCLE_MS
        batch = build_batch([Record(value=bytes(100))], base_timestamp=time_ms, base_offset=offset)
        chunk = CopyChunk(offset, offset + 1, bytes(batch), times=(time_ms, time_ms))
        _write(root / layout.segment_key(folder, chunk), chunk.batches)
        topics = [replace(topic, partitions=[OffsetSpan(0, offset + 1)])]
        point = replace(
            last, description=replace(last.description, taken_ms=time_ms, topics=topics)
        )
        key, data = layout.encode_point(offset + 1, point)
        _write(root / key, data)


def _write(path: Path, data: bytes) -> None:
    try:
        path.write_bytes(data)
    except FileNotFoundError:
        path.parent.mkdir(parents=True)
        path.write_bytes(data)


@contextmanager
def counting() -> Iterator[list[int]]:
    """Collect a number for each request to a folder: that of the names in its response."""
    requests: list[int] = []

    def counted(name: str) -> Any:
        method = getattr(Folder, name)

        def call(*arguments: Any) -> Any:
            result = method(*arguments)
            names = result.objects if name == "list" else result if name == "folders" else ()
            requests.append(len(names))
            return result

        return call

    operations = {name: counted(name) for name in ("put", "get", "list", "folders", "delete")}
    with patch.multiple(Folder, **operations):
        yield requests


def measure() -> None:
    """Run `quorate backup` with this process's arguments, and print its costs as the last line."""
    import cli.copying.backups  # noqa: F401
    from cli.commands.backup.main import backup

    with counting() as requests:
        began_s = time.process_time()
        backup.main(sys.argv[1:], standalone_mode=False)
        processor_s = time.process_time() - began_s
    (peak_kib,) = re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())
    costs = {"requests": len(requests), "listed": sum(requests), "processor_ms": processor_s * 1000}
    print(json.dumps(costs | {"peak_mib": int(peak_kib) / 1024}))


def _run(command: list[str], stdin: str = "") -> str:
    return subprocess.run(
        command, input=stdin, stdout=subprocess.PIPE, text=True, check=True
    ).stdout


def _costs(days: float, folder: Path, bootstrap: str) -> dict[str, dict[str, float]]:
    cycles, url = round(days * DAY_MS / CYCLE_MS), folder / "history"
    topic, cluster = f"{TOPIC}-{cycles}", ("-b", bootstrap)
    _run(
        launcher.quorate(
            "topic", "create", topic, "-p", "1", "-r", "1", "-c", "retention.ms=-1", *cluster
        )
    )
    _run(launcher.quorate("produce", topic, *cluster), "record\n" * cycles)
    _run(launcher.quorate("backup", "create", str(folder / "model"), "--topic", topic, *cluster))
    (model,) = folder.glob("model/points/v2/**/*.gz")
    generate(url, layout.decode_point(model.name, model.read_bytes()))
    _run(launcher.quorate("produce", topic, *cluster), "news\n")
    commands = {
        "a cycle": ("create", "--topic", topic, *cluster),
        "list -n 1": ("list", "-n", "1"),
        "restore": ("restore", "--topic", f"{topic}={topic}-back", *cluster),
        "prune of half": ("prune", "--older-than", f"{round(days * DAY_MS / 2)}ms"),
    }
    return {
        name: json.loads(_run([sys.executable, "-c", _MEASURE, *words, str(url)]).splitlines()[-1])
        for name, words in commands.items()
    }


def bench_history(days: float = DAYS) -> None:
    """Print the costs at both lengths, and their ratios."""
    from bench.cluster import running

    found = []
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as data,
        running(Path(data)) as cluster,
    ):
        for length in (days / 10, days):
            with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
                found.append(_costs(length, Path(folder), cluster.bootstrap))
    for name, short in found[0].items():
        long = found[1][name]
        say(f"{name}, {days / 10:g} days", **short)
        say(f"{name}, {days:g} days", **long)
        say("  ratio", **{key: long[key] / short[key] for key in short})


@click.command(help=__doc__)
@click.argument("days", type=click.IntRange(1, 366), default=round(DAYS))
def main(days: int) -> None:
    """Measure at a tenth of the days, and at all of them."""
    bench_history(days)


if __name__ == "__main__":
    main()
