"""The consensus page shows each Raft group with its leader and its replicas on the brokers."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import trio

from cli.dev.controls import COMMANDS, KILL, PAUSE, RESTART, RESUME, START
from cli.servers.console.elections import Lead
from cli.servers.console.health import Health
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused
from cli.servers.console.views.overview import brokers
from cli.servers.console.visit import Visit
from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import ClientError
from partitions.clients.tools.admin import quorum
from partitions.protocol import wire

routes = ConsoleRoutes()
EVERY_S: Final = 1.0
METADATA: Final = "cluster metadata"
"""The metadata quorum is listed under this name, which no partition can have."""
_DONE: Final = {
    KILL: "was killed",
    PAUSE: "is paused",
    RESUME: "runs again",
    RESTART: "restarts",
    START: "starts",
}


@dataclass(frozen=True, slots=True)
class Group:
    """One Raft group on the page: a partition, or the metadata quorum."""

    name: str
    topic: str | None
    leader: int | None
    term: int | None
    replicas: list[int]
    in_sync: list[int]


@routes.page("/consensus", "consensus.html", when_down=True)
async def consensus(visit: Visit) -> Data:
    """Show the Raft groups and recent elections. Internal topics come last, and only on request."""
    health, account = await visit.health(EVERY_S), visit.account
    rows = brokers(health)
    up = {row["id"] for row in rows if row["up"]}
    groups = [*await _metadata(visit, health, up), *_partitions(health, up)]
    leads = {g.name: None if g.leader is None else Lead(g.leader, g.term or 0) for g in groups}
    account.elections.look(visit.client.network.wall_ms(), leads)
    wanted, internal = visit.text("q").strip().lower(), visit.flag("internal")
    shown = [
        each
        for each in groups
        if wanted in each.name.lower() and (internal or wanted or each.name[:2] != "__")
    ]
    states = await visit.site.dev.states() if visit.site.dev else {}
    rows += [_unlisted(node) for node in sorted(states.keys() - {row["id"] for row in rows})]
    return {
        "brokers": [row | {"process": states.get(row["id"])} for row in rows],
        "groups": visit.paged(shown),
        "internal": sum(each.name[:2] == "__" for each in groups),
        "elections": list(account.elections.recent),
        "has_buttons": bool(states) and not visit.read_only and _may_stop(visit, health),
        "is_quorate": health.is_quorate or not health.views,
    }


@routes.action("/consensus/brokers/{broker}/{command}", when_down=True)
async def control(visit: Visit, broker: str, command: str) -> Done:
    """Kill, pause or start a broker of `quorate dev`."""
    dev = visit.site.dev
    if dev is None or command not in COMMANDS or broker not in map(str, await dev.states()):
        raise ViewRefused("Only the brokers of `quorate dev` can be stopped and started here.", 404)
    if not _may_stop(visit, await visit.health()):
        raise ViewRefused(
            "Stopping or starting a broker needs permission to alter the cluster.", 403
        )
    if not await dev.send(command, int(broker)):
        raise ViewRefused("`quorate dev` does not respond.", 503)
    return Done(f"Broker {broker} {_DONE[command]}.", "/consensus")


def _may_stop(visit: Visit, health: Health) -> bool:
    return not visit.site.logins.required or AclOperation.ALTER in health.permissions


def _unlisted(node: int) -> dict[str, Any]:
    names = ("address", "voter", "draining", "leads", "replicas")
    return {"id": node, "up": False, "controller": False, **dict.fromkeys(names)}


async def _metadata(visit: Visit, health: Health, up: set[int]) -> list[Group]:
    """Return the metadata quorum, if the user may describe it. Only its leader reports the term."""
    if not health.summary or not (voters := health.summary["voters"]):
        return []
    leader = health.summary["controller"]
    term, in_sync = None, sorted(up.intersection(voters))
    if leader in up:
        client, address = visit.client, health.addresses[leader]
        with trio.move_on_after(visit.site.patience_s), suppress(ClientError):
            found = await visit.shared("quorum", lambda: quorum.describe(client, address), EVERY_S)
            leader, term = found["leader"], found["epoch"]
    return [Group(METADATA, None, leader if leader in up else None, term, voters, in_sync)]


def _partitions(health: Health, up: set[int]) -> Iterator[Group]:
    """Yield each partition as reported by the broker that knows its highest term."""
    best: dict[tuple[bool, str, int], wire.metadata.MetadataResponsePartition] = {}
    for view in health.views:
        for topic in view.topics:
            name = topic.name or ""
            for part in topic.partitions:
                key = (name[:2] == "__", name, part.partition_index)
                if key not in best or part.leader_epoch > best[key].leader_epoch:
                    best[key] = part
    for (_, name, number), part in sorted(best.items()):
        leader = part.leader_id if part.leader_id in up else None
        term = part.leader_epoch if part.leader_epoch >= 0 else None
        replicas, in_sync = list(part.replica_nodes), list(part.isr_nodes)
        yield Group(f"{name}-{number}", name, leader, term, replicas, in_sync)
