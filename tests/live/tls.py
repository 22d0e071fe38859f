"""Certificates for live brokers, and raw bytes for their listeners."""

import socket
from pathlib import Path

import trustme

AUTHORITY = trustme.CA()
PATIENCE_S = 30.0


def write(path: Path, leaf: trustme.LeafCert) -> Path:
    """Replace a certificate with its key at once, as cert-manager does."""
    new = path.with_suffix(".new")
    new.write_bytes(leaf.private_key_and_cert_chain_pem.bytes())
    new.replace(path)
    return path


def send(address: str, data: bytes) -> bytes:
    """Everything that the broker answers to these bytes."""
    host, _, port = address.rpartition(":")
    with socket.create_connection((host, int(port)), PATIENCE_S) as sock:
        sock.sendall(data)
        with sock.makefile("rb") as stream:
            return stream.read()
