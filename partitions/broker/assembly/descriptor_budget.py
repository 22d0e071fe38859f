"""Divides the file descriptors of a broker's process (`ulimit -n`) among all that need one.

The broker's own needs come first. Connections of clients get two thirds of the rest, and at most
half of all. The partitions' files get what is left: any number of partitions can work with a few.
"""

from typing import NamedTuple

from metadata.cluster.settings import BrokerSettings
from partitions.broker.storage.files import OPEN_FILES_MAX
from partitions.broker.storage.readers.pool import THREADS_MAX
from raftlog.errors import Misconfigured

RESERVE = 24
"""For the moment when the system has no descriptor left."""
PROCESS = 24
"""For the standard streams, the event loop, the data directory's lock file, listening sockets, and
brief uses such as Python imports, reading certificates and DNS lookups."""
STORAGE = 40
"""For the write-ahead log, the metadata log, and files and directories that are open for one
call."""
STORE = 16
"""For the log of the key-value store."""
ADMIN = 17
"""For connections to the HTTP admin port: one more than it keeps open, because a new connection is
accepted before the oldest is closed."""
AUTHENTICATION = 16
"""For the connections of the threads that verify clients' credentials."""
OBJECT_STORE = 80
"""For the object store's connections or files, at the default numbers of threads."""
PER_LISTENER = 3
PER_PEER = 4
"""Each other broker needs two connections, and two more while those are being replaced."""
PER_COMPACTION = 6
"""Each running compaction needs file descriptors for the pipes to its child process, and for
starting that process."""
HANDSHAKES_MIN, HANDSHAKES_MAX = 8, 128
CLIENTS_MIN = 16
IDLE_FILES = 64
"""Up to this many files of partitions are kept open for their next use."""
STORE_PARTS = 4
"""Each client port of the embedded key-value store gets the broker's file descriptors for client
connections divided by this number."""


class DescriptorBudget(NamedTuple):
    """The maximum number of file descriptors that a broker spends on each purpose."""

    limit: int
    clients: int
    """All Kafka listeners together accept this many connections."""
    store_clients: int
    """Each port of the key-value store accepts this many connections."""
    handshakes: int
    """The peer listener accepts this many connections that have not identified themselves yet."""
    idle_files: int
    pinned_files: int
    """Besides its cache of idle files, the broker may keep this many partition files open because
    they have unsynced writes; see `partitions.broker.storage.files.FileLimits`."""
    needed: int
    """The broker needs at least this `ulimit -n` with its settings and its number of peers."""


def divide(
    limit: int, settings: BrokerSettings, peers: int, compactions: int, is_tiered: bool = False
) -> DescriptorBudget:
    """Divide `limit` file descriptors for a broker with `peers` other brokers and `compactions`
    concurrent compactions. If the limit is too low, each purpose still gets its minimum."""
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
    """Raise Misconfigured if the process's limit on open files (`ulimit -n`) is below what the
    broker needs."""
    if budget.limit < budget.needed:
        raise Misconfigured(
            f"this process may have {budget.limit} open files (ulimit -n), and this broker needs "
            f"at least {budget.needed}: raise the hard limit (ulimit -Hn, or LimitNOFILE with "
            "systemd), better to 100000 or more"
        )
