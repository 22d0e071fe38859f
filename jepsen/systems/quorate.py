"""The adapter for a cluster of quorate's brokers."""

import json
import os
import secrets
import subprocess
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import cached_property, partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from random import Random
from typing import Final

from jepsen.clients import reassignments, tables
from jepsen.clients.blocking import BlockingClientAdapter, ask, ask_any, sockets
from jepsen.clients.client import Client, Failed, Unsuitable
from jepsen.clients.delays import DelayClient
from jepsen.clients.kafka import ONCE, REPLICAS_MAX
from jepsen.links.links import Links
from jepsen.plugins.options import Option
from jepsen.systems.brokers import BrokerSystem
from jepsen.systems.kafka_clients import KafkaClients
from jepsen.systems.processes import READY_S
from jepsen.systems.quorate_nodes import QuorateNodes
from jepsen.workloads import share
from partitions.clients.kafka.cluster import describe_quorum
from raftlog.metrics.parsing import families

JOINS_S: Final = 15.0
"""When a broker is replaced, the suite waits up to this many seconds for the new one to join the
cluster. It can only join after the old broker's session has expired."""
TIERED: Final = {"remote.storage.enable": "true", "local.retention.ms": "2000"}
READ_BYTES: Final = "kafka_server_brokertopicmetrics_remotefetchbytes_total"


