"""Views that list, create, change and delete topics, and show their partitions and settings."""

import re
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import accumulate
from typing import Final, NamedTuple

from cli.servers.console import history, plots
from cli.servers.console.paging import Paged
from cli.servers.console.plots import Plot
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms, lags
from cli.servers.console.views.overview import brokers
from cli.servers.console.visit import Visit
from metadata.input.units import unit_of
from partitions.clients.kafka import ALL_ERRORS, Client, ClientError, TopicPartition, topics
from partitions.clients.kafka.configs import describe
from partitions.clients.kafka.offsets import EARLIEST, LATEST, list_offsets
from partitions.clients.tools.admin import configs, growth, log_dirs, retention, two_replicas
from partitions.clients.tools.admin.configs import TOPIC, ConfigOwner, SettingChange, plain_value
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.tiering.states import states, tiered
from partitions.clients.tools.admin.topics import TierState
from partitions.clients.tools.words import counted
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

Partition = wire.metadata.MetadataResponsePartition

COUNTED_MAX: Final = 1000
"""One page of the topic list fetches offsets and sizes for at most this many partitions."""
SORTED_MAX: Final = 10_000
"""Sorting a list by offsets or sizes fetches them for at most this many partitions."""
SORTED_S: Final = 10.0
"""Offsets and sizes that were fetched for sorting are cached for this long."""
PARTITIONS_MAX: Final = 100_000
POLICY: Final = "cleanup.policy"

routes = ConsoleRoutes()


class Usage(NamedTuple):
    """A partition's offsets and sizes. An offset is None if the leader did not return it."""

    first: int | None
    end: int | None
    sizes: dict[int, int]
    """The bytes of each replica, by broker id."""
    problem: str | None

    @property
    def offsets(self) -> int | None:
        """Return the number of offsets, which exceeds the records if compaction or markers left
        gaps."""
        return None if self.first is None or self.end is None else self.end - self.first


async def partitions_of(visit: Visit, topic: str) -> list[Partition]:
    """Return a topic's partitions in order. Raises ViewRefused if it is missing or not
    permitted."""
    metadata = await _metadata(visit, topic)
    code = metadata.topics[0].error_code if metadata.topics else 0
    if code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        raise ViewRefused(f"You may not describe the topic {topic}.", 403)
    if not metadata.topics or not metadata.topics[0].partitions:
        if code == ErrorCode.LEADER_NOT_AVAILABLE:
            raise ClientError.of(code, f"topic {topic} is being created")
        raise ViewRefused(f"There is no topic {topic}.", 404)
    parts = (await visit.health()).corrected(topic, metadata.topics[0].partitions)
    return sorted(parts, key=lambda each: each.partition_index)


async def heading(visit: Visit, topic: str) -> Data:
    """Return what the top of each of a topic's pages needs."""
    parts = await partitions_of(visit, topic)
    return {"topic": topic, "topic_id": await id_of(visit, topic), "summary": summary(parts)}


async def id_of(visit: Visit, topic: str) -> str:
    """Return the id that tells a topic from earlier and later ones of its name."""
    return "".join(each.topic_id.hex() for each in (await _metadata(visit, topic)).topics)


async def require_same_topic(visit: Visit, topic: str) -> None:
    """Refuse a form that was opened for an earlier topic of this name."""
    visit.account.forget()
    await partitions_of(visit, topic)
    change = f"the topic {topic} was deleted and created again since this page was opened"
    forms.require_shown(visit, await id_of(visit, topic), change)


async def _metadata(visit: Visit, topic: str) -> wire.metadata.MetadataResponse:
    return await visit.shared(("topic", topic), partial(visit.client.metadata, [topic]))


def leader_of(part: Partition) -> int | None:
    """Return a partition's leader, or None if it has none or the broker has only guessed one."""
    return part.leader_id if part.leader_id in part.isr_nodes else None


def summary(parts: Sequence[Partition]) -> Data:
    """Count a topic's partitions and replicas, and its leaderless and under-replicated
    partitions."""
    return {
        "partitions": len(parts),
        "replication_factor": max((len(each.replica_nodes) for each in parts), default=0),
        "without_leader": sum(leader_of(each) is None for each in parts),
        "under_replicated": sum(len(each.isr_nodes) < len(each.replica_nodes) for each in parts),
    }


