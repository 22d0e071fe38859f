"""The console's home page shows the cluster's health, its brokers and plots."""

from collections.abc import Sequence
from typing import Any, Final

import trio

from cli.servers.console import advice, history, plots
from cli.servers.console.health import Health
from cli.servers.console.plots import Plot
from cli.servers.console.routes import ConsoleRoutes, Data
from cli.servers.console.visit import Visit
from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import Address, Client
from partitions.clients.tools.admin import log_dirs
from partitions.clients.tools.words import sentence

routes = ConsoleRoutes()
DISKS_S: Final = 10.0
"""Disk usage is cached for this long, because a broker lists all its replicas to report it."""
LINES_MAX: Final = 5


@routes.page("/status", "layout.html", when_down=True)
async def status(visit: Visit) -> Data:
    """Return the short summary of the cluster's health that appears on every page of the console,
    without the rest of a page."""
    return {"status": advice.status(await visit.health(), visit.target.servers)}


@routes.page("/", "overview.html", when_down=True)
async def overview(visit: Visit) -> Data:
    """Show the home page. A user who may not describe the cluster sees sums of permitted topics."""
    health, disks = await visit.health(), dict[int, dict[str, Any]]()
    summary, sees_all = health.summary, AclOperation.DESCRIBE in health.permissions

    async def ask_for_disks() -> None:
        up = {row["id"]: health.addresses[row["id"]] for row in brokers(health) if row["up"]}
        with trio.move_on_after(visit.site.patience_s):
            key = ("disks", *up)
            disks.update(await visit.shared(key, lambda: _disks(visit.client, up), DISKS_S))

    async def draw() -> None:
        drawn.extend(await _plots(visit, sees_all))

    drawn: list[Plot] = []
    await visit.client.network.gather([draw(), *([ask_for_disks()] if sees_all else [])])
    nothing = dict.fromkeys(("bytes", "free_bytes", "total_bytes"))
    rows = [row | disks.get(row["id"], nothing) for row in brokers(health)]
    return {
        "status": advice.status(health, visit.target.servers),
        "cluster": {
            "cluster_id": summary["cluster_id"] if summary else None,
            "controller": summary["controller"] if summary else None,
            "voters": summary["voters"] if summary else None,
            "topics": summary["topics"] if summary else None,
            "partitions": summary["partitions"] if summary else None,
            "leaderless": len(summary["leaderless"]) if summary else None,
            "under_replicated": len(summary["under_replicated"]) if summary else None,
        },
        "brokers": visit.ordered(rows, {"state": _state, "role": _role}),
        "sees_all": sees_all,
        "is_dev": visit.site.dev is not None,
        "plots": drawn,
    }


def _state(row: Data) -> str:
    return "down" if not row["up"] else "draining" if row["draining"] else "up"


def _role(row: Data) -> int:
    return 0 if row["controller"] else 1 if row["voter"] else 2


def brokers(health: Health) -> list[dict[str, Any]]:
    """Return a row for each broker. While none responds, list the brokers that were last known."""
    voters = health.summary["voters"] if health.summary else None
    rows = {row["id"]: row for row in health.brokers if row["id"] is not None}
    return [
        {
            "id": node,
            "address": str(health.addresses.get(node, "")) or None,
            "up": row is not None and not row["reason"] and node in health.addresses,
            "controller": row is not None and row["controller"],
            "voter": node in voters if voters else None,
            "warnings": _warnings(health, node),
            **{name: row and row.get(name) for name in ("draining", "leads", "replicas")},
        }
        for node in sorted(rows or health.addresses)
        for row in [rows.get(node)]
    ]


def _warnings(health: Health, node: int) -> list[str]:
    """Return the problems that a broker reports, the most severe first."""
    view = next((each for each in health.views if each.node == node), None)
    if view is None:
        return []
    found = [*view.outages, *view.degradations, view.tiering_problem, *view.faults, *view.warnings]
    return [sentence(text) for text in found if text]


async def _disks(client: Client, up: dict[int, Address]) -> dict[int, dict[str, Any]]:
    answers = await client.gather({node: log_dirs.ask(client, at) for node, at in up.items()})
    rows = {node: log_dirs.row(node, up[node], answer, set()) for node, answer in answers.items()}
    names = ("bytes", "free_bytes", "total_bytes")
    return {node: {name: row.get(name) for name in names} for node, row in rows.items()}


async def _plots(visit: Visit, sees_all: bool) -> list[Plot]:
    lag, past = await visit.lag_plot(), visit.site.metrics.history
    topics = {""} if sees_all else await visit.topics()
    sum_up = past.total if sees_all else visit.site.metrics.total_by_names

    def total(kind: str) -> list[float | None]:
        return sum_up(kind, lambda _, topic: topic in topics)

    flow = {"in": total(history.IN), "out": total(history.OUT)}
    found = [visit.plot("Throughput", plots.BYTES_PER_SECOND, flow), lag]
    if sees_all:
        times = {kind: total(kind) for kind in (history.MEDIAN, history.SLOWEST)}
        lines = {name: _without_zeros(values) for name, values in times.items()}
        found.insert(1, visit.plot("Latency of writes", plots.SECONDS, lines))
        found.append(visit.plot("Disk", plots.BYTES, _fullest(past)))
    return found


def _without_zeros(values: Sequence[float | None]) -> list[float | None]:
    return [value or None for value in values]


def _fullest(past: history.MetricHistory) -> dict[str, list[float | None]]:
    def of(broker: str) -> list[float | None]:
        return _without_zeros(past.total(history.DISK, lambda owner, _: owner == broker))

    lines = {int(broker): of(broker) for _, broker, _ in past.keys(history.DISK)}
    fullest = sorted(lines, key=lambda broker: -(lines[broker][-1] or 0))[:LINES_MAX]
    return {f"broker {broker}": lines[broker] for broker in sorted(fullest)}
