"""Pages for GET requests: the version and the metrics of a member."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from metadata.etcd.gateway.connection import Page
from metadata.etcd.services.backend import Backend
from metadata.etcd.services.maintenance import VERSION
from metadata.store.metrics import collector
from raftlog.metrics.exposition import TEXT


def pages_of(backend: Backend) -> dict[str, Callable[[], Page]]:
    """The pages by path."""
    return {
        "/version": _version,
        "/metrics": lambda: Page(TEXT, 200, collector.page(backend.member, backend.cluster_name)),
    }


def _json(status: int, **fields: Any) -> Page:
    return Page("application/json", status, json.dumps(fields, separators=(",", ":")).encode())


def _version() -> Page:
    cluster = VERSION.rpartition(".")[0] + ".0"
    return _json(200, etcdserver=VERSION, etcdcluster=cluster, storage=cluster)
