"""Warns of mistakes in a broker's settings that show only on this machine: its names and disks.

Nothing here connects to a broker, or fails because of DNS. The settings may be meant for another
machine, and Kubernetes publishes names late.
"""

import os
import socket
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from metadata.cluster.settings.addresses import VoterAddress
from metadata.cluster.settings.loading import BrokerSettings
from metadata.cluster.settings.mistakes import likely_mistakes
from raftlog import system
from raftlog.disk import known_peers

RESOLVE_S = 2.0
"""All lookups for one broker's settings together may take this long."""


def setup_warnings(
    settings: BrokerSettings,
    *,
    node: int | None = None,
    voters: Sequence[VoterAddress] = (),
    data: Path | None = None,
) -> list[str]:
    """Return a warning for each likely mistake. The other arguments override the settings."""
    node = settings.integer("node.id") if node is None else node
    data = data or Path(settings.text("log.dirs"))
    has_met_peers = os.path.exists(data / known_peers.FILE_NAME)
    found = likely_mistakes(
        settings,
        node,
        voters or settings.voters,
        _Resolver().addresses,
        has_met_peers=has_met_peers,
    )
    if not settings.switch("unsafe.no.fsync"):  # With it, the operator has given up durability.
        found += memory_warnings(data)
    return found


def memory_warnings(data: Path) -> list[str]:
    """Warn if the data directory is, or would be created, on a file system in memory."""
    if kind := system.memory_file_system(data):
        return [
            f"log.dirs {data} is in memory ({kind}), so a reboot erases this broker's records and "
            "votes: use a disk, unless the cluster is for tests"
        ]
    return []


class _Resolver:
    """Looks up names in threads that are left behind if the name server does not answer."""

    def __init__(self) -> None:
        self._deadline = time.monotonic() + RESOLVE_S
        self._found: dict[str, list[str]] = {}

    def addresses(self, host: str) -> list[str]:
        left_s = self._deadline - time.monotonic()
        if host not in self._found and left_s > 0:
            self._found[host] = []
            thread = threading.Thread(target=self._look_up, args=(host,), daemon=True)
            with suppress(RuntimeError):  # no thread can be started
                thread.start()
                thread.join(left_s)
        return self._found.get(host, [])

    def _look_up(self, host: str) -> None:
        with suppress(OSError, ValueError):
            found = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
            found.sort(key=lambda each: each[0] != socket.AF_INET)  # A listener prefers IPv4.
            self._found[host] = [str(each[4][0]) for each in found]
