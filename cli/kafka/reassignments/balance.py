"""Where replicas are to go: to balance the cluster, or to empty a broker."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from cli.errors import Failed
from cli.kafka import log_dirs
from cli.kafka.cluster_description import brokers
from cli.kafka.connecting import ask_each
from cli.kafka.reassignments import moving
from cli.kafka.reassignments.moving import Layout
from cli.kafka.survey import ASK_S, DRAINING, own_settings
from cli.target import step_s
from cli.terminal.output import note
from metadata.cluster.decisions.balance import (
    Load,
    Member,
    Nodes,
    Place,
    Share,
    balance,
    evacuate,
    has_majority,
)
from partitions.client import Address, Client, ClientError

_MEASURES = ("replicas", "bytes", "leaders", "traffic")


class Situation(NamedTuple):
    """The brokers, and their partitions with sizes and traffic."""

    members: tuple[Member, ...]
    partitions: Mapping[Place, Load]


class Seen(NamedTuple):
    """A broker that has answered."""

    is_draining: bool
    sizes: Mapping[Place, int]


def situation(
    there: Layout, seen: Mapping[int, Seen], before: Mapping[int, Seen], sample_s: float
) -> Situation:
    """What the brokers' answers mean, by node; `before` are those of `sample_s` earlier."""
    live = {node for node, each in there.nodes.items() if each.is_live and node in seen}
    sizes, former = _sizes(seen), _sizes(before)

    def load(place: Place, nodes: tuple[int, ...]) -> Load:
        size = sizes.get(place, 0)
        grown = max(0, size - former.get(place, size))  # it shrinks when segments are deleted
        rate = round(grown / sample_s) if sample_s else 0
        return Load(nodes, size, rate, is_fixed=not has_majority(nodes, live))

    return Situation(
        tuple(_members(there, seen)),
        {place: load(place, nodes) for place, nodes in there.replicas.items()},
    )


def without(broker: int, there: Layout, seen: Mapping[int, Seen]) -> dict[Place, Nodes]:
    """New nodes for the partitions of a broker. Fails if one has no other place."""
    members = [
        each._replace(share=Share.NOTHING) if each.node == broker else each
        for each in _members(there, seen)
    ]
    plan = evacuate(members, {place: Load(nodes) for place, nodes in there.replicas.items()})
    for place, nodes in sorted(there.replicas.items()):
        if broker in plan.get(place, nodes):
            raise Failed(
                f"{place[0]}-{place[1]} has a replica on every other broker that is running and "
                "not drained: add a broker first, or reduce the replicas with `quorate topic "
                "reassign`"
            )
    return plan


def _members(there: Layout, seen: Mapping[int, Seen]) -> Iterator[Member]:
    """Brokers that are down or drained keep what they have."""
    for node, each in there.nodes.items():
        is_fair = each.is_live and node in seen and not seen[node].is_draining
        yield Member(node, each.host, each.rack, Share.FAIR if is_fair else Share.PRESENT)


async def ask_all(client: Client) -> dict[int, Seen]:
    """The brokers that answer."""
    addresses = await brokers(client)

    async def ask(single: Client, address: Address) -> Seen:
        sizes = log_dirs.sizes(await log_dirs.ask(single, address))
        own = await own_settings(single, address, [n for n in addresses if addresses[n] == address])
        return Seen(own.get(DRAINING) == "true", sizes)

    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), ask)
    return {node: each for node, each in answers.items() if not isinstance(each, ClientError)}


def _sizes(seen: Mapping[int, Seen]) -> dict[Place, int]:
    """The largest replica of each partition: others may be behind."""
    found: dict[Place, int] = {}
    for each in seen.values():
        for place, size in each.sizes.items():
            found[place] = max(size, found.get(place, 0))
    return found


class Plan(NamedTuple):
    """New replicas of some partitions."""

    situation: Situation
    changes: Mapping[Place, tuple[int, ...]]

    def document(self) -> dict[str, Any]:
        """What changes, in total, by broker, and by partition."""
        present = {place: load.replicas for place, load in self.situation.partitions.items()}
        before, after = self._loads(present), self._loads({**present, **self.changes})
        copied = [
            self.situation.partitions[place].size_bytes
            for place, nodes in self.changes.items()
            for node in nodes
            if node not in present[place]
        ]
        return {
            "partitions_to_change": len(self.changes),
            "replicas_to_copy": len(copied),
            "bytes_to_copy": sum(copied),
            "brokers": [
                {"id": node, "before": before[node], "after": after[node]}
                for node in sorted(before)
            ],
            "partitions": [
                {"topic": place[0], "partition": place[1], "before": present[place], "after": nodes}
                for place, nodes in sorted(self.changes.items())
            ],
        }

    def _loads(self, replicas: Mapping[Place, tuple[int, ...]]) -> dict[int, dict[str, int]]:
        found = {each.node: dict.fromkeys(_MEASURES, 0) for each in self.situation.members}
        for place, nodes in replicas.items():
            load = self.situation.partitions[place]
            for node in nodes:
                own = found.setdefault(node, dict.fromkeys(_MEASURES, 0))
                own["replicas"] += 1
                own["bytes"] += load.size_bytes
                own["traffic"] += load.bytes_per_s
                own["leaders"] += node == nodes[0]
        return found


async def plan(client: Client, sample_s: float) -> Plan:
    """How to balance the cluster. With `sample_s`, brokers are asked twice: traffic is how much
    partitions grow."""
    before = await ask_all(client) if sample_s else {}
    await client.network.sleep(sample_s)
    seen = await ask_all(client)
    found = situation(await moving.layout(client), seen, before, sample_s)
    return Plan(found, balance(found.members, found.partitions))


async def carry_out(client: Client, plan: Plan, batch: int, wait_s: float) -> int:
    """Change some partitions after the others until the time is up; how many have changed."""
    now_s = client.network.now_s
    due, places, moved = now_s() + wait_s, sorted(plan.changes), 0
    while moved < len(places):
        some = places[moved : moved + batch]
        if len(places) > batch:
            note(f"quorate: partitions {moved + 1} to {moved + len(some)} of {len(places)}")
        await moving.reassign(client, {place: plan.changes[place] for place in some})
        left = await moving.wait(client, set(some), max(0, due - now_s()))
        moved += len(some) - len(left)
        if left:
            return moved
    if places:
        await moving.elect_preferred(client)
    return moved
