"""What TLS costs: the same brokers and the same client, with and without it in turn, and Apache
Kafka with it.

Every broker has a listener of each kind. Connections between brokers are always plain.
"""

from __future__ import annotations

import os
import socket
import ssl
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import trustme
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from bench.cluster import client, cpu_of, pss_mib, topic_on
from bench.frames import frame
from bench.kafka import HEAP
from bench.rounds import Figures, in_turn
from bench.table import say
from jepsen.systems.kafka import KafkaSystem
from jepsen.systems.quorate import Quorate
from partitions import wire
from raftlog import free_ports

ROUNDS = 5
SECONDS = 5.0
PARTITIONS = 6
CONNECTIONS = 1000
HOST = "127.0.0.1"


class Listener:
    """An additional listener of three brokers, for TLS."""

    def __init__(self, directory: Path, nodes: Sequence[int]) -> None:
        self.ports = dict(zip(nodes, free_ports.pick(len(nodes)), strict=True))
        authority = trustme.CA()
        own = authority.issue_cert(HOST, "localhost")
        self._own, self.trusted = directory / "own.pem", directory / "ca.pem"
        key = load_pem_private_key(own.private_key_pem.bytes(), None)
        # the only format that Java reads
        text = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        self._own.write_bytes(text + own.cert_chain_pems[0].bytes())
        authority.cert_pem.write_to_path(str(self.trusted))

    def added_to(self, settings: Mapping[str, Any], node: int) -> dict[str, Any]:
        """A broker's settings with this listener."""
        more = f",SECURE://{HOST}:{self.ports[node]}"
        protocols = settings.get("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT")
        return {
            **settings,
            "listeners": f"{settings['listeners']}{more}",
            "advertised.listeners": f"{settings['advertised.listeners']}{more}",
            "listener.security.protocol.map": f"{protocols},SECURE:SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self._own),
        }

    def client(self) -> dict[str, Any]:
        """How `bench.client` connects to this listener, and what it trusts."""
        secure = {"security.protocol": "ssl", "ssl.ca.location": str(self.trusted)}
        bootstrap = ",".join(f"{HOST}:{port}" for port in self.ports.values())
        return {"bootstrap": bootstrap, "librdkafka": secure}


class Secured(Quorate):
    """Three brokers with this listener."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.secure = Listener(directory, self.nodes)

    def settings(self, node: int) -> dict[str, str | int]:
        return self.secure.added_to(super().settings(node), node)


class SecuredKafka(KafkaSystem):
    """The same of Kafka."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, heap=HEAP)
        self.secure = Listener(directory, self.nodes)

    def settings(self, node: int) -> dict[str, object]:
        return self.secure.added_to(super().settings(node), node)


def bench_tls() -> None:
    """Medians of several rounds in turn, and the time for a thousand connections."""
    say("machine", cores=os.cpu_count(), load_before=os.getloadavg()[0])
    with ExitStack() as stack:
        directories = [tempfile.TemporaryDirectory(prefix="quorate-bench-") for _ in range(2)]
        first, second = (Path(stack.enter_context(each)) for each in directories)
        ours, kafka = Secured(first), SecuredKafka(second)
        for cluster in (ours, kafka):
            stack.callback(cluster.stop)
            cluster.start()
        _compare(ours, kafka)
        kafka.stop()
        _connect(ours)


def _compare(ours: Secured, kafka: SecuredKafka) -> None:
    sides = {
        "plain": (ours, {"bootstrap": ours.bootstrap()}),
        "tls": (ours, ours.secure.client()),
        "kafka_tls": (kafka, kafka.secure.client()),
    }

    def measure(side: str, number: int) -> Figures:
        cluster, options = sides[side]
        topic = f"{side}-{number}"
        topic_on(cluster.bootstrap(), topic, PARTITIONS)
        given = {**options, "topic": topic, "partitions": PARTITIONS, "size": 100}
        made = client(mode="produce", seconds=SECONDS, **given)
        late = client(mode="latency", seconds=SECONDS, **given)
        return {
            "per_second, produce 100 B": made["per_second"],
            "client_cores": made["client_cores"],
            "p50_us, one in flight": late["p50_us"],
            "p99_us": late["p99_us"],
        }

    for name, medians in in_turn(sides, measure, ROUNDS).items():
        plain, secure, theirs = map(float, medians.values())
        say(name, plain=plain, tls=secure, ratio=secure / plain, kafka_tls=theirs)


def _connect(cluster: Secured) -> None:
    """Connections one after the other, each with an answered request: new ones, then some that
    resume the session of the first."""
    context = ssl.create_default_context(cafile=str(cluster.secure.trusted))
    question = frame(wire.metadata.MetadataRequest(topics=[]), 1)
    (first, *_), address, session = cluster.pids, (HOST, cluster.secure.ports[1]), None
    for name in ("connections", "connections, resumed"):
        memory, cpu = pss_mib(first), cpu_of(first)
        with ExitStack() as stack:
            begin = time.perf_counter()
            for _ in range(CONNECTIONS):
                plain = stack.enter_context(socket.create_connection(address))
                wrapped = context.wrap_socket(plain, server_hostname=HOST, session=session)
                sock = stack.enter_context(wrapped)
                sock.sendall(question)
                assert sock.recv(4), "closed"
            took = time.perf_counter() - begin
            session, resumed = sock.session, sock.session_reused
            say(
                name,
                count=CONNECTIONS,
                seconds=took,
                broker_cpu_seconds=cpu_of(first) - cpu,
                kib_each=1024 * (pss_mib(first) - memory) / CONNECTIONS,
                resumed=resumed,
            )
