"""The methods that a run can call on a remote machine. Arguments and results are JSON values."""

from __future__ import annotations

import glob
import os
import shutil
import socket
import threading
import zlib
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from jepsen.hosts.host import LocalHost, LocalProcess
from jepsen.hosts.process_reaper import Reaper
from jepsen.remote.node import probes
from jepsen.remote.node.firewall import Firewall

PART_BYTES: Final = 512 * 1024
MORE_PATH: Final = ("~/.local/bin", "/usr/local/sbin", "/usr/sbin", "/sbin")
"""Added to the PATH, since a non-interactive SSH shell lacks them."""


def packed(data: bytes) -> str:
    """Compress bytes and encode them as base64, so that they can travel in JSON."""
    return b64encode(zlib.compress(data, 1)).decode()


def unpacked(text: str) -> bytes:
    return zlib.decompress(b64decode(text))


class Agent:
    """Manages one node on a remote machine: its process, files and firewall. Each call has a
    thread."""

    def __init__(self, directory: str, ssh: str, probe_port: int, timeout_s: float) -> None:
        """Set up the helper program that controls a node on this machine, with its files in
        `directory`. `ssh` is the value of the environment variable SSH_CONNECTION. Other machines
        test their connectivity on `probe_port`."""
        self._directory, self._ssh, self._timeout_s = Path(directory), ssh.split(), timeout_s
        self._log = self._directory / ".output"
        self._log.touch()
        path = [os.environ.get("PATH", os.defpath), *map(os.path.expanduser, MORE_PATH)]
        os.environ["PATH"] = os.pathsep.join(path)
        probes.listen(probe_port)
        self._reaper = Reaper()
        self._host = LocalHost(self._reaper, self._directory, self._log)
        self._process: LocalProcess | None = None
        self._firewall: Firewall | None = None
        self._changing = threading.Lock()
        """Held to start the node or change the firewall. `close` never releases it, so that no late
        call undoes the cleanup."""

    def describe(self) -> dict[str, Any]:
        """Return the run's directory on this machine, and the address and port that SSH connected
        to."""
        _, _, address, port = self._ssh
        return {"directory": str(self._directory), "address": address, "ssh_port": int(port)}

    def beat(self) -> None:
        with self._changing:
            if self._firewall is not None:
                self._firewall.renew()

    def close(self) -> None:
        """End all network faults by deleting the test's firewall rules, and kill all processes that
        the test has started on this machine."""
        self._changing.acquire(timeout=self._timeout_s)
        with ExitStack() as stack:
            stack.callback(self._reaper.close)
            if self._firewall is not None:
                self._firewall.close()

    # --- network

    source = staticmethod(probes.source)

    def owns(self, address: str) -> bool:
        """Return whether this machine has the address itself, and is not reached through NAT."""
        return _can_bind(address, 0)

    def prepare_firewall(self, links: Mapping[str, Sequence[str]], ssh: Sequence[int]) -> None:
        table = self._directory.name.replace("-", "_")
        with self._changing:
            self._firewall = Firewall(table, links, ssh, self._timeout_s)

    def publish(self, port: int) -> None:
        if not _can_bind("", port):
            raise OSError(f"port {port} is in use; another run picks other ports")
        with self._changing:
            if self._firewall is not None:
                self._firewall.publish(port)

    def activate(self, rules: Sequence[str]) -> None:
        assert self._firewall is not None
        with self._changing:
            self._firewall.activate(rules)

    def dropped(self) -> dict[str, int]:
        assert self._firewall is not None
        return self._firewall.dropped()

    # --- files

    def which(self, programs: Sequence[str]) -> str | None:
        """Return the path of the first of these programs that exists on this machine, or None."""
        paths = (os.path.join(self._directory, each) if "/" in each else each for each in programs)
        return next(filter(None, map(shutil.which, paths)), None)

    def missing(self, paths: Sequence[str]) -> list[str]:
        return [path for path in paths if not os.path.exists(path)]

    def make_directory(self, path: str, mode: int) -> None:
        os.makedirs(path, mode | 0o700, exist_ok=True)

    def write(self, path: str, mode: int, data: str, appends: bool) -> None:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | (os.O_APPEND if appends else os.O_TRUNC)
        with open(os.open(path, flags, mode | 0o600), "wb") as file:
            file.write(unpacked(data))

    def read(self, path: str, position: int) -> str:
        with open(self._directory / path, "rb") as file:
            file.seek(position)
            return packed(file.read(PART_BYTES))

    def sizes(self, patterns: Sequence[str]) -> dict[str, int]:
        """Return the size of each file that matches one of the glob `patterns`, by path. For files
        in the test's directory, the path is relative to that directory."""
        top = f"{self._directory}/"
        found = {
            path for each in patterns for path in glob.glob(os.path.join(glob.escape(top), each))
        }
        return {
            path.removeprefix(top): os.path.getsize(path) for path in found if os.path.isfile(path)
        }

    def erase(self, path: str) -> None:
        if self._directory not in Path(os.path.normpath(path)).parents:
            raise OSError(f"{path} is not in the directory of the run")
        self._host.erase(Path(path))

    # --- processes

    def execute(self, command: Sequence[str]) -> tuple[int, str]:
        return self._host.execute(command)

    def launch(self, command: Sequence[str], environment: Mapping[str, str]) -> int:
        with self._changing:
            self._process = self._host.launch(command, environment)
            return self._process.pid

    def process(self, method: str, *arguments: Any) -> Any:
        """Call a method of the `NodeProcess` that was launched last, and return its result."""
        return getattr(self._process, method)(*arguments)

    def look(self, position: int) -> tuple[int | None, str]:
        """Return the node's exit code (None while it runs), and the next part of its output from
        the byte offset `position`, compressed and encoded as base64."""
        code = None if self._process is None else self._process.poll()
        return code, self.read(self._log.name, position)


def _can_bind(address: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError:
            return False
    return True