class Quorate(QuorateNodes, BrokerSystem):
    """A quorate cluster with nearly its default settings.

    Consumer groups start without the initial rebalance delay, compaction and retention are checked
    every second, and the acquisition locks of share groups are short.
    """

    kinds = BrokerSystem.kinds | {"table", "delay"}
    no_transfers = no_replacements = ""
    failover_s = 2
    tiered = Option(False, "use tiered storage in a local folder, with 2 s of local retention")
    acks = Option("all", "the acks of producers without transactions", choices=("all", "1"))

    def __init__(
        self, directory: Path, links: Links | None = None, nodes: Sequence[int] = (1, 2, 3)
    ) -> None:
        super().__init__(directory, links, nodes)
        self._cluster = secrets.token_hex(16)
        self._replaced: set[int] = set()
        """The nodes that replaced a lost one, and so had to join a running cluster."""
        self._empty: int | None = None
        """A replacement node to which the partitions have not been reassigned yet, if there is
        one."""
        self._filling = False
        """Whether the replicas of a replacement node may still be catching up."""

    def command(self, node: int) -> list[str]:
        return self.quorate(node, "broker", "start", "--config", str(self._config(node)))

    def _config(self, node: int) -> Path:
        return self.directory / f"{node}.toml"

    @cached_property
    def _admin(self) -> dict[int, int]:
        return self._ports()

    @property
    def _bucket(self) -> Path:
        return self.directory.absolute() / "bucket"

    def topic_configs(self) -> Mapping[str, str]:
        return TIERED if self.tiered else {}

    def tiering(self) -> tuple[int, int]:
        """Return the number of segments in the object store, and the bytes that running nodes read
        from it."""
        read_bytes = 0.0
        for node in self.running():
            port = HTTPConnection(self.links.address(node), self._admin[node], timeout=READY_S)
            with suppress(OSError, HTTPException), closing(port):  # then the run has shown less
                port.request("GET", "/metrics")
                for family in families(port.getresponse().read(), [READ_BYTES]):
                    read_bytes += sum(sample.value for sample in family.samples())
        return sum(1 for _ in self._bucket.rglob("*.log")), int(read_bytes)

    def begin(self) -> None:
        if self.tiered:
            if not self.links.is_local:
                raise Unsuitable("the option tiered cannot run over SSH: nodes share a folder")
            self._bucket.mkdir(exist_ok=True)
        voters = [
            f"--voter={node}@{self.for_peers(node)}:{secrets.token_hex(16)}" for node in self.nodes
        ]
        self._format(self.nodes, voters)
        self.heal()

    def _format(self, nodes: Collection[int], voters: Sequence[str] = ()) -> None:
        """Run `quorate storage format` to initialize the data directories of these nodes. `voters`
        are its arguments for the initial metadata quorum. Raise Unsuitable if it fails."""
        formatting = []
        for node in nodes:
            self._configure(node)
            where = ["--config", str(self._config(node)), "--cluster-id", self._cluster]
            command = [*self.program, "storage", "format", *where, *voters]
            formatting.append(
                subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
            )
        for process in formatting:
            _, errors = process.communicate()
            if process.returncode:
                raise Unsuitable(errors.decode().strip())

    def controller(self) -> int | None:
        seen = (ask(self.address(node), describe_quorum) for node in self.clients)
        parts = (
            part
            for each in filter(None, seen)
            for topic in each.topics
            for part in topic.partitions
        )
        return next((int(part.leader_id) for part in parts if part.leader_id >= 0), None)

    def kafka_clients(self) -> KafkaClients:
        return replace(
            super().kafka_clients(),
            table_settings=tables.BY_SIZE,
            producer_settings=ONCE if self.acks == "1" else {},
        )

    def client(self, kind: str, node: int) -> Client:
        if kind != "delay":
            return super().client(kind, node)
        replicas, name = min(len(self.nodes), REPLICAS_MAX), f"delay-{secrets.token_hex(8)}"
        return BlockingClientAdapter(DelayClient(sockets(), self.addresses(node), replicas, name))

    def hand_over(self, node: int | None) -> None:
        ask_any(
            self.addresses(self.nodes[0]),
            partial(reassignments.drain, node=node, nodes=self.nodes),
            self.client_security.security,
        )

    def change_members(self, node: int) -> None:
        """Do nothing: quorate needs no explicit change of members to replace a node. The new broker
        takes over the old one's place as a voter once it has caught up with the metadata."""

    def start_empty(self, node: int) -> None:
        self._replaced.add(node)
        self._empty, self._filling = node, True
        self._format([node])
        super().start_empty(node)
        self.repeat(self._fill, JOINS_S)

    def _fill(self) -> None:
        """If a broker has been replaced by an empty one, reassign all partitions to all brokers, so
        that the new one gets replicas. Raise Failed or Unknown if the request does not succeed."""
        if self._empty is not None:
            # Once it serves clients, its new directory is registered.
            ask_any([self.address(self._empty)], partial(reassignments.spread, nodes=self.nodes))
            self._empty = None

    def is_complete(self) -> bool:
        look = partial(reassignments.is_complete, nodes=self.nodes)
        return self._empty is None and all(ask_any([each], look) for each in self.addresses(1))

    def reassign(self, random: Random) -> None:
        """Move some partitions to random brokers. Raise Failed while a replaced broker is still
        catching up, since the other brokers must keep their replicas until then."""
        if self._filling and not self.is_complete():
            raise Failed(
                "no partitions are reassigned now, because a new node does not have all "
                "partitions yet"
            )
        self._filling = False
        super().reassign(random)

    def heal(self, but: Collection[int] = ()) -> None:
        super().heal(but)
        if not but:
            self.repeat(self._fill)

    def dump(self) -> None:
        """Write the brokers' stack traces, and the cluster's status to `status.json`."""
        super().dump()
        asked = ("cluster", "status", "--output=json", f"--bootstrap={self.bootstrap()}")
        # Without the user's credentials.
        alone = ("--profile=none", f"--client-config={os.devnull}")
        with (self.directory / "status.json").open("wb") as status:
            command = [*self.program, *asked, *alone]
            subprocess.run(command, stdout=status, timeout=READY_S, check=False)

    def settings(self, node: int) -> dict[str, str | int]:
        others = [self.for_peers(each) for each in self.nodes if each != node]
        joins = {"controller.quorum.bootstrap.servers": ",".join(others)}
        copies = min(3, len(self.nodes))
        return {
            **(joins if node in self._replaced else {}),
            "node.id": node,
            "listeners": f"PLAINTEXT://{self.links.listens_at(node, self.clients[node])}",
            "advertised.listeners": f"PLAINTEXT://{self.for_clients(node)}",
            "peer.listener": self.links.listens_at(node, self.peers[node]),
            "peer.advertised.listener": self.for_peers(node),
            "unsafe.open.peers": True,
            "log.dirs": str(self.directory / str(node)),
            "offsets.topic.replication.factor": copies,
            "transaction.state.log.replication.factor": copies,
            "share.coordinator.state.topic.replication.factor": copies,
            "group.initial.rebalance.delay.ms": 0,
            "log.cleaner.backoff.ms": 1000,
            "log.retention.check.interval.ms": 1000,
            **share.SETTINGS,
            **(self._of_tiering(node) if self.tiered else {}),
        }

    def _of_tiering(self, node: int) -> dict[str, str | int]:
        return {
            "remote.log.storage.url": self._bucket.as_uri(),
            "remote.log.manager.task.interval.ms": 500,
            "admin.listener": self.links.listens_at(node, self._admin[node]),
        }

    def _configure(self, node: int) -> None:
        """Write a node's TOML configuration. JSON has the same syntax for strings, numbers and
        booleans."""
        lines = [
            f'"{name}" = {json.dumps(value, ensure_ascii=False)}\n'
            for name, value in self.settings(node).items()
        ]
        self._config(node).write_text("".join(lines))
