"""Where a server listens. This module imports little, so that `--help` can use it."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from raftlog.addresses import Address


@dataclass(frozen=True, slots=True)
class WebListener:
    """Where and how a command listens."""

    address: Address
    tls_cert: Path | None = None
    tls_key: Path | None = None
    hosts: tuple[str, ...] = ()
    unsafe_no_tls: bool = False
    unsafe_no_authentication: bool = False
    descriptor: int | None = None
    """A listening socket of the parent, instead of `address`."""
    stop_with_stdin: bool = False
