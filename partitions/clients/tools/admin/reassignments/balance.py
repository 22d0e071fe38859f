"""Plans which replicas to move in order to balance the cluster or to empty a broker."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, TypedDict

from metadata.cluster.decisions.balance import (
    BalancedBroker,
    BalancedQuantity,
    Load,
    Nodes,
    TopicAndPartition,
    balance,
    evacuate,
    has_majority,
    resize,
)
from metadata.cluster.decisions.minimum_replication import check_reassignment
from metadata.cluster.errors import MetadataError
from metadata.cluster.settings.brokers import MIN_REPLICATION_FACTOR
from partitions.clients.kafka import Address, Client, ClientError
from partitions.clients.tools.admin import log_dirs
from partitions.clients.tools.admin.broker_views import ASK_S, DRAINING, own_settings
from partitions.clients.tools.admin.cluster_description import brokers, metadata
from partitions.clients.tools.admin.connecting import ask_each
from partitions.clients.tools.admin.reassignments import moving
from partitions.clients.tools.admin.reassignments.moving import ClusterLayout
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import note
from partitions.clients.tools.target import step_s

_MEASURES = ("replicas", "bytes", "leaders", "traffic")
_FREE_MIN, _WAL_SEGMENT = "log.dirs.free.bytes.min", "wal.part.bytes"


class Situation(NamedTuple):
    """The input for planning a balanced placement of replicas: the brokers, and each partition's
    replicas, size and traffic."""

    members: tuple[BalancedBroker, ...]
    partitions: Mapping[TopicAndPartition, Load]


class Seen(NamedTuple):
    """What one broker has reported about its drain setting, its replicas' sizes and its disk."""

    is_draining: bool
    sizes: Mapping[TopicAndPartition, int]
    available_bytes: int | None = None
    """Free disk space beyond the reserve that the broker needs to accept writes; None if it does
    not report that."""
    minimum_factor: int = 1
    """Its `min.replication.factor`."""


def situation(
    there: ClusterLayout, seen: Mapping[int, Seen], before: Mapping[int, Seen], sample_s: float
) -> Situation:
    """Build the input for planning a balanced placement of replicas, from the cluster's layout and
    the replica sizes that brokers have reported in `seen`.

    A partition's write rate is estimated from its growth since the reports in `before`, which were
    taken `sample_s` seconds earlier.
    """
    live = {node for node, each in there.nodes.items() if each.is_live and node in seen}
    sizes, former = _sizes(seen), _sizes(before)

    def load(partition: TopicAndPartition, nodes: tuple[int, ...]) -> Load:
        size = sizes.get(partition, 0)
        grown = max(0, size - former.get(partition, size))  # it shrinks when segments are deleted
        rate = round(grown / sample_s) if sample_s else 0
        return Load(
            nodes, size, rate, is_fixed=partition in there.leaving or not has_majority(nodes, live)
        )

    return Situation(
        tuple(_members(there, seen)),
        {partition: load(partition, nodes) for partition, nodes in there.replicas.items()},
    )


def without(
    broker: int, there: ClusterLayout, seen: Mapping[int, Seen]
) -> dict[TopicAndPartition, Nodes]:
    """Plan how to move all replicas off `broker`, and return the new replica list of each affected
    partition. Fail if some replica has no other broker to go to."""
    members = [
        each._replace(share=BalancedQuantity.NOTHING) if each.node == broker else each
        for each in _members(there, seen)
    ]
    sizes = _sizes(seen)
    loads = {
        partition: Load(nodes, sizes.get(partition, 0))
        for partition, nodes in there.replicas.items()
    }
    plan = evacuate(members, loads)
    for partition, nodes in sorted(there.replicas.items()):
        if broker in plan.get(partition, nodes):
            if set(there.nodes) == {broker}:
                raise Failed(f"broker {broker} is the only one: add a broker first")
            raise Failed(
                f"no other broker can take the replica of {partition[0]}-{partition[1]}: each "
                "already has one, or is down, drained or short of space. Add a broker first, or "
                "reduce the replicas with `quorate topic reassign`"
            )
    return plan


async def with_factor(
    client: Client, chosen: Sequence[TopicAndPartition], factor: int, there: ClusterLayout
) -> dict[TopicAndPartition, list[int]]:
    """Plan `factor` replicas for each of the `chosen` partitions. Fail if brokers are lacking."""
    seen = await ask_all(client)
    found = situation(there, seen, {}, 0)
    loads = await _with_faults(client, found.partitions, seen)
    changes = resize(found.members, loads, chosen, factor)
    plan = {each: [*changes.get(each, there.replicas[each])] for each in chosen}
    for (topic, number), nodes in plan.items():
        if len(nodes) < factor:
            raise Failed(
                f"{topic}-{number} can only get {len(nodes)} of {factor} replicas: no other broker "
                "is running, is not drained and has space; nothing was moved"
            )
    return plan


