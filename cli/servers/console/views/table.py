"""The views of all subjects."""

from __future__ import annotations

from typing import Final

from cli.servers.console.views import (
    access,
    activity,
    consensus,
    groups,
    overview,
    queues,
    records,
    store,
    topics,
)

ALL: Final = (
    overview.routes,
    consensus.routes,
    topics.routes,
    records.routes,
    groups.routes,
    queues.routes,
    activity.routes,
    access.routes,
    store.routes,
)
