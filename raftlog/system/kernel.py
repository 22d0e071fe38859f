"""Asks the kernel: through its files where it has them, or else through a tool."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

TOOL_S: Final = 10.0
"""Time-out of `ps` and `lsof`, which stand in for /proc."""


def read(path: str | Path) -> str:
    """A file of the kernel; empty if there is none."""
    try:
        return Path(path).read_text("utf-8", "replace")
    except OSError:
        return ""


def names(directory: str) -> list[str]:
    """The entries of a directory of the kernel; none if it cannot be listed."""
    try:
        return os.listdir(directory)
    except OSError:  # also for another user's process, or one that has just ended
        return []


def has_proc() -> bool:
    """Whether this system has Linux's /proc."""
    return bool(read("/proc/self/stat"))


def output(*command: str) -> str:
    """What a tool prints; empty if it is not installed."""
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=TOOL_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout.decode(errors="replace")
