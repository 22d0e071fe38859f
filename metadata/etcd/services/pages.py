"""Pages for GET requests: the version and the metrics of a member."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from metadata.etcd.gateway.connection import Page
from metadata.etcd.services.backend import Backend
from metadata.etcd.services.maintenance import VERSION


def pages_of(backend: Backend) -> dict[str, Callable[[], Page]]:
    """The pages by path."""
    return {
        "/version": _version,
        "/metrics": lambda: _metrics(backend),
    }


def _json(status: int, **fields: Any) -> Page:
    return Page("application/json", status, json.dumps(fields, separators=(",", ":")).encode())


def _version() -> Page:
    cluster = VERSION.rpartition(".")[0] + ".0"
    return _json(200, etcdserver=VERSION, etcdcluster=cluster, storage=cluster)


def _metrics(backend: Backend) -> Page:
    """The state in Prometheus' format, with etcd's names."""
    status, member = backend.member.status(), backend.member
    values = {
        "etcd_server_has_leader": status.leader is not None,
        "etcd_server_is_leader": status.leader == status.member,
        "etcd_server_proposals_pending": len(member.pending),
        "etcd_server_quota_backend_bytes": status.quota_bytes,
        "etcd_mvcc_db_total_size_in_bytes": status.bytes_used,
        "etcd_mvcc_db_total_size_in_use_in_bytes": status.bytes_used,
        "etcd_debugging_mvcc_current_revision": status.revision,
        "etcd_debugging_mvcc_compact_revision": status.compacted,
        "etcd_debugging_mvcc_keys_total": status.keys,
        "etcd_debugging_mvcc_watcher_total": len(member.watchers),
    }
    lines = [f"# TYPE {name} gauge\n{name} {int(value)}\n" for name, value in values.items()]
    return Page("text/plain; version=0.0.4", 200, "".join(lines).encode())
