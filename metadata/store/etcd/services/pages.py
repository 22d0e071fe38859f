"""A member's HTTP pages /version and /metrics."""

import json
from collections.abc import Callable
from typing import Any

from metadata.store.etcd.gateway.connection import HttpPage
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.maintenance import VERSION
from metadata.store.metrics import collector
from raftlog.metrics.exposition import TEXT


def pages_of(backend: EtcdBackend) -> dict[str, Callable[[], HttpPage]]:
    """Return the function that renders each page, by HTTP path."""
    return {
        "/version": _version,
        "/metrics": lambda: HttpPage(
            TEXT, 200, collector.page(backend.member, backend.cluster_name)
        ),
    }


def _json(status: int, **fields: Any) -> HttpPage:
    return HttpPage("application/json", status, json.dumps(fields, separators=(",", ":")).encode())


def _version() -> HttpPage:
    cluster = VERSION.rpartition(".")[0] + ".0"
    return _json(200, etcdserver=VERSION, etcdcluster=cluster, storage=cluster)
