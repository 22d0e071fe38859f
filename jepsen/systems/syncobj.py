"""The adapters that test a small program written for the Raft library PySyncObj. It runs either on
PySyncObj itself, or on quorate's compatible replacement, `metadata.syncobj`."""

import json
import socket
from contextlib import suppress
from typing import Any, ClassVar, Final

from jepsen.clients.client import Client, Failed, Unknown
from jepsen.systems.processes import Processes
from raftlog import launcher

TIMEOUT_S: Final = 5.0
LOOK_S: Final = 1.0


class SyncObjSystem(Processes):
    """The adapter that tests `metadata.syncobj`, quorate's replacement for the Raft library
    PySyncObj. Each node runs a small program with replicated registers."""

    kinds: ClassVar[frozenset[str]] = frozenset(["register"])
    engine = "metadata.syncobj"
    failover_s = 2

    def command(self, node: int) -> list[str]:
        listens = [self.links.listens_at(node, ports[node]) for ports in (self.clients, self.peers)]
        members = [self.for_peers(node), *(self.for_peers(n) for n in self.nodes if n != node)]
        return launcher.command("jepsen.systems.syncobj_node", self.engine, *listens, *members)

    def start(self) -> None:
        self.heal()
        self.wait_until(self._serves)

    def _serves(self, node: int) -> bool:
        client = self.client("register", node)
        try:
            client.invoke("write", ["ready", 0])
        except Failed, Unknown:
            return False
        finally:
            client.close()
        return True

    def leader(self) -> int | None:
        for node in self.nodes:
            with suppress(Failed, Unknown):
                if Registers(self.links.address(node), self.clients[node]).ask(["leads"], LOOK_S):
                    return node
        return None

    def client(self, kind: str, node: int) -> Client:
        return Registers(self.links.address(node), self.clients[node])


class PySyncObj(SyncObjSystem):
    """The adapter that tests the Raft library PySyncObj itself. Each node runs a small program with
    replicated registers."""

    engine = "pysyncobj"


class Registers:
    """A `Client` for the workload `register`, which speaks the line protocol of `syncobj_node`."""

    def __init__(self, host: str, port: int) -> None:
        self._address = (host, port)

    def invoke(self, f: str, value: Any) -> Any:
        key, argument = value
        wanted = {"read": [], "write": [argument], "cas": argument}[f]
        try:
            result = self.ask([f, str(key), *wanted])
        except Unknown as error:
            if f == "read":
                raise Failed(str(error)) from error
            raise
        if f == "cas" and not result:
            raise Failed("another value")
        return [key, result] if f == "read" else value

    def ask(self, request: list[Any], timeout_s: float = TIMEOUT_S) -> Any:
        try:
            connection = socket.create_connection(self._address, timeout_s)
        except OSError as error:
            raise Failed(str(error)) from error
        try:
            with connection, connection.makefile("rwb") as lines:
                lines.write(json.dumps(request).encode() + b"\n")
                lines.flush()
                outcome, result = json.loads(lines.readline())
        except (OSError, ValueError) as error:
            raise Unknown(str(error) or "the connection was closed") from error
        if outcome != "ok":
            raise Unknown(result)
        return result

    def close(self) -> None:
        """Do nothing, since each operation opens and closes its own connection."""
