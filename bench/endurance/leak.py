"""Runs `quorate` with a leak or a slowdown, which a run must find.

The arguments are the kind, the data directory, the length of the run in seconds, and then those of
`quorate`.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from runpy import run_module
from threading import Thread

EVERY_S = 0.1
LEAKED_BYTES = 2048
SLOWDOWN_CORES = 0.3
"""The slowdown takes this share of a core at the end of the run, in the broker that stays up."""


def _grow_a_file(directory: Path, age: float) -> None:
    """The file lies in the write-ahead log's folder, whose size swings by far more than it adds."""
    with suppress(FileNotFoundError), (directory / "wal" / "leak").open("ab") as file:
        file.write(bytes(LEAKED_BYTES))


def _spin(directory: Path, age: float) -> None:
    end = time.thread_time() + EVERY_S * SLOWDOWN_CORES * min(age, 1) ** 3
    while time.thread_time() < end:
        pass


LEAKS: dict[str, Callable[[Path, float], object]] = {
    "heap": lambda directory, age: os.urandom(50_000),
    "descriptors": lambda directory, age: os.open(os.devnull, os.O_RDONLY),
    "files": lambda directory, age: (directory / f"{time.time_ns()}.leak").touch(),
    "disk": _grow_a_file,
    "slowdown": _spin,
}
"""Each is called with the data directory, and the process's age as a share of the run."""


def _leak(kind: str, directory: Path, seconds: float) -> None:
    kept, began = [], time.monotonic()
    while True:
        time.sleep(EVERY_S)
        kept.append(LEAKS[kind](directory, (time.monotonic() - began) / seconds))


if __name__ == "__main__":
    arguments = sys.argv[1], Path(sys.argv[2]), float(sys.argv[3])
    Thread(target=_leak, args=arguments, daemon=True).start()
    del sys.argv[1:4]
    run_module("cli.main", run_name="__main__")
