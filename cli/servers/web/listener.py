"""Describe where a web server listens. This module imports little, so that `--help` stays fast."""

from dataclasses import dataclass
from pathlib import Path

from raftlog.addresses import Address


@dataclass(frozen=True, slots=True)
class WebListener:
    """A web server's options for its address, TLS and safety checks."""

    address: Address
    tls_cert: Path | None = None
    tls_key: Path | None = None
    hosts: tuple[str, ...] = ()
    token_file: Path | None = None
    unsafe_no_tls: bool = False
    unsafe_no_authentication: bool = False
    descriptor: int | None = None
    """If set, the server uses this listening socket of its parent instead of binding `address`."""
    stop_with_stdin: bool = False
