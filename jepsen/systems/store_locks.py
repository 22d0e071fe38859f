"""The adapter that tests the locks of quorate's key-value store, through each of its APIs."""

import json
import socket
from functools import cached_property
from importlib.util import find_spec
from pathlib import Path
from typing import Any, ClassVar, Final

from jepsen.clients.client import Client, Failed, Unknown, Unsuitable
from jepsen.clients.lock_holders import APIS, EMBEDDABLE, TTL_S, HolderClient, connected
from jepsen.plugins.options import Option
from jepsen.systems.store import StoreSystem
from raftlog import launcher

TIMEOUT_S: Final = 15.0


class StoreLocks(StoreSystem):
    """The adapter that tests the locks of quorate's key-value store. The programs that take the
    locks either connect to the store as clients, or run inside the processes of its members."""

    kinds: ClassVar[frozenset[str]] = frozenset(["lock"])
    no_disk_faults = "use --system store to test disk faults"
    api = Option("asyncio", "the API through which the holders acquire the lock", choices=APIS)
    embedded = Option(False, "the holders run in the members' processes")
    shared_lease = Option(False, "all locks of a program use one lease")

    @cached_property
    def holders(self) -> dict[int, int]:
        """The port on which each node receives the test's requests to acquire, use and release a
        lock inside the node's own process."""
        return self._ports()

    def start(self) -> None:
        if self.embedded and self.api not in EMBEDDABLE:
            raise Unsuitable(f"only {', '.join(EMBEDDABLE)} can embed a member, not {self.api}")
        if self.shared_lease and self.api not in EMBEDDABLE:
            raise Unsuitable(f"only {', '.join(EMBEDDABLE)} can share a lease, not {self.api}")
        if self.api == "tooz" and not find_spec("tooz"):
            raise Unsuitable("api=tooz needs the extra `tooz`")
        super().start()

    def data_directory(self, node: int) -> Path:
        return self.directory / str(node)

    def command(self, node: int) -> list[str]:
        if not self.embedded:
            return super().command(node)
        listens = [self.links.listens_at(node, each[node]) for each in (self.holders, self.clients)]
        member = [str(self.data_directory(node)), *map(self.for_clients, [node, *self.nodes])]
        holders = self.api, "shared" if self.shared_lease else "own"
        return launcher.command("jepsen.systems.store_locks_node", *holders, *listens, *member)

    def client(self, kind: str, node: int) -> Client:
        if self.embedded:
            return EmbeddedHolder(self.links.address(node), self.holders[node])
        return HolderClient(connected(self.api, [self.for_clients(node)], TTL_S, self.shared_lease))


class EmbeddedHolder:
    """A client for the workload `lock` that has a node of the key-value store take the lock inside
    its own process.

    It sends each operation over TCP to `jepsen.systems.store_locks_node`, which runs one lock
    holder for each connection.
    """

    def __init__(self, host: str, port: int) -> None:
        self._address = host, port
        self._lines: Any = None

    def invoke(self, f: str, value: Any) -> Any:
        try:
            if self._lines is None:
                with socket.create_connection(self._address, TIMEOUT_S) as connection:
                    self._lines = connection.makefile("rwb", buffering=0)
            self._lines.write(f"{f}\n".encode())
            succeeded, result = json.loads(self._lines.readline())
        except (OSError, ValueError) as error:
            self.close()
            raise Unknown(f"no response: {error}") from error
        if not succeeded:
            raise Failed(result)
        return result

    def close(self) -> None:
        lines, self._lines = self._lines, None
        if lines is not None:
            lines.close()
