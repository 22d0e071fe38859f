"""A drop-in replacement for PySyncObj, the library that replicates Python objects with Raft.
Programs only change their import line.

It runs on quorate's embedded key-value store (`metadata.store`), and each process of the program is
a member of that store's Raft group. A call of a replicated method is a write to the store: it is
durable on a majority before it returns, and applied exactly once. Nothing is pickled. `SyncObj` and
`replicated` have the same names as in `pysyncobj`, and the data types are in `batteries`.

- `syncobj` has the public API; start reading there.
- `host` sends the calls to the Raft log, and `objects` applies them on every member.
- `values` defines the supported types of arguments and state, and `states` takes snapshots.
- `initial_values` keeps the values to which the log's first call was applied.
- `lock_manager` and `set_order` serve the types of `batteries`.
- `loops` runs the member's event loop in a thread of its own, or in the program's.
- `migration` imports the state of a program that ran on PySyncObj, through a `state_file`.
"""

from pysyncobj.syncobj import SyncObjConsumer, SyncObjException, replicated, replicated_sync

from metadata.syncobj.migration import export, restore
from metadata.syncobj.objects import ResultLost
from metadata.syncobj.syncobj import FAIL_REASON, SyncObj, SyncObjConf

__all__ = [
    "FAIL_REASON",
    "ResultLost",
    "SyncObj",
    "SyncObjConf",
    "SyncObjConsumer",
    "SyncObjException",
    "export",
    "replicated",
    "replicated_sync",
    "restore",
]
