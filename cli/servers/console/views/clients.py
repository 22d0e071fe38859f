"""Views of the cluster's clients, and of one topic's."""

from functools import partial
from typing import Final

from cli.servers.console.routes import ConsoleRoutes, Data, ViewRefused
from cli.servers.console.views import forms
from cli.servers.console.views.topics import heading
from cli.servers.console.visit import Visit
from metadata.cluster.acls import AclOperation
from metadata.input.partition_names import shortened
from metadata.input.text import printable
from partitions.clients.tools.admin import clients
from partitions.clients.tools.admin.clients import ClientRow

routes = ConsoleRoutes()
CLIENTS_S: Final = 5.0
"""The clients are cached for this long, because each look connects to every broker."""


@routes.page("/clients", "clients.html")
async def of_cluster(visit: Visit) -> Data:
    """List the clients of the last minute, the busiest first."""
    return await _listed(visit, None)


@routes.page("/topics/{topic}/clients", "topic_clients.html")
async def of_topic(visit: Visit, topic: str) -> Data:
    """List the clients that write or read a topic, its busiest writer first."""
    return {**await heading(visit, topic), **await _listed(visit, topic)}


async def _listed(visit: Visit, topic: str | None) -> Data:
    health = await visit.health()
    if health.views and not health.is_quorate:
        raise ViewRefused("Apache Kafka does not list its clients.", 501)
    # The brokers would only refuse, and fill the audit log.
    if health.views and AclOperation.DESCRIBE not in health.permissions:
        raise ViewRefused("To see clients, you need the permission DESCRIBE on the cluster.", 403)
    found = await visit.shared(("clients",), partial(clients.collect, visit.client), CLIENTS_S)
    rows = found.rows if topic is None else clients.of_topic(found.rows, topic)
    page = visit.paged(forms.searched(visit, rows, _words))
    shown = [{**row, "names": _names(row)} for row in page.rows]
    missing = [each.reason for each in found.missing]
    return {"clients": forms.with_rows(page, shown), "missing": missing}


def _names(row: ClientRow) -> dict[str, str]:
    names = {**clients.names(row), "groups": shortened(row["groups"], 0, "group")}
    return {kind: printable(name) for kind, name in names.items()}


def _words(row: ClientRow) -> str:
    topics = [each["topic"] for each in row["writes"] + row["reads"]]
    return " ".join([*clients.names(row).values(), *topics, *row["groups"]])
