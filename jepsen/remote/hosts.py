"""Starts and controls a node on another machine, by calling the test's helper program there over
SSH."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Event, Lock, Thread
from typing import Any, Final

from jepsen.clients.client import Unsuitable
from jepsen.hosts.process_tree import State
from jepsen.remote.connection import MachineConnection, RemoteCallFailed
from jepsen.remote.files import Files
from jepsen.remote.node.agent import PART_BYTES, unpacked

LOOK_S: Final = 0.25
PARTS_MAX: Final = 200
"""One poll copies at most this many chunks of a node's output, since the node may write faster than
we read."""


class RemoteHost:
    """The `Host` of a node on another machine.

    A thread keeps copying the node's output into its local log, and notices when the node exits.
    """

    is_local = False

    def __init__(
        self, connection: MachineConnection, node: int, directory: Path, others: Collection[str]
    ) -> None:
        """Represent the machine of `node`. The run's local `directory` is copied to that machine,
        except for the entries named in `others`, which belong to other nodes."""
        self.connection = connection
        self.exit_code: int | None = None
        self._node, self._directory, self._others = node, directory, others
        self._files = Files(
            connection.call, connection.name, directory, connection.facts["directory"]
        )
        self._patterns = ["*.log"]
        self._position = 0
        self._looking = Lock()
        self._closed = Event()
        Thread(target=self._follow, name=f"log of {node}", daemon=True).start()

    def has(self, program: str) -> bool:
        return self.connection.call("which", [program]) is not None

    def upload(self, path: Path) -> None:
        self._files.upload(path)

    def collect(self, pattern: str) -> None:
        if (there := self._files.translate(pattern)) not in self._patterns:
            self._patterns.append(there)

    def execute(self, command: Sequence[str]) -> tuple[int, str]:
        code, output = self.connection.call("execute", self._prepared(command))
        return code, output

    def launch(self, command: Sequence[str], environment: Mapping[str, str]) -> RemoteProcess:
        words = self._prepared(command)
        variables = {name: self._files.translate(value) for name, value in environment.items()}
        with self._looking:
            self.exit_code = None
            return RemoteProcess(self, self.connection.call("launch", words, variables))

    def _prepared(self, command: Sequence[str]) -> list[str]:
        self._files.update(self._others)
        return self._files.command([str(word) for word in command])

    def erase(self, path: Path) -> None:
        self._files.erase(path)

    def _follow(self) -> None:
        with suppress(Unsuitable):  # the run is told when it asks
            while not self._closed.wait(LOOK_S):
                self.look()

    def look(self) -> None:
        """Copy the node's new output to its local log, and only then update `exit_code`."""
        with self._looking:
            for _ in range(PARTS_MAX):
                code, text = self.connection.call("look", self._position)
                if data := unpacked(text):
                    with (self._directory / f"{self._node}.log").open("ab") as log:
                        self._position += log.write(data)
                if len(data) < PART_BYTES:
                    break
            self.exit_code = code

    def close(self) -> None:
        """Download the node's log and the files that were registered with `collect`, if the remote
        machine can still be reached."""
        self._closed.set()
        with suppress(Unsuitable):
            self.look()
            for path, size in self.connection.call("sizes", self._patterns).items():
                name = f"{self._node}-{path.strip('/').replace('/', '-')}"
                with suppress(RemoteCallFailed), (self._directory / name).open("wb") as file:
                    for position in range(0, size, PART_BYTES):
                        file.write(unpacked(self.connection.call("read", path, position)))


class RemoteProcess:
    """A `NodeProcess` on a remote machine. Its methods raise Unsuitable if the machine is lost."""

    def __init__(self, host: RemoteHost, pid: int) -> None:
        self._host, self.pid = host, pid

    def _call(self, *arguments: Any) -> Any:
        return self._host.connection.call("process", *arguments)

    def poll(self) -> int | None:
        self._host.connection.check()
        return self._host.exit_code

    def wait(self, seconds: float) -> None:
        self._call("wait", seconds)
        self._host.look()

    def signal(self, name: str) -> None:
        self._call("signal", name)

    def pause(self) -> None:
        self._call("pause")

    def resume(self) -> None:
        self._call("resume")

    def kill(self) -> bool:
        return bool(self._call("kill"))

    def state(self) -> State | None:
        with suppress(Unsuitable):
            state: State = self._call("state")
            return state
        return None