async def _usage(
    client: Client, parts: Mapping[TopicPartition, Partition]
) -> dict[TopicPartition, Usage]:
    """Fetch the offsets and sizes of partitions, without waiting for those that have no leader."""
    led = [partition for partition, part in parts.items() if leader_of(part) is not None]
    firsts = await list_offsets(client, dict.fromkeys(led, EARLIEST))
    answering = [partition for partition in led if not isinstance(firsts[partition], ClientError)]
    ends = await list_offsets(client, dict.fromkeys(answering, LATEST))
    held: dict[int, list[TopicPartition]] = {}
    for partition, part in parts.items():
        for node in client.routes.brokers.keys() & part.replica_nodes:
            held.setdefault(node, []).append(partition)
    asked = {n: log_dirs.ask(client, client.routes.brokers[n], own) for n, own in held.items()}
    sizes = {node: log_dirs.sizes(said) for node, said in (await client.gather(asked)).items()}
    found = {}
    for partition in parts:
        both = firsts.get(partition), ends.get(partition)
        first, end = [None if x is None or isinstance(x, ClientError) else x.offset for x in both]
        problem = next((told(each) for each in both if isinstance(each, ClientError)), None)
        own = {node: some[partition] for node, some in sizes.items() if partition in some}
        found[partition] = Usage(first, end, own, problem)
    return found


# --- the list


@routes.page("/topics", "topics.html")
async def listing(visit: Visit) -> Data:
    """List the topics that the user may describe."""
    everything = {each.name or "": each.partitions for each in (await visit.metadata()).topics}
    own = [name for name in everything if visit.flag("internal") or not name.startswith("__")]
    health = await visit.health()
    names = forms.searched(visit, sorted(own), str)
    parts = {name: health.corrected(name, everything[name]) for name in names}
    if visit.sorts_by("offsets", "bytes"):
        work = partial(_rows, visit.client, parts, SORTED_MAX)
        rows = await visit.shared(("all topics", *names), work, SORTED_S)
        has_uncounted = sum(map(len, parts.values())) > SORTED_MAX
        return {"topics": visit.paged(rows), "has_uncounted": has_uncounted}
    page = visit.paged([_head(name, parts[name]) for name in names])
    shown = {row["name"]: parts[row["name"]] for row in page.rows}
    rows = await visit.shared(("topics", *shown), partial(_rows, visit.client, shown, COUNTED_MAX))
    return {
        "topics": forms.with_rows(page, rows),
        "has_uncounted": sum(map(len, shown.values())) > COUNTED_MAX,
    }


def _head(name: str, parts: Sequence[Partition]) -> Data:
    """Return the columns of a topic's row in the topic list that a Metadata response alone can
    fill.

    `trouble` is a sort key: -2 if a partition has no leader, -1 if one is under-replicated, and
    otherwise 0.
    """
    found = summary(parts)
    trouble = -2 if found["without_leader"] else -1 if found["under_replicated"] else 0
    return {"name": name, **found, "trouble": trouble}


async def _rows(client: Client, shown: Mapping[str, Sequence[Partition]], most: int) -> list[Data]:
    """Build the rows of the topic list.

    Offsets and disk sizes are fetched for at most `most` partitions in total, beginning with the
    topics that have the fewest partitions.
    """
    if not shown:
        return []
    by_size = sorted(shown, key=lambda name: len(shown[name]))
    sums = accumulate(len(shown[name]) for name in by_size)
    asked = {name for name, total in zip(by_size, sums, strict=True) if total <= most}
    parts = {TopicPartition(t, each.partition_index): each for t in asked for each in shown[t]}
    usage = await _usage(client, parts)
    settings = await describe(client, TOPIC, shown, [POLICY], accept=ALL_ERRORS)
    rows: list[Data] = []
    for name, own in shown.items():
        used = [usage[TopicPartition(name, x.partition_index)] for x in own if name in asked]
        policy = settings.get(name, {}).get(POLICY)
        rows.append(
            {
                **_head(name, own),
                "cleanup_policy": None if policy is None else policy.value,
                "offsets": lags.total([each.offsets for each in used]),
                "bytes": lags.total([max(each.sizes.values(), default=None) for each in used]),
            }
        )
    return rows


# --- one topic


