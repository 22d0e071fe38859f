"""Views of one broker: its state and plots, its replicas, and its settings."""

from collections.abc import Sequence
from functools import partial
from typing import Any

from cli.servers.console import history, plots
from cli.servers.console.health import Health
from cli.servers.console.plots import Plot
from cli.servers.console.routes import ConsoleRoutes, Data, ViewRefused
from cli.servers.console.views import forms
from cli.servers.console.views.overview import DISKS_S, brokers
from cli.servers.console.views.topics import leader_of, ordered_settings, setting_row
from cli.servers.console.visit import Visit
from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import Address, Client
from partitions.clients.tools.admin import configs, log_dirs
from partitions.clients.tools.admin.configs import BROKER, ConfigOwner

routes = ConsoleRoutes()


def _broker(health: Health, broker: str) -> dict[str, Any]:
    for row in brokers(health):
        if str(row["id"]) == broker:
            racks = {node: rack for view in health.views for node, rack in view.racks.items()}
            own = [each for each in health.brokers if each["id"] == row["id"]]
            return row | {"rack": racks.get(row["id"]), "reason": own[0]["reason"] if own else None}
    raise ViewRefused(f"There is no broker {broker}.", 404)


@routes.page("/brokers/{broker}", "broker.html", when_down=True)
async def replicas(visit: Visit, broker: str) -> Data:
    """List a broker's replicas of the topics that the user may describe.

    Sizes and plots also need the permission to describe the cluster.
    """
    health = await visit.health()
    about, sees_all = _broker(health, broker), AclOperation.DESCRIBE in health.permissions
    node, disk, sizes = about["id"], None, dict[tuple[str, int], int]()
    if sees_all and about["up"]:
        work = partial(_disk, visit.client, node, health.addresses[node])
        disk, sizes = await visit.shared(("disk", node), work, DISKS_S)
    rows = [
        {
            "topic": topic.name,
            "partition": part.partition_index,
            "leader": leader_of(part),
            "role": _role(
                node, leader_of(part), part.isr_nodes, part.offline_replicas, about["up"]
            ),
            "bytes": sizes.get((topic.name or "", part.partition_index)),
        }
        for topic in ((await visit.metadata()).topics if health.views else ())
        for part in health.corrected(topic.name or "", topic.partitions)
        if node in part.replica_nodes
    ]
    rows.sort(key=lambda row: (str(row["topic"]).startswith("__"), row["topic"], row["partition"]))
    found = forms.searched(visit, rows, lambda row: f"{row['topic']} {row['role']}")
    return {
        "broker": about | {name: disk and disk.get(name) for name in ("bytes", "free_bytes")},
        "replicas": visit.paged(found),
        "plots": await _plots(visit, broker) if sees_all else [],
    }


def _role(
    node: int, leader: int | None, in_sync: Sequence[int], offline: Sequence[int], up: bool
) -> str:
    if not up:
        return "down"
    if node in offline:
        return "offline"
    return "leader" if node == leader else "in sync" if node in in_sync else "out of sync"


async def _disk(
    client: Client, node: int, address: Address
) -> tuple[log_dirs.LogDirRow, dict[tuple[str, int], int]]:
    (answer,) = (await client.gather({node: log_dirs.ask(client, address)})).values()
    return log_dirs.row(node, address, answer, set()), log_dirs.sizes(answer)


async def _plots(visit: Visit, broker: str) -> list[Plot]:
    await visit.site.scrape(visit.account, await visit.health())

    def own(kind: str) -> list[float | None]:
        return visit.site.metrics.history.of_owner(kind, broker)

    flow = {"in": own(history.IN), "out": own(history.OUT)}
    sizes = visit.site.metrics.history.total(history.DISK, lambda owner, _: owner == broker)
    stored = {"stored": [value or None for value in sizes]}
    return [
        visit.plot("Throughput", plots.BYTES_PER_SECOND, flow),
        visit.plot("Disk", plots.BYTES, stored),
    ]


@routes.page("/brokers/{broker}/settings", "broker_settings.html")
async def settings(visit: Visit, broker: str) -> Data:
    """List a broker's settings, non-default ones first. Brokers do not reveal secret values."""
    about = _broker(await visit.health(), broker)
    work = partial(configs.describe, visit.client, ConfigOwner(BROKER, broker))
    rows = await visit.shared(("broker's settings", broker), work)
    found = [setting_row(row) for row in forms.searched(visit, rows, lambda row: row["name"])]
    found.sort(key=lambda row: row["source"] == "default")
    return {"broker": about, "settings": ordered_settings(visit, found)}