async def _with_faults(
    client: Client, loads: Mapping[TopicAndPartition, Load], seen: Mapping[int, Seen]
) -> dict[TopicAndPartition, Load]:
    """Add to each partition which of its replicas are offline or behind.

    A broker that has only just failed is still in sync for Metadata. So one that is missing from
    `seen` counts as offline, unless all are, as when the user may not ask them.
    """
    found = dict(loads)
    for topic in (await metadata(client)).topics:
        for part in topic.partitions:
            if (partition := (topic.name or "", part.partition_index)) in loads:
                nodes = loads[partition].replicas
                silent = [node for node in nodes if seen and node not in seen]
                found[partition] = loads[partition]._replace(
                    offline=(*part.offline_replicas, *silent),
                    behind=tuple([node for node in nodes if node not in part.isr_nodes]),
                )
    return found


async def require_minimum(
    client: Client, plan: Mapping[TopicAndPartition, Sequence[int]], there: ClusterLayout
) -> None:
    """Fail if the controller would refuse a part of the plan for `min.replication.factor`."""
    shrinking = [at for at in sorted(plan) if len(plan[at]) < len(there.replicas[at])]
    seen = await ask_all(client) if shrinking else {}
    minimum = min([each.minimum_factor for each in seen.values()], default=1)
    for at in shrinking:
        try:
            check_reassignment(at[0], len(there.replicas[at]), len(plan[at]), minimum)
        except MetadataError as error:
            raise Failed(f"{at[0]}-{at[1]}: {error.message}; nothing was moved") from None


async def require_space(
    client: Client, plan: Mapping[TopicAndPartition, Sequence[int]], there: ClusterLayout
) -> None:
    """Fail if a reassignment plan would copy more bytes to some broker than its disk has free."""
    seen = await ask_all(client)
    sizes = _sizes(seen)
    for node, available in sorted(_available_bytes(there, seen).items()):
        new = [at for at in plan if node in plan[at] and node not in there.replicas[at]]
        needed = sum(
            sizes.get(partition, 0) for partition in new if partition not in seen[node].sizes
        )
        if needed > max(0, available):
            raise Failed(
                f"broker {node} would get {needed} bytes, and has space for {max(0, available)} "
                f"above {_FREE_MIN}; nothing was moved"
            )


def _available_bytes(there: ClusterLayout, seen: Mapping[int, Seen]) -> dict[int, int]:
    """Predict each broker's free disk space, in bytes, once the running reassignments have copied
    their replicas to it. Brokers that do not report their free space are left out."""
    available = {
        node: each.available_bytes
        for node, each in seen.items()
        if each.available_bytes is not None
    }
    sizes = _sizes(seen)
    for partition in there.leaving:
        for node in available.keys() & there.replicas.get(partition, ()):
            available[node] -= sizes.get(partition, 0) - seen[node].sizes.get(partition, 0)
    return available


def _members(there: ClusterLayout, seen: Mapping[int, Seen]) -> Iterator[BalancedBroker]:
    """Yield each broker's host, rack, free space and target load, as input for balancing.

    A broker that is down, is being drained or has a full disk keeps its present load. The others
    are to get a fair share of the replicas.
    """
    available = _available_bytes(there, seen)
    for node, each in there.nodes.items():
        is_fair = each.is_live and node in seen and not seen[node].is_draining
        share = (
            BalancedQuantity.FAIR
            if is_fair and available.get(node, 0) >= 0
            else BalancedQuantity.PRESENT
        )
        yield BalancedBroker(node, each.host, each.rack, share, available.get(node))


async def ask_all(client: Client) -> dict[int, Seen]:
    """Query all brokers for their replicas' sizes and free disk space, by broker id. Brokers whose
    query fails are left out."""
    addresses = await brokers(client)

    async def ask(single: Client, address: Address) -> Seen:
        answer = await log_dirs.ask(single, address)
        nodes = [node for node in addresses if addresses[node] == address]
        keys = DRAINING, _FREE_MIN, _WAL_SEGMENT, MIN_REPLICATION_FACTOR
        own = await own_settings(single, address, nodes, keys)
        free = log_dirs.row(nodes[0], address, answer, set())["free_bytes"]
        minimum = max(int(own.get(_FREE_MIN) or 0), 2 * int(own.get(_WAL_SEGMENT) or 0))
        # A disk that was full only takes writes again at an eighth above its minimum.
        available = None if free is None else free - minimum - minimum // 8
        factor = int(own.get(MIN_REPLICATION_FACTOR) or 1)
        return Seen(own.get(DRAINING) == "true", log_dirs.sizes(answer), available, factor)

    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), ask)
    return {node: each for node, each in answers.items() if not isinstance(each, ClientError)}


