"""Runs `quorate` with a leak, which a run must find: `leak KIND DIRECTORY ARGUMENT...`."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from runpy import run_module
from threading import Thread

EVERY_S = 0.1
LEAKS: dict[str, Callable[[Path], object]] = {
    "heap": lambda directory: os.urandom(50_000),
    "descriptors": lambda directory: os.open(os.devnull, os.O_RDONLY),
    "files": lambda directory: (directory / f"{time.time_ns()}.leak").touch(),
}


def _leak(kind: str, directory: Path) -> None:
    kept = []
    while True:
        time.sleep(EVERY_S)
        kept.append(LEAKS[kind](directory))


if __name__ == "__main__":
    Thread(target=_leak, args=(sys.argv[1], Path(sys.argv[2])), daemon=True).start()
    del sys.argv[1:3]
    run_module("cli.main", run_name="__main__")
