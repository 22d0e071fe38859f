"""The interface of the machine that runs a node, and its implementation for the local machine."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final, Protocol

from jepsen.hosts.process_reaper import Reaper
from jepsen.hosts.process_tree import State

if TYPE_CHECKING:  # Machines that are reached by SSH run this module without the rest of quorate.
    from raftlog.fork_server import ChildProcess

RUN_S: Final = 240.0
OUTPUT_BYTES_MAX: Final = 1 << 20


class NodeProcess(Protocol):
    """A handle on the first process of a node, and on all processes that descend from it."""

    pid: int

    def poll(self) -> int | None:
        """Return the exit code of the node's first process, or None if it is still running."""

    def wait(self, seconds: float) -> None:
        """Wait at most this many seconds for the node's first process to exit."""

    def signal(self, name: str) -> None:
        """Send a signal, such as SIGTERM, to the process group of the node's first process."""

    def pause(self) -> None:
        """Stop all of the node's processes with SIGSTOP, and wait until they have stopped."""

    def resume(self) -> None:
        """Resume all of the node's processes with SIGCONT."""

    def kill(self) -> bool:
        """Kill all of the node's processes.

        Return False if some survive, because they belong to another user or hang in the kernel.
        """

    def state(self) -> State | None:
        """Return whether the node is running, paused or down; None if its machine cannot be
        reached."""


class Host(Protocol):
    """The machine on which a node under test runs. The methods may raise Unsuitable.

    Callers give paths as they are on the machine that controls the test. A remote host translates
    them.
    """

    is_local: bool

    def has(self, program: str) -> bool:
        """Return whether the program is in the machine's PATH."""

    def upload(self, path: Path) -> None:
        """Make a local file or directory, which is outside the test's own directory, available to
        the commands that run on the node's machine."""

    def collect(self, pattern: str) -> None:
        """Arrange that the node's files that match `pattern`, such as `1/logs/*`, are copied into
        the test's local directory when the test ends."""

    def execute(self, command: Sequence[str]) -> tuple[int, str]:
        """Run a command in the run's directory until it exits, and return its exit code and
        output."""

    def launch(self, command: Sequence[str], environment: Mapping[str, str]) -> NodeProcess:
        """Start the node, with these additional variables. Its output is added to its log."""

    def erase(self, path: Path) -> None:
        """Delete a directory."""

    def close(self) -> None:
        """Release what the test holds on the node's machine. This is called once, after the node
        has stopped."""


class LocalProcess:
    """A `NodeProcess` on this machine."""

    def __init__(self, reaper: Reaper, process: ChildProcess) -> None:
        self.pid, self.poll = process.pid, process.poll
        self._reaper, self._process = reaper, process
        tree = self._tree = reaper.tree(process.pid)
        self.pause, self.resume, self.state = tree.pause, tree.resume, tree.state

    def wait(self, seconds: float) -> None:
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(seconds)

    def signal(self, name: str) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, signal.Signals[name])

    def kill(self) -> bool:
        self._tree.kill()
        if self._tree.state() != "down":
            return False
        self._process.wait()
        if self._process.stdin is not None:
            self._process.stdin.close()
        self._reaper.forget(self.pid)
        return True


class LocalHost:
    """The `Host` of a node that runs on the same machine as the suite."""

    is_local = True

    def __init__(
        self, reaper: Reaper, directory: Path, log: Path, enter: Sequence[str] = ()
    ) -> None:
        """`enter` is a prefix for each command, such as one that enters the node's network
        namespace."""
        self._reaper, self._directory, self._log, self._enter = reaper, directory, log, enter

    def has(self, program: str) -> bool:
        return shutil.which(program) is not None

    def upload(self, path: Path) -> None:
        """Do nothing, since the file is already on this machine."""

    def collect(self, pattern: str) -> None:
        """Do nothing, since the files are already in the run's directory."""

    def execute(self, command: Sequence[str]) -> tuple[int, str]:
        with tempfile.TemporaryFile() as output:
            process = self._start(command, output, {})
            process.wait(RUN_S)
            code = process.poll()
            process.kill()
            output.seek(max(0, output.seek(0, os.SEEK_END) - OUTPUT_BYTES_MAX))
            return -signal.SIGKILL if code is None else code, output.read().decode(errors="replace")

    def launch(self, command: Sequence[str], environment: Mapping[str, str]) -> LocalProcess:
        with self._log.open("ab") as log:
            return self._start(command, log, environment)

    def _start(
        self, command: Sequence[str], log: IO[bytes], more: Mapping[str, str]
    ) -> LocalProcess:
        environment = {**os.environ, "PYTHONUNBUFFERED": "1", **more}
        process = self._reaper.start([*self._enter, *command], log, self._directory, environment)
        return LocalProcess(self._reaper, process)

    def erase(self, path: Path) -> None:
        shutil.rmtree(path, ignore_errors=True)

    def close(self) -> None:
        """Do nothing, since a local host holds no resources of its own."""
