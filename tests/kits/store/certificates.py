"""Certificates of a store's members and clients, as files."""

from pathlib import Path
from typing import Any

import trustme

from metadata import Tls
from metadata.store.tls import MEMBER_URI
from tests.kits.node_certificates import issue


class Certificates:
    """A CA, and what it has issued."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(exist_ok=True)
        self._directory, self._authority = directory, trustme.CA()
        self.ca = str(directory / "ca.pem")
        self._authority.cert_pem.write_to_path(self.ca)

    def files(self, name: str, uri: str = "") -> tuple[str, str]:
        """A certificate for this machine with that common name, and its key."""
        leaf = issue(self._authority, name=name, uri=uri)
        cert, key = self._directory / f"{name}.pem", self._directory / f"{name}.key"
        leaf.cert_chain_pems[0].write_to_path(cert)
        leaf.private_key_pem.write_to_path(key)
        return str(cert), str(key)

    def client(self, name: str, uri: str = "", **options: Any) -> Tls:
        cert, key = self.files(name, uri)
        return Tls(cert_file=cert, key_file=key, trusted_ca_file=self.ca, **options)

    def member(self, **options: Any) -> Tls:
        return self.client("member", MEMBER_URI, **options)
