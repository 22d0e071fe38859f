"""Workloads generate the operations of the clients, and check the resulting histories.

`workload` has the interface, and `bases` the base classes. `results` defines what clients have to
return, using `shapes`. `judging` adds the checks that apply to every workload, and `odd_values`
deals with values that a checker cannot read. `workers` has the loop that drives one client.

- For logs like Kafka's: `queue`, `copy`, `offsets`, `share`, `table` and `admin`.
- For delay topics: `delay`. For queues without offsets: `total_queue`. For a schema registry:
  `schemas`.
- For databases: `register`, `registers`, `append`, `bank`, `set`, `counters`, `lock`, `semaphore`
  and `watch`.

Workloads are pure: the operations depend on the seed, and `jepsen.live` or a simulation executes
them.
"""

from collections.abc import Callable
from typing import Final

from jepsen.plugins.table import PluginTable
from jepsen.workloads.admin import Admin
from jepsen.workloads.append import AppendWorkload
from jepsen.workloads.bank import BankWorkload
from jepsen.workloads.copy import CopyOnce, CopyWorkload
from jepsen.workloads.counters import CounterWorkload, UniqueIds
from jepsen.workloads.delay import DelayWorkload
from jepsen.workloads.lock import LockWorkload
from jepsen.workloads.offsets import OffsetsWorkload
from jepsen.workloads.queue import QueueWorkload, Subscribe, TransactionsWorkload
from jepsen.workloads.register import RegisterWorkload
from jepsen.workloads.registers import LongFork, RwRegister
from jepsen.workloads.schemas import SchemasWorkload
from jepsen.workloads.semaphore import SemaphoreWorkload
from jepsen.workloads.set import SetWorkload
from jepsen.workloads.share import ShareWorkload
from jepsen.workloads.table import TableWorkload
from jepsen.workloads.total_queue import TotalQueue
from jepsen.workloads.watch import WatchWorkload
from jepsen.workloads.workload import Workload

WORKLOADS: Final[dict[str, Callable[[], Workload]]] = PluginTable(
    {
        "queue": QueueWorkload,
        "subscribe": Subscribe,
        "offsets": OffsetsWorkload,
        "admin": Admin,
        "copy": CopyWorkload,
        "copy-once": CopyOnce,
        "txn": TransactionsWorkload,
        "table": TableWorkload,
        "share": ShareWorkload,
        "delay": DelayWorkload,
        "register": RegisterWorkload,
        "append": AppendWorkload,
        "bank": BankWorkload,
        "set": SetWorkload,
        "lock": LockWorkload,
        "semaphore": SemaphoreWorkload,
        "watch": WatchWorkload,
        "rw-register": RwRegister,
        "long-fork": LongFork,
        "counter": CounterWorkload,
        "unique-ids": UniqueIds,
        "schemas": SchemasWorkload,
        "total-queue": TotalQueue,
    }
)
"""The workload classes by name. Each run creates a new instance."""
