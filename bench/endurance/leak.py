"""Plants a leak or a slowdown in a broker's process, which a run must find."""

import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Thread

EVERY_S = 0.1
LEAKED_BYTES = 2048
SLOWDOWN_SHARE = 0.5
"""At the end of the run, the broker that stays up spins for this share of `EVERY_S` at a time."""


def _grow_a_file(directory: Path, age: float) -> None:
    """The file lies in the write-ahead log's folder, whose size swings by far more than it adds."""
    with suppress(FileNotFoundError), (directory / "wal" / "leak").open("ab") as file:
        file.write(bytes(LEAKED_BYTES))


def _spin(directory: Path, age: float) -> None:
    """It begins in the last third of the run, after the period that the end is compared with."""
    end = time.thread_time() + EVERY_S * SLOWDOWN_SHARE * min(3 * age - 2, 1)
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


def plant(kind: str, directory: Path, seconds: float) -> None:
    """Start a thread that leaks until the process ends. `seconds` is the length of the run."""
    Thread(target=_leak, args=(kind, directory, seconds), daemon=True).start()
