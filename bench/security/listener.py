"""Brokers of quorate and of Apache Kafka with a listener for TLS beside the plain one.

Connections between brokers are always plain.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import trustme
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from bench.kafka import HEAP
from jepsen.systems.kafka import KafkaSystem
from jepsen.systems.quorate import Quorate
from raftlog import free_ports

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

    def __init__(self, directory: Path, settings: Mapping[str, str]) -> None:
        super().__init__(directory, heap=HEAP, settings=settings)
        self.secure = Listener(directory, self.nodes)

    def settings(self, node: int) -> dict[str, object]:
        return self.secure.added_to(super().settings(node), node)
