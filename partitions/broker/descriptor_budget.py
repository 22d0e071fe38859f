"""Divides the file descriptors of a broker's process (`ulimit -n`) among all that need one.

The broker's own needs come first. Connections of clients get two thirds of the rest, and at most
half of all. The partitions' files get what is left: any number of partitions can work with a few.
"""

from __future__ import annotations

from typing import NamedTuple

from metadata.settings import BrokerSettings
from partitions.storage.files import OPEN_FILES_MAX
from partitions.storage.readers.pool import THREADS_MAX
from raftlog.errors import Misconfigured

RESERVE = 24
"""Kept for the moment at which the system has no descriptor left."""
PROCESS = 24
"""Standard streams, the event loop, the directory's lock, the other ports, and short uses: imports,
certificates, the resolver."""
STORAGE = 40
"""The write-ahead log, the metadata log, and files and directories that are open for one call."""
STORE = 16
"""The log of the embedded store."""
ADMIN = 17
"""The admin port's connections, and one that replaces the oldest."""
AUTHENTICATION = 16
"""Connections of the threads that check authentication."""
OBJECT_STORE = 80
"""Connections to the object store, or its files, at the default numbers of threads."""
PER_LISTENER = 3
PER_PEER = 4
"""Two connections, and two that replace them."""
PER_COMPACTION = 6
"""Pipes to its process, and those for starting it."""
HANDSHAKES_MIN, HANDSHAKES_MAX = 8, 128
CLIENTS_MIN = 16
IDLE_FILES = 64
"""Files of partitions that are kept open for the next use."""
STORE_PARTS = 4
"""Each port of the store gets this part of the connections."""


class DescriptorBudget(NamedTuple):
    """The most descriptors for each use."""

    limit: int
    clients: int
    """Connections to all listeners together."""
    store_clients: int
    """Connections to each port of the store."""
    handshakes: int
    """Connections to the peer listener that have not said who they are."""
    idle_files: int
    pinned_files: int
    """See `partitions.storage.files.FileLimits`."""
    needed: int
    """The lowest limit for these settings and peers."""


def divide(
    limit: int, settings: BrokerSettings, peers: int, compactions: int, is_tiered: bool = False
) -> DescriptorBudget:
    """The budget of a broker with `peers` other brokers and `compactions` at the same time. With a
    limit below `needed`, each use gets its minimum."""
    store_ports = (settings.store_listener is not None) + (settings.store_etcd_listener is not None)
    own = RESERVE + PROCESS + STORAGE + AUTHENTICATION + PER_LISTENER * len(settings.listeners)
    own += min(settings.integer("num.io.threads"), THREADS_MAX)
    own += PER_PEER * peers + PER_COMPACTION * compactions + OBJECT_STORE * is_tiered
    own += STORE * bool(store_ports) + ADMIN * (settings.admin_listener is not None)
    needed = own + HANDSHAKES_MIN + CLIENTS_MIN + OPEN_FILES_MAX
    spare = max(0, limit - needed)
    handshakes = min(HANDSHAKES_MAX, HANDSHAKES_MIN + spare // 16)
    spare -= handshakes - HANDSHAKES_MIN
    connections = max(CLIENTS_MIN, min(limit // 2, CLIENTS_MIN + spare * 2 // 3))
    files = OPEN_FILES_MAX + spare - (connections - CLIENTS_MIN)
    idle = max(OPEN_FILES_MAX, min(IDLE_FILES, files // 2))
    store = connections // STORE_PARTS
    clients = connections - store * store_ports
    return DescriptorBudget(limit, clients, store, handshakes, idle, files - idle, needed)


def require_enough(budget: DescriptorBudget) -> None:
    """Raise Misconfigured if the broker cannot run with this limit."""
    if budget.limit < budget.needed:
        raise Misconfigured(
            f"this process may have {budget.limit} open files (ulimit -n), and this broker needs "
            f"at least {budget.needed}: raise the hard limit (ulimit -Hn, or LimitNOFILE with "
            "systemd), better to 100000 or more"
        )
