"""Three members with etcd's API, of etcd and of quorate."""

import socket
from abc import abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.etcd import EtcdKeys
from jepsen.systems import etcd, store
from jepsen.systems.processes import Processes

PORT = 2379
"""Where clients look for etcd. The first member listens there, if nothing else does."""


class Servers(Processes):
    """`start`, `kill`, `heal` and `stop` are those of `Processes`."""

    root_password = ""
    """Set once authentication is enabled."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        if is_free(PORT):
            self.ports[self.nodes[0]] = PORT
        else:
            print(f"port {PORT} is taken: tests that insist on it fail", flush=True)

    @property
    @abstractmethod
    def ports(self) -> dict[int, int]:
        """Where each member serves etcd's API."""

    @property
    def endpoints(self) -> Sequence[str]:
        """Host and port of each member."""
        return [f"{self.links.address(node)}:{self.ports[node]}" for node in self.nodes]

    def start(self) -> None:
        """Return when every member serves. Raises Unsuitable."""
        self.heal()
        self.wait_until(self._serves)

    def leader(self) -> int | None:
        return next((node for node in self.nodes if self._keys(node).leads()), None)

    def _serves(self, node: int) -> bool:
        """Without a write, so that revisions are the same in every run."""
        try:
            return len(self._keys(node).members()) == len(self.nodes)
        except Failed, Unknown:
            return False

    def _keys(self, node: int) -> EtcdKeys:
        keys = EtcdKeys(self.links.address(node), self.ports[node])
        if self.root_password:
            with suppress(Failed, Unknown):  # then its requests fail too
                keys.authenticate("root", self.root_password)
        return keys


class Etcd(Servers, etcd.Etcd):
    """etcd itself."""

    @property
    def ports(self) -> dict[int, int]:
        return self.clients


class Quorate(Servers, store.StoreAsEtcd):
    """quorate's store."""

    @property
    def ports(self) -> dict[int, int]:
        return self.apis


SYSTEMS: Final = (Quorate, Etcd)


def is_free(port: int) -> bool:
    """Whether nothing listens there."""
    with socket.socket() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


@contextmanager
def running(system: type[Servers]) -> Iterator[Servers]:
    """New members, which are gone afterwards."""
    with TemporaryDirectory(prefix="quorate-interop-") as name:
        servers = system(Path(name))
        try:
            servers.start()
            yield servers
        finally:
            servers.stop()


def tools() -> Path:
    """The directory of `etcdctl`. Raises Unsuitable if it is not installed."""
    return etcd.program().parent
