"""The routes of all the console's pages and actions, in one list."""

from typing import Final

from cli.servers.console.views import (
    access,
    activity,
    brokers,
    clients,
    consensus,
    delays,
    groups,
    overview,
    queues,
    records,
    schemas,
    sending,
    store,
    topics,
)

ALL: Final = (
    overview.routes,
    brokers.routes,
    consensus.routes,
    topics.routes,
    records.routes,
    delays.routes,
    sending.routes,
    groups.routes,
    clients.routes,
    schemas.routes,
    queues.routes,
    activity.routes,
    access.routes,
    store.routes,
)
