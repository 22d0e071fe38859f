"""This package replaces PySyncObj with quorate's store: programs only change the import line.

`SyncObj` and `replicated` are here under the names that they have in `pysyncobj`, and its data
types in `batteries`. A call of a replicated method is a write of the store (`metadata.store`): it
is durable on a majority before it returns, and applied exactly once. Nothing is pickled.

- `syncobj` has the public API; start reading there.
- `host` sends the calls to the log, and `objects` applies them on every member.
- `values` defines the supported types of arguments and state, and `states` takes snapshots.
- `loops` runs the member in a thread of its own, or in the program's.
- `migration` imports the state of a program that ran on PySyncObj, through a `state_file`.
"""

from __future__ import annotations

from pysyncobj.syncobj import SyncObjConsumer, SyncObjException, replicated, replicated_sync

from metadata.syncobj.migration import export, restore
from metadata.syncobj.syncobj import FAIL_REASON, SyncObj, SyncObjConf

__all__ = [
    "FAIL_REASON",
    "SyncObj",
    "SyncObjConf",
    "SyncObjConsumer",
    "SyncObjException",
    "export",
    "replicated",
    "replicated_sync",
    "restore",
]
