"""The adapter for Redis in its usual setup: a primary, replicas, and Sentinels for failover."""

from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import ClassVar, Final

from jepsen.clients.client import Client, Unsuitable
from jepsen.systems.processes import Processes

SERVER: Final = "redis-server"
SERVICE: Final = "jepsen"
"""The name of the replicated service in Sentinel."""
DOWN_MS: Final = 1_000
"""A Sentinel considers the primary down after this time without a response."""
FAILOVER_MS: Final = 5_000


class Redis(Processes):
    """Each node runs a server and a Sentinel. Servers sync to disk once a second, the default with
    persistence, and acknowledge writes before any replica has them."""

    kinds: ClassVar[frozenset[str]] = frozenset(["queue"])
    no_transfers = ""
    failover_s = 6
    """If the Sentinels split their votes, they only try again after twice FAILOVER_MS. Three times
    this value leaves time for that."""

    def data_directory(self, node: int) -> Path:
        return self.directory / str(node)

    def command(self, node: int) -> list[str]:
        server, sentinel = f"{SERVER} {node}.conf", f"{SERVER} {node}-sentinel.conf --sentinel"
        return ["sh", "-c", f"{server} & {sentinel} & wait"]

    def start(self) -> None:
        for node in self.nodes:
            if not self.host_of(node).has(SERVER):
                where = "" if self.links.is_local else f" on {self.links.address(node)}"
                raise Unsuitable(
                    f"Redis is not installed{where}: apt-get install redis-server, or conda-forge"
                )
        if find_spec("redis") is None:
            raise Unsuitable("Redis's client is not installed: pip install redis")
        for node in self.nodes:
            self._configure(node)
        self.heal()
        self.wait_until(self._serves)

    def _configure(self, node: int) -> None:
        """Write the initial configuration. Redis rewrites it when the primary changes."""
        self.data_directory(node).mkdir()
        address, listens = self.links.address(node), self.links.listens(node)
        first = f"{self.links.address(self.nodes[0])} {self.clients[self.nodes[0]]}"
        server = {
            "bind": listens,
            "port": self.clients[node],
            "replica-announce-ip": address,
            "protected-mode": "no",
            "dir": node,
            "appendonly": "yes",
            "repl-diskless-sync-delay": 0,
            **({} if node == self.nodes[0] else {"replicaof": first}),
        }
        sentinel = {
            "bind": listens,
            "port": self.peers[node],
            "sentinel announce-ip": address,
            "protected-mode": "no",
            "sentinel monitor": f"{SERVICE} {first} {len(self.nodes) // 2 + 1}",
            "sentinel down-after-milliseconds": f"{SERVICE} {DOWN_MS}",
            "sentinel failover-timeout": f"{SERVICE} {FAILOVER_MS}",
        }
        self._write(f"{node}.conf", server)
        self._write(f"{node}-sentinel.conf", sentinel)

    def _write(self, name: str, settings: Mapping[str, object]) -> None:
        lines = [f"{setting} {value}\n" for setting, value in settings.items()]
        (self.directory / name).write_text("".join(lines))

    def _sentinels(self, first: int) -> list[tuple[str, int]]:
        nodes = sorted(self.nodes, key=lambda node: node != first)
        return [(self.links.address(node), self.peers[node]) for node in nodes]

    def _serves(self, node: int) -> bool:
        from jepsen.clients.redis_streams import knows

        return knows(*self._sentinels(node)[0], len(self.nodes) - 1)

    def leader(self) -> int | None:
        from jepsen.clients.redis_streams import primary

        cut_off = self.links.cut_off(self.nodes)  # They do not learn of a new primary.
        found = primary(SERVICE, self._sentinels(min(self.nodes, key=cut_off.__contains__)))
        addresses = {(self.links.address(node), port): node for node, port in self.clients.items()}
        return None if found is None else addresses.get(found)

    def client(self, kind: str, node: int) -> Client:
        from jepsen.clients.redis_streams import StreamsClient

        return StreamsClient(SERVICE, self._sentinels(node))

    def hand_over(self, node: int | None) -> None:
        from jepsen.clients.redis_streams import promote_another

        if node is not None and node == self.leader():
            promote_another(SERVICE, self._sentinels(node)[-1])
