"""Peak memory and rate of `quorate produce` and `consume`: `python -m bench.commands [SIZE ...]`.

One broker without fsync, so that the commands do most of the work. It needs SIZE of free disk.
"""

import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import IO

import click

from bench.cluster import running, topic_on
from bench.table import say
from cli.input.values import Amount
from metadata.input.units import BYTES

SIZES = (10**9, 10**10)
LINE_BYTES = 1000
LOOK_S = 0.05


def bench_commands(sizes: tuple[int, ...] = SIZES, line_bytes: int = LINE_BYTES) -> None:
    """Each size goes through a pipe into a new broker, and is read back."""
    for size in sizes:
        with (
            tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
            running(Path(directory), "--nodes=1", "--unsafe-no-fsync") as cluster,
        ):
            topic_on(cluster.bootstrap, "lines", 1, 1)
            count, at = size // line_bytes, ("lines", "-b", cluster.bootstrap)
            _measure(("produce", *at), count, line_bytes)
            _measure(("consume", *at, "--until-end"), count, line_bytes)


def _measure(arguments: tuple[str, ...], count: int, line_bytes: int) -> None:
    began, peak_kib = time.monotonic(), 0
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(
            [sys.executable, "-m", "cli.main", *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=errors,
        ) as process,
    ):
        fed = count if arguments[0] == "produce" else 0
        feeder = threading.Thread(target=_feed, args=(process.stdin, fed, line_bytes))
        feeder.start()
        while not (ended := os.wait4(process.pid, os.WNOHANG))[0]:
            # ru_maxrss would include the memory of this process, from before the exec.
            peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())
            peak_kib = int(peak[1]) if peak else peak_kib
            time.sleep(LOOK_S)
        feeder.join()
        errors.seek(0)
        said = errors.read().decode()
    if ended[1] or not re.search(rf"^{count} records", said, re.MULTILINE):
        raise SystemExit(f"quorate {arguments[0]} did not pass {count} records: {said[-2000:]}")
    say(
        f"quorate {arguments[0]}, {count * line_bytes / 1e9:.3g} GB",
        peak_mib=peak_kib / 1024,
        mb_per_second=count * line_bytes / 1e6 / (time.monotonic() - began),
        cpu_seconds=ended[2].ru_utime + ended[2].ru_stime,
    )


def _feed(pipe: IO[bytes], count: int, line_bytes: int) -> None:
    line, step = b"x" * (line_bytes - 1) + b"\n", max(1, 2**20 // line_bytes)
    block = line * step
    with suppress(BrokenPipeError), pipe:
        for _ in range(count // step):
            pipe.write(block)
        pipe.write(line * (count % step))


@click.command(help=__doc__)
@click.argument("sizes", nargs=-1, type=Amount(BYTES, 1))
@click.option("--line", "line_bytes", type=Amount(BYTES, 2, 900_000), default=LINE_BYTES)
def main(sizes: tuple[int, ...], line_bytes: int) -> None:
    """Measure at the given sizes."""
    bench_commands(sizes or SIZES, line_bytes)


if __name__ == "__main__":
    main()
