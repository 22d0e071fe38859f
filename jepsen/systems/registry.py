"""The adapter for two instances of quorate's schema registry, on a cluster of its brokers."""

import os
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path
from typing import ClassVar, Final

from jepsen.clients.client import Client, Failed, Unknown, Unsuitable
from jepsen.clients.schemas import SchemasClient
from jepsen.hosts.host import NodeProcess
from jepsen.links.links import Links
from jepsen.systems.quorate import Quorate
from jepsen.systems.quorate_nodes import QUORATE

INSTANCES: Final = 2


class SchemaRegistry(Quorate):
    """A quorate cluster whose first two nodes also run a schema registry instance.

    An instance is killed and paused together with its node's broker. Each instance uses all
    brokers.
    """

    kinds: ClassVar[frozenset[str]] = frozenset(["schemas"])

    def __init__(
        self, directory: Path, links: Links | None = None, nodes: Sequence[int] = (1, 2, 3)
    ) -> None:
        super().__init__(directory, links, nodes)
        self._instances: dict[int, NodeProcess] = {}

    @cached_property
    def _http(self) -> dict[int, int]:
        return dict(list(self._ports().items())[:INSTANCES])

    def start(self) -> None:
        if not self.links.is_local:
            raise Unsuitable(
                "the schema registry only runs on this machine, and cannot be tested on remote "
                "nodes"
            )
        super().start()
        self.wait_until(self._serves)

    def _serves(self, node: int) -> bool:
        try:
            self.client("schemas", node).invoke("register", ["first", 0])
        except Failed, Unknown:
            return False
        return True

    def _start(self, node: int) -> None:
        super()._start(node)
        if node in self._http:
            self._end(node)
            command = [
                *(*QUORATE, "registry", "serve", f"--bootstrap={self.bootstrap(node)}"),
                f"--listen={self.links.listens_at(node, self._http[node])}",
                f"--replication-factor={min(len(self.nodes), 3)}",
                *("--unsafe-no-tls", "--unsafe-no-authentication", "--timeout=3600"),
                # Without the user's credentials.
                *("--profile=none", f"--client-config={os.devnull}"),
            ]
            self._instances[node] = self.host_of(node).launch(command, {})

    def _end(self, node: int) -> None:
        if node in self._instances:
            self._instances.pop(node).kill()

    def client(self, kind: str, node: int) -> Client:
        chosen = list(self._http)[self.nodes.index(node) % len(self._http)]
        return SchemasClient(self.links.address(chosen), self._http[chosen])

    def ended(self) -> list[tuple[int, str]]:
        codes = [(node, process.poll()) for node, process in self._instances.items()]
        own = [(node, f"its registry ended with exit code {code}") for node, code in codes if code]
        return [*super().ended(), *own]

    def kill(self, node: int) -> None:
        self._end(node)
        super().kill(node)

    def pause(self, node: int) -> None:
        if node in self._instances:
            self._instances[node].pause()
        super().pause(node)

    def resume(self, node: int) -> None:
        if node in self._instances:
            self._instances[node].resume()
        super().resume(node)

    def stop(self) -> None:
        try:
            for node in list(self._instances):
                self._end(node)
        finally:
            super().stop()