def _sizes(seen: Mapping[int, Seen]) -> dict[TopicAndPartition, int]:
    """Return each partition's size, which is that of its largest replica, since others may lag."""
    found: dict[TopicAndPartition, int] = {}
    for each in seen.values():
        for partition, size in each.sizes.items():
            found[partition] = max(size, found.get(partition, 0))
    return found


class BrokerChange(TypedDict):
    """One broker's load (replicas, bytes, leaderships and traffic) before and after the
    reassignments that are planned to balance the cluster."""

    id: int
    before: dict[str, int]
    after: dict[str, int]


class PlannedMoveRow(TypedDict):
    """One partition's replicas before and after a reassignment that is planned to balance the
    cluster."""

    topic: str
    partition: int
    before: tuple[int, ...]
    after: tuple[int, ...]


class BalanceSummary(TypedDict):
    """The reassignments that are planned to balance the cluster, as `quorate cluster balance`
    prints them in JSON."""

    partitions_to_change: int
    replicas_to_copy: int
    bytes_to_copy: int
    brokers: list[BrokerChange]
    partitions: list[PlannedMoveRow]


class Plan(NamedTuple):
    """A plan to balance the cluster: the new replica lists of the partitions that are to move, and
    the brokers and partition loads from which they were computed."""

    situation: Situation
    changes: Mapping[TopicAndPartition, tuple[int, ...]]

    def document(self) -> BalanceSummary:
        """Summarize the reassignments that are planned to balance the cluster, for JSON output: in
        total, by broker, and by partition."""
        present = {
            partition: load.replicas for partition, load in self.situation.partitions.items()
        }
        before, after = self._loads(present), self._loads({**present, **self.changes})
        copied = [
            self.situation.partitions[partition].size_bytes
            for partition, nodes in self.changes.items()
            for node in nodes
            if node not in present[partition]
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
                {
                    "topic": partition[0],
                    "partition": partition[1],
                    "before": present[partition],
                    "after": nodes,
                }
                for partition, nodes in sorted(self.changes.items())
            ],
        }

    def _loads(
        self, replicas: Mapping[TopicAndPartition, tuple[int, ...]]
    ) -> dict[int, dict[str, int]]:
        found = {each.node: dict.fromkeys(_MEASURES, 0) for each in self.situation.members}
        for partition, nodes in replicas.items():
            load = self.situation.partitions[partition]
            for node in nodes:
                own = found.setdefault(node, dict.fromkeys(_MEASURES, 0))
                own["replicas"] += 1
                own["bytes"] += load.size_bytes
                own["traffic"] += load.bytes_per_s
                own["leaders"] += node == nodes[0]
        return found


async def plan(client: Client, sample_s: float) -> Plan:
    """Plan how to balance the cluster. With `sample_s`, the brokers are queried twice, that many
    seconds apart, and a partition's growth is taken as its traffic."""
    before = await ask_all(client) if sample_s else {}
    await client.network.sleep(sample_s)
    seen = await ask_all(client)
    there = await moving.layout(client)
    await log_dirs.require_all_topics_visible(client, {topic for topic, _ in there.replicas})
    found = situation(there, seen, before, sample_s)
    return Plan(found, balance(found.members, found.partitions))


async def carry_out(client: Client, plan: Plan, batch: int, wait_s: float) -> int:
    """Carry out a balancing plan by reassigning `batch` partitions at a time. Return how many
    partitions have moved when all are done or `wait_s` have passed.

    A reassignment that is stuck does not hold up the next batch.
    """
    now_s = client.network.now_s
    due, partitions = now_s() + wait_s, sorted(plan.changes)
    begun: set[TopicAndPartition] = set()
    for start in range(0, len(partitions), batch):
        some = partitions[start : start + batch]
        if len(partitions) > batch:
            note(f"quorate: partitions {start + 1} to {start + len(some)} of {len(partitions)}")
        await moving.reassign(client, {partition: plan.changes[partition] for partition in some})
        begun.update(some)
        if len(begun) < len(partitions):
            left = await moving.wait(client, set(some), max(0, due - now_s()), unless_stuck=True)
            if left and now_s() >= due:
                break
    left = await moving.wait(client, begun, max(0, due - now_s())) if begun else set()
    if begun and not left:
        await moving.elect_preferred(client)
    return len(begun) - len(left)