@routes.page("/topics/{topic}", "topic.html")
async def partitions(visit: Visit, topic: str) -> Data:
    """Show the partitions of a topic, with their replicas."""
    parts = await partitions_of(visit, topic)
    page, usage = await _page_of_partitions(visit, topic, parts)
    shown = {TopicPartition(topic, each.partition_index): each for each in page.rows}
    behind = {
        (node, int(labels["partition"]), int(labels["replica"])): int(value)
        for node, samples in (await visit.metrics()).items()
        for metric, labels, value in samples
        if metric == "quorate_replica_lag_entries" and labels["topic"] == topic
    }
    down = {row["id"] for row in brokers(await visit.health()) if not row["up"]}
    tiers = await visit.shared(("tiers", *shown), partial(_tiers, visit.client, topic, shown))
    leaders = {partition: leader_of(part) for partition, part in shown.items()}
    ask_retention = partial(retention.states, visit.client, leaders)
    kept = await visit.shared(("retention", *shown), ask_retention)
    rows = [
        {
            **_partition(part, usage[partition], behind, down),
            "tiers": tiers.get(partition),
            "retention": kept.get(partition),
        }
        for partition, part in shown.items()
    ]
    return {
        **await heading(visit, topic),
        "partitions": forms.with_rows(page, rows),
        "plots": _plots(visit, topic),
    }


async def _page_of_partitions(
    visit: Visit, topic: str, parts: list[Partition]
) -> tuple[Paged[Partition], Mapping[TopicPartition, Usage]]:
    """Return a page of partitions and their usage, which is fetched for all only to sort by it."""
    partitions = {TopicPartition(topic, each.partition_index): each for each in parts}
    usage: Mapping[TopicPartition, Usage] = {}
    if visit.sorts_by("first_offset", "next_offset", "bytes"):
        if len(parts) > SORTED_MAX:
            raise ViewRefused(
                f"More than {SORTED_MAX:,} partitions cannot be sorted by this column.", 400
            )
        work = partial(_usage, visit.client, partitions)
        usage = await visit.shared(("usage", topic, len(parts)), work, SORTED_S)
    unknown = Usage(None, None, {}, None)
    page = visit.paged(
        [_place(part, usage.get(partition, unknown)) for partition, part in partitions.items()]
    )
    shown = {
        at: partitions[at] for at in [TopicPartition(topic, x["partition"]) for x in page.rows]
    }
    usage = usage or await visit.shared(("usage", *shown), partial(_usage, visit.client, shown))
    return forms.with_rows(page, list(shown.values())), usage


def _plots(visit: Visit, topic: str) -> list[Plot]:
    def own(kind: str) -> list[float | None]:
        return visit.site.metrics.total_by_names(kind, lambda _, name: name == topic)

    flow = {"in": own(history.IN), "out": own(history.OUT)}
    return [
        visit.plot("Throughput", plots.BYTES_PER_SECOND, flow),
        visit.plot("Records a second", "records", {"in": own(history.RECORDS)}),
    ]


@routes.page("/topics/{topic}/groups", "topic_groups.html")
async def readers(visit: Visit, topic: str) -> Data:
    """List the groups with offsets or members in a topic, which takes a query of every group."""
    about = await heading(visit, topic)
    listed, missing = await lags.listed(visit)
    rows = await lags.rows_of_all(visit, listed)
    names = ("group", "state", "type", "is_journal", "members")
    own = [
        {name: row[name] for name in names}
        | {"lag": row["lags"][topic], "age_s": row["ages_s"][topic]}
        for row in rows
        if topic in row["lags"]
    ]
    return {
        **about,
        "groups": visit.paged(own),
        "missing": missing,
        "unknown": sum(bool(row["problem"]) for row in rows),
    }


async def _tiers(
    client: Client, topic: str, parts: Mapping[TopicPartition, Partition]
) -> dict[TopicPartition, TierState]:
    if not await tiered(client, [topic]):
        return {}
    return await states(client, {partition: leader_of(part) for partition, part in parts.items()})


def _place(part: Partition, usage: Usage) -> Data:
    leader = leader_of(part)
    return {
        "partition": part.partition_index,
        "leader": leader,
        "term": part.leader_epoch if part.leader_epoch >= 0 else None,
        "first_offset": usage.first,
        "next_offset": usage.end,
        "bytes": None if leader is None else usage.sizes.get(leader),
    }


def _partition(
    part: Partition, usage: Usage, behind: Mapping[tuple[int, int, int], int], down: set[int]
) -> Data:
    """Build one row of a topic's partition table, with how far each replica lags behind the leader.

    `behind` maps (leader id, partition, replica's broker id) to the lag in Raft entries. It is
    empty if the cluster is Apache Kafka, for which only the difference in bytes is known.
    """
    leader, number, sizes = leader_of(part), part.partition_index, usage.sizes
    whole = None if leader is None else sizes.get(leader)
    return {
        **_place(part, usage),
        "problem": usage.problem,
        "replicas": [
            {
                "broker": node,
                "in_sync": node in part.isr_nodes,
                "down": node in down,  # it counts as in sync for a while
                "offline": node in part.offline_replicas,
                "entries_behind": None if leader is None else behind.get((leader, number, node)),
                "bytes_behind": (
                    None if whole is None or node not in sizes else max(0, whole - sizes[node])
                ),
            }
            for node in part.replica_nodes
        ],
    }


