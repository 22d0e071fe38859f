"""Finds out when processes start and exit, and which command they run."""

import os
import re
import sys
import time
from pathlib import Path
from typing import Final, NamedTuple

from raftlog.system import kernel

_IMPORTED: Final = time.time()


def start_time() -> float:
    """Return when this process started, in seconds since 1970.

    Without /proc, the time at which this module was imported is used instead.
    """
    fields = kernel.read("/proc/self/stat").rpartition(")")[2].split()
    for line in kernel.read("/proc/stat").splitlines():
        if fields and line.startswith("btime "):
            return int(line.split()[1]) + int(fields[19]) / os.sysconf("SC_CLK_TCK")
    return _IMPORTED


def can_preload() -> bool:
    """Return whether LD_PRELOAD can replace functions of the C library, which it cannot on
    macOS."""
    return sys.platform != "darwin"


def mount_namespace() -> int | None:
    """Return the id of this thread's mount namespace, or None on a system that has none."""
    try:
        return os.stat("/proc/thread-self/ns/mnt").st_ino
    except OSError:
        return None


def exit_descriptor(pid: int) -> int | None:
    """Open a pidfd, which becomes readable when the child exits. If it is None, poll the child."""
    try:
        return os.pidfd_open(pid)
    except AttributeError, OSError:
        return None


class RunningProcess(NamedTuple):
    """The name, parent process id and command line of a running process."""

    name: str
    parent: int
    arguments: list[str]


def describe(pid: int) -> RunningProcess | None:
    """Return the name, parent and arguments of process `pid`, or None if it cannot be found."""
    if kernel.has_proc():
        # The name is in parentheses, and may contain anything. The state and the parent follow.
        name, _, rest = kernel.read(f"/proc/{pid}/stat").partition("(")[2].rpartition(")")
        arguments = kernel.read(f"/proc/{pid}/cmdline").split("\0")[:-1]
        return RunningProcess(name, int(rest.split()[1]), arguments) if rest else None
    words = kernel.output("ps", "-ww", "-o", "ppid=", "-o", "args=", "-p", str(pid)).split()
    return RunningProcess(Path(words[1]).name, int(words[0]), words[1:]) if words[1:] else None


def cpu_throttling(root: Path = Path("/")) -> dict[str, tuple[int, int]]:
    """Return (periods, throttled periods) so far, for this process's cgroup and its ancestors."""
    found = {}
    for group in kernel.cgroups("cpu", root):
        text = kernel.read(group / "cpu.stat")
        if counts := re.search(r"nr_periods (\d+)\s+nr_throttled (\d+)", text):
            found[str(group)] = int(counts[1]), int(counts[2])
    return found
