"""Replicated metadata in a Raft group.

For other programs: a small, replicated, linearizable key-value store, embedded in their process.
`docs/embed/store.md` is the guide.

    async with metadata.open("data", "10.0.0.1:7001", ["10.0.0.2:7001", "10.0.0.3:7001"]) as store:
        await store.put("greeting", "hello")

`metadata.blocking` and `metadata.aio` are the same for threads and for asyncio, `metadata.tooz` is
a driver for OpenStack's tooz. The names of `__all__` are loaded on first use.

`store` has the replicated state and the members' logic, `host` runs it on trio; `rpc` sends
requests between nodes, also between brokers.

Only for the broker:

- `cluster`: the metadata of a Kafka cluster (topics, brokers, settings), and the controller's
  decisions.
- `quorum`: the metadata quorum in brokers: voters, observers, the controller and its clients.
- `settings`: the table of all settings, and how files, environment and flags become values.
"""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING

from raftlog import __version__ as __version__
from raftlog.former_names import with_former
from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from metadata import aio, blocking
    from metadata.host.client import connect
    from metadata.host.events import Events
    from metadata.host.leases import Lease
    from metadata.host.locks import Held, Leadership
    from metadata.host.opening import open
    from metadata.host.snapshots import restore
    from metadata.host.store import Store
    from metadata.host.views import View
    from metadata.store.errors import (
        AuthRefused,
        Closed,
        Compacted,
        FutureRevision,
        InvalidRequest,
        KeyNotFound,
        LeaseExists,
        LeaseLost,
        LeaseNotFound,
        Locked,
        LoginFailed,
        LoginRequired,
        MemberLost,
        NoSpace,
        NotAMember,
        OutcomeUnknown,
        PermissionDenied,
        Refused,
        Removed,
        StoreError,
        TooLarge,
        Unavailable,
        UnrelatedStore,
    )
    from metadata.store.member import StoreLimits
    from metadata.store.tls import Tls
    from metadata.store.values import (
        Event,
        KeyValue,
        KeyValues,
        LeaseStatus,
        MemberStatus,
        Permission,
        Saved,
        Status,
        TxnResult,
        created,
        delete,
        get,
        lease_of,
        modified,
        put,
        value,
        version,
    )
    from raftlog.errors import Misconfigured

__all__ = [
    "AuthRefused",
    "Closed",
    "Compacted",
    "Event",
    "Events",
    "FutureRevision",
    "Held",
    "InvalidRequest",
    "KeyNotFound",
    "KeyValue",
    "KeyValues",
    "Leadership",
    "Lease",
    "LeaseExists",
    "LeaseLost",
    "LeaseNotFound",
    "LeaseStatus",
    "Locked",
    "LoginFailed",
    "LoginRequired",
    "MemberLost",
    "MemberStatus",
    "Misconfigured",
    "NoSpace",
    "NotAMember",
    "OutcomeUnknown",
    "Permission",
    "PermissionDenied",
    "Refused",
    "Removed",
    "Saved",
    "Status",
    "Store",
    "StoreError",
    "StoreLimits",
    "Tls",
    "TooLarge",
    "TxnResult",
    "Unavailable",
    "UnrelatedStore",
    "View",
    "aio",
    "blocking",
    "connect",
    "created",
    "delete",
    "get",
    "lease_of",
    "modified",
    "open",
    "put",
    "restore",
    "value",
    "version",
]

if not TYPE_CHECKING:
    _find = from_modules(
        __name__,
        "store.errors store.values store.tls store.member host.store host.events host.leases "
        "host.locks host.views host.opening host.client host.snapshots",
        frozenset(__all__),
    )

    def _find_or_import(name: str) -> object:
        if name in ("aio", "blocking"):
            return import_module(f"{__name__}.{name}")
        return _find(name)

    _FORMER = f"{__name__}.former_names"  # of the broker, so not in the wheel of the store
    _homes = import_module(_FORMER).HOMES if find_spec(_FORMER) else {}
    __getattr__ = with_former(__name__, _homes, _find_or_import)
    __all__ += [*_homes]  # noqa: PLE0604
