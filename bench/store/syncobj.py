"""A counter written for PySyncObj, on our quorum and on PySyncObj's own engine, in turn.

Three members of each on this machine. PySyncObj writes nothing to the disk here, and never syncs:
so ours is measured with and without that.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from bench.table import say
from raftlog import free_ports

ROUNDS = 3
SECONDS = 3.0
BURST = 10_000
OURS, THEIRS = "metadata.syncobj", "pysyncobj"
ENGINES: dict[str, tuple[str, dict[str, Any]]] = {
    "ours": (OURS, {}),
    "ours, not synced": (OURS, {"fsync": False}),
    "PySyncObj": (THEIRS, {}),
    "PySyncObj, no batches": (THEIRS, {"appendEntriesUseBatch": False}),
}
Member = subprocess.Popen[str]


@contextmanager
def members(directory: Path, engine: str, settings: dict[str, Any]) -> Iterator[list[Member]]:
    """Three, which serve."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]
    with ExitStack() as stack:
        started = []
        for number, address in enumerate(addresses):
            own = json.dumps(dict(settings, directory=str(directory / str(number))))
            command = [sys.executable, "-m", "bench.store.counter", engine, own, address]
            process = subprocess.Popen(
                [*command, *addresses], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            )
            stack.callback(process.wait)
            stack.callback(process.terminate)
            started.append(process)
        for process in started:
            read(process)
        yield started


def read(member: Member) -> dict[str, float]:
    """What it says next."""
    assert member.stdout is not None
    line = member.stdout.readline()
    if not line:
        raise SystemExit("a member has ended")
    answer: dict[str, float] = json.loads(line)
    return answer


def ask(member: Member, name: str, argument: float) -> dict[str, float]:
    """Have it measure."""
    print(name, argument, file=member.stdin, flush=True)
    return read(member)


def bench_syncobj() -> None:
    """Medians of three rounds, each in another member."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-syncobj-") as name, ExitStack() as stack:
        running = {
            each: stack.enter_context(members(Path(name) / each, *with_settings))
            for each, with_settings in ENGINES.items()
        }
        found: dict[str, list[tuple[float, float]]] = {each: [] for each in running}
        for member in range(ROUNDS):
            for each, started in running.items():
                one = ask(started[member], "once", SECONDS)["p50_us"]
                found[each].append((one, ask(started[member], "burst", BURST)["per_second"]))
    for each, rounds in found.items():
        p50_us, per_second = (median(figures) for figures in zip(*rounds, strict=True))
        say(each, inc_p50_us=p50_us, burst_per_second=per_second)
