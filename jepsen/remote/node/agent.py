"""What the controller can call on a machine. Arguments and results are those of JSON."""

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
"""A shell that only runs a command of SSH does not have these."""


def packed(data: bytes) -> str:
    """Bytes in JSON."""
    return b64encode(zlib.compress(data, 1)).decode()


def unpacked(text: str) -> bytes:
    return zlib.decompress(b64decode(text))


class Agent:
    """Runs one node. Each call has a thread of its own."""

    def __init__(self, directory: str, ssh: str, probe_port: int, timeout_s: float) -> None:
        """`ssh`: the value of SSH_CONNECTION."""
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
        """Held to start the node, and to use the firewall; for ever after `close`."""

    def describe(self) -> dict[str, Any]:
        """The directory of the run, and this end of the connection."""
        _, _, address, port = self._ssh
        return {"directory": str(self._directory), "address": address, "ssh_port": int(port)}

    def beat(self) -> None:
        with self._changing:
            if self._firewall is not None:
                self._firewall.renew()

    def close(self) -> None:
        """Heal the links, and kill all processes."""
        self._changing.acquire(timeout=self._timeout_s)
        with ExitStack() as stack:
            stack.callback(self._reaper.close)
            if self._firewall is not None:
                self._firewall.close()

    # --- network

    source = staticmethod(probes.source)

    def owns(self, address: str) -> bool:
        """False if the address is translated on the way here."""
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
        """The path of the first one that is here."""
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
        """Of the files that match. Paths in the directory are relative to it."""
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
        """Call a method of the latest `NodeProcess`."""
        return getattr(self._process, method)(*arguments)

    def look(self, position: int) -> tuple[int | None, str]:
        """The node's exit code, and its output from this position."""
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
