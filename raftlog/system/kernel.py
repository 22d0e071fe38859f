"""Reads the kernel's files in /proc and /sys, and runs tools such as `ps` where those are
missing."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

TOOL_S: Final = 10.0
"""`ps` and `lsof`, which stand in for /proc, are given this many seconds."""


def read(path: str | Path) -> str:
    """Return the text of a kernel file, as in /proc, or "" if it cannot be read."""
    try:
        return Path(path).read_text("utf-8", "replace")
    except OSError:
        return ""


def cgroups(controller: str, root: Path) -> Iterator[Path]:
    """Yield the folders of this process's cgroup and its ancestors, in cgroups v1 and v2."""
    for line in read(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers or controller in controllers.split(","):
            own = Path(path.lstrip("/"))
            yield from [root / "sys/fs/cgroup" / controllers / each for each in (own, *own.parents)]


def names(directory: str) -> list[str]:
    """Return the names in a kernel directory, as in /proc, or an empty list if it cannot be
    listed."""
    try:
        return os.listdir(directory)
    except OSError:  # also for another user's process, or one that has just ended
        return []


def has_proc() -> bool:
    """Return whether this system has Linux's /proc."""
    return bool(read("/proc/self/stat"))


def output(*command: str) -> str:
    """Run a tool and return its standard output, or "" if it is not installed or times out."""
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=TOOL_S, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return ""
    return done.stdout.decode(errors="replace")
