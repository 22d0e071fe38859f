"""Finds and signals all processes of a node, even those in other groups and sessions.

PostgreSQL, for example, has such processes. A node consists of the process group of its first
process, and all descendants. An orphan is found by its marker: a unique number set as its limit on
file locks, which Linux does not enforce but children inherit. Unlike the environment, the limit is
not cleared or overwritten with a process title. Without /proc, `ps` lists the processes, and there
is no marker.

This module runs alone when a run has been killed, so it only uses the standard library:

    python process_tree.py MARK_BASE PID...
"""

from __future__ import annotations

import os
import resource
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final, Literal, NamedTuple

State = Literal["running", "paused", "down"]
MARKER: Final = '{ ulimit -S -w "$mark" || ulimit -S -x "$mark"; } 2>/dev/null'
"""Shell code that gives a shell and its descendants the marker `$mark`. dash and bash use different
`ulimit` options for that limit."""
SIGNAL_S: Final = 5.0
"""How long to wait for paused or killed processes to stop or exit."""
BRIEF_STOP_S: Final = 0.5
"""How long processes get to stop on SIGSTOP before SIGTERM is sent. The wait is short because
processes of other users cannot be signalled, and so never stop."""
POLL_S: Final = 0.005
_STILL: Final = frozenset("TtDZ")
"""A process in one of these states makes no progress: it is stopped (T, t), is a zombie (Z), or
waits in the kernel (D), which it does not leave while a SIGSTOP is pending."""
_RLIMIT_LOCKS: Final = 10
_marking: Final = threading.Lock()


@contextmanager
def marking(marker: int) -> Iterator[None]:
    """Give `marker` to the processes that are started inside the `with` block (Linux only)."""
    with _marking, ExitStack() as stack:
        if sys.platform == "linux":
            before = resource.getrlimit(_RLIMIT_LOCKS)
            with suppress(ValueError):  # There is a hard limit.
                resource.setrlimit(_RLIMIT_LOCKS, (marker, before[1]))
                stack.callback(resource.setrlimit, _RLIMIT_LOCKS, before)
        yield


class _Process(NamedTuple):
    pid: int
    state: str
    parent: int
    group: int


def _read(path: str) -> str:
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read(8192).decode("latin-1")
    except OSError:  # the process has ended
        return ""


def _processes() -> Iterator[_Process]:
    """Iterate over the processes of this machine that have not exited."""
    if not _read("/proc/self/stat"):
        command = ["ps", "-A", "-o", "pid=", "-o", "state=", "-o", "ppid=", "-o", "pgid="]
        listed = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
        for pid, state, parent, group in map(str.split, listed.stdout.splitlines()):
            if state[0] != "Z":
                yield _Process(int(pid), state[0].replace("U", "D"), int(parent), int(group))
        return
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        fields = _read(f"/proc/{pid}/stat").rpartition(")")[2].split()
        if fields and (fields[0] not in "ZX" or int(fields[17]) > 1):  # other threads may be left
            yield _Process(int(pid), fields[0], int(fields[1]), int(fields[2]))


class _Census:
    """Scans all processes and their resource limits, and shares each scan between threads.

    Threads that ask during one scan share the next, so that killing the processes of a thousand
    nodes does not take a thousand scans.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._begun = self._completed = 0
        self._found: dict[_Process, str] = {}

    def take(self) -> dict[_Process, str]:
        # A scan that began before this call may miss new processes, so only a later one will do.
        too_old = self._begun
        with self._lock:
            if self._completed <= too_old:
                self._begun += 1
                self._found = {each: _read(f"/proc/{each.pid}/limits") for each in _processes()}
                self._completed = self._begun
            return self._found


_census: Final = _Census()


def is_stopped(pid: int) -> bool:
    """Return whether a signal has stopped this one process."""
    return any(each.pid == pid and each.state in "Tt" for each in _processes())


def _send(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):  # `state` shows what is left
            os.kill(pid, number)


class ProcessTree:
    """The descendants of `root`, the leader of a process group, which may have exited."""

    def __init__(self, root: int, marker: int) -> None:
        self._root = root
        self._marker = f" {marker} "
        self._included: set[int] = set()

    def include(self, *pids: int) -> None:
        """Count these processes in while they run, even without the process group or the marker."""
        self._included.update(pids)

    def _members(self) -> dict[int, str]:
        """Return the state of each process of the tree by its id, parents first."""
        found: dict[int, str] = {}
        limits = _census.take()
        others = [each for each in limits if each.group]
        new = [each for each in others if self._is_own(each, limits[each])]
        while new:
            found.update((each.pid, each.state) for each in new)
            others = [each for each in others if each.pid not in found]
            new = [each for each in others if each.parent in found or each.group in found]
        self._included.intersection_update(found)
        return found

    def _is_own(self, process: _Process, limits: str) -> bool:
        return (
            process.group == self._root or process.pid in self._included or self._marker in limits
        )

    def state(self) -> State:
        """Return `down` if no process is left, `paused` if all are stopped, and else `running`."""
        states = set(self._members().values())
        if not states:
            return "down"
        return "paused" if states <= _STILL and not states.isdisjoint("Tt") else "running"

    def pause(self) -> None:
        """Send SIGSTOP, also to processes that are forked meanwhile, and wait for its effect."""
        self._stop()

    def _stop(self, patience_s: float = SIGNAL_S) -> list[int]:
        _send([-self._root], signal.SIGSTOP)
        told: set[int] = set()
        deadline = time.monotonic() + patience_s
        while True:
            members = self._members()
            moving = [
                pid
                for pid, state in members.items()
                if state not in "TtZ" and (state != "D" or pid not in told)
            ]
            if not moving or time.monotonic() > deadline:
                return list(members)
            _send(moving, signal.SIGSTOP)
            told.update(moving)
            time.sleep(POLL_S)

    def resume(self) -> None:
        """Resume all processes of the tree with SIGCONT, children first."""
        _send(reversed(self._members()), signal.SIGCONT)

    def terminate(self) -> None:
        """Send SIGTERM to all processes.

        They are stopped meanwhile, because a newly forked child could otherwise miss the signal.
        """
        members = self._stop(BRIEF_STOP_S)
        self.include(*members)
        _send(members, signal.SIGTERM)
        _send(reversed(members), signal.SIGCONT)

    def kill(self) -> None:
        """Send SIGKILL to all processes, and wait until they are gone.

        All are stopped first, so that none forks, or reacts to the exit of another.
        """
        members = self._stop()
        deadline = time.monotonic() + SIGNAL_S
        while members and time.monotonic() < deadline:
            _send(reversed(members), signal.SIGKILL)
            time.sleep(POLL_S)
            members = list(self._members())


if __name__ == "__main__":
    for _root in map(int, sys.argv[2:]):
        ProcessTree(_root, int(sys.argv[1]) + _root).kill()