@routes.page("/topics/{topic}/settings", "topic_settings.html")
async def settings(visit: Visit, topic: str) -> Data:
    """List a topic's settings: its overrides first, then values from the brokers, then defaults."""
    about = await heading(visit, topic)
    rows = await visit.shared(
        ("settings", topic), partial(configs.describe, visit.client, ConfigOwner(TOPIC, topic))
    )
    found = [setting_row(row) for row in forms.searched(visit, rows, lambda row: row["name"])]
    found.sort(key=lambda row: (row["source"] != "topic", row["source"] == "default"))
    return {**about, "settings": ordered_settings(visit, found)}


def ordered_settings(visit: Visit, rows: Sequence[Data]) -> list[Data]:
    """Sort settings as the query requests, comparing numeric values as numbers."""

    def value(row: Data) -> object:
        text = row["value"]
        return float(text) if text and re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", text) else text

    return visit.ordered(rows, {"value": value})


def setting_row(row: configs.SettingRow) -> Data:
    """Build the table row of a setting, with its default and its unit."""
    others = [each["value"] for each in row["given"] if each["source"] == "default"]
    unit = unit_of(row["name"])
    return {
        **{key: row.get(key) for key in ("name", "value", "source", "read_only", "documentation")},
        "default": others[-1] if others else None,
        "unit": None if unit is None else unit.name,
    }


# --- changes


@routes.action("/topics")
async def create(visit: Visit) -> Done:
    """Create a topic. An empty number of partitions or replicas means the cluster's default."""
    name = forms.new_name(visit, "name", "topic")
    count, factor = visit.text("partitions"), visit.text("replication_factor")
    replicas = forms.whole(factor, "The number of replicas", 1, 32767) if factor else -1
    await topics.create(
        visit.client,
        name,
        forms.whole(count, "The number of partitions", 1, PARTITIONS_MAX) if count else -1,
        replicas,
        {k: plain_value(TOPIC, k, text.strip()) for k, text in forms.pairs(visit, "settings")},
    )
    warning = await two_replicas.warning(visit.client, [name], replicas)
    text = f"Topic {name} is created." + (f" Warning: {warning}." if warning else "")
    return Done(text, url("/topics/{}", name))


@routes.action("/topics/{topic}/settings")
async def change(visit: Visit, topic: str) -> Done:
    """Set one setting of a topic or, with the flag `unset`, remove the topic's override."""
    name = forms.required(visit, "name", "the name of a setting")
    if visit.flag("unset"):
        edit, outcome = SettingChange("unset", name), "no longer has a value of its own"
    else:
        value = plain_value(TOPIC, name, visit.text("value").strip())
        edit, outcome = SettingChange("set", name, value), f"is now {value or 'empty'}"
    await require_same_topic(visit, topic)
    rows = await forms.former(configs.describe(visit.client, ConfigOwner(TOPIC, topic)))
    await configs.alter(visit.client, ConfigOwner(TOPIC, topic), [edit])
    own = {row["name"]: row["value"] for row in rows or () if row["source"] == "topic"}
    text = f"{name} {outcome}."
    if rows is not None and own.get(name) == edit.value:
        state = "had no value of its own" if edit.value is None else "already had this value"
        text = f"Nothing was changed: {name} {state}."
    return Done(text, url("/topics/{}/settings", topic))


@routes.action("/topics/{topic}/partitions")
async def grow(visit: Visit, topic: str) -> Done:
    """Add partitions to a topic and its delay topics until they have the form's `total`."""
    total = forms.whole(visit.text("total"), "The number of partitions", 1, PARTITIONS_MAX)
    accepts = visit.flag("accept_moved_keys")
    await require_same_topic(visit, topic)
    await growth.grow(visit.client, topic, total, accepts_moved_keys=accepts)
    return Done(f"Topic {topic} has {counted(total, 'partition')}.", url("/topics/{}", topic))


@routes.action("/topics/{topic}/delete", confirm="topic")
async def delete(visit: Visit, topic: str) -> Done:
    """Delete a topic with all its records."""
    await require_same_topic(visit, topic)
    await topics.delete(visit.client, topic)
    return Done(f"Topic {topic} is deleted.", url("/topics"))
