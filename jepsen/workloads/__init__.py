"""Workloads: the operations of the clients, and the checkers for their histories.

`workload` has the interface, `bases` what several share, `results` what clients have to return, and
`judging` the checks of all; `odd_values` explains a history that they cannot read.

`queue`, `copy`, `offsets`, `share`, `table` and `admin` are for logs
like Kafka's, `delay` is for delay topics, `total_queue` is for queues without offsets, `schemas`
is for a schema registry, the others are for databases. Workloads are pure: the operations depend on
the seed, and `jepsen.live` or a simulation executes them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from jepsen.plugins import Registry
from jepsen.workloads.admin import Admin
from jepsen.workloads.append import Append
from jepsen.workloads.bank import Bank
from jepsen.workloads.copy import Copy, CopyOnce
from jepsen.workloads.counters import Counter, UniqueIds
from jepsen.workloads.delay import Delay
from jepsen.workloads.lock import Lock
from jepsen.workloads.offsets import Offsets
from jepsen.workloads.queue import Queue, Subscribe, Transactions
from jepsen.workloads.register import Register
from jepsen.workloads.registers import LongFork, RwRegister
from jepsen.workloads.schemas import Schemas
from jepsen.workloads.set import Set
from jepsen.workloads.share import Share
from jepsen.workloads.table import Table
from jepsen.workloads.total_queue import TotalQueue
from jepsen.workloads.watch import Watch
from jepsen.workloads.workload import Workload

WORKLOADS: Final[dict[str, Callable[[], Workload]]] = Registry(
    {
        "queue": Queue,
        "subscribe": Subscribe,
        "offsets": Offsets,
        "admin": Admin,
        "copy": Copy,
        "copy-once": CopyOnce,
        "txn": Transactions,
        "table": Table,
        "share": Share,
        "delay": Delay,
        "register": Register,
        "append": Append,
        "bank": Bank,
        "set": Set,
        "lock": Lock,
        "watch": Watch,
        "rw-register": RwRegister,
        "long-fork": LongFork,
        "counter": Counter,
        "unique-ids": UniqueIds,
        "schemas": Schemas,
        "total-queue": TotalQueue,
    }
)
"""Classes by name. Each run creates a new workload."""
