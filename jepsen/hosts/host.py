"""The interface of a node's machine, and this machine as one."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, Protocol

from jepsen.hosts.process_reaper import Reaper
from jepsen.hosts.process_tree import State

RUN_S: Final = 240.0
OUTPUT_BYTES_MAX: Final = 1 << 20


class NodeProcess(Protocol):
    """The first process of a node, and all that it has started."""

    pid: int

    def poll(self) -> int | None:
        """The exit code of the first one, without waiting."""

    def wait(self, seconds: float) -> None:
        """Wait at most this long for the end of the first one."""

    def signal(self, name: str) -> None:
        """Send a signal, such as SIGTERM, to its process group."""

    def pause(self) -> None:
        """See `ProcessTree`."""

    def resume(self) -> None:
        """See `ProcessTree`."""

    def kill(self) -> bool:
        """False if some are left: another user's, or hung in the kernel."""

    def state(self) -> State | None:
        """None if the machine cannot be asked."""


class Host(Protocol):
    """Paths are those of the run, which another machine translates. Methods raise Unsuitable."""

    is_local: bool

    def has(self, program: str) -> bool:
        """Whether the program is in the PATH."""

    def upload(self, path: Path) -> None:
        """Make a file or directory from outside the run's directory available to commands."""

    def collect(self, pattern: str) -> None:
        """At the end, fetch the files that match, such as `1/logs/*`, into the run's directory."""

    def execute(self, command: Sequence[str]) -> tuple[int, str]:
        """Run a command to its end, in the run's directory. Its exit code and its output."""

    def launch(self, command: Sequence[str], environment: Mapping[str, str]) -> NodeProcess:
        """Start the node, with these additional variables. Its output is added to its log."""

    def erase(self, path: Path) -> None:
        """Delete a directory."""

    def close(self) -> None:
        """Called once, after the node's end."""


class LocalProcess:
    """A `NodeProcess` on this machine."""

    def __init__(self, reaper: Reaper, process: subprocess.Popen[bytes]) -> None:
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
        self._reaper.forget(self.pid)
        return True


class LocalHost:
    """This machine as a `Host`."""

    is_local = True

    def __init__(
        self, reaper: Reaper, directory: Path, log: Path, enter: Sequence[str] = ()
    ) -> None:
        """`enter`: see `Links`."""
        self._reaper, self._directory, self._log, self._enter = reaper, directory, log, enter

    def has(self, program: str) -> bool:
        return shutil.which(program) is not None

    def upload(self, path: Path) -> None:
        """It is here."""

    def collect(self, pattern: str) -> None:
        """They are here."""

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
        """Nothing is left to do."""
