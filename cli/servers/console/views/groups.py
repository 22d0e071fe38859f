"""Views that show, reset and delete consumer, share and streams groups."""

from functools import partial
from typing import Final

import msgspec

from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms, lags
from cli.servers.console.visit import Visit
from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import Client, TopicPartition, authorized, configs, results
from partitions.clients.kafka.groups import descriptions
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.resets import Goal
from partitions.clients.kafka.offsets import EARLIEST, list_offsets
from partitions.clients.tools.admin import group_resets, groups
from partitions.clients.tools.admin.group_rows import ResetRow
from partitions.clients.tools.admin.share_counts import LOCKED, REDELIVERED
from partitions.clients.tools.admin.topic_partitions import PartitionSelection
from partitions.clients.tools.errors import ClusterUnavailable, Denied, Failed, TimedOut
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records.dead_letters import REPLAY_GROUP

GOALS: Final = ("earliest", "latest", "time", "offset", "shift")
SHARE_START: Final = "share.auto.offset.reset"
SETTING_S: Final = 60.0
"""A group's setting is cached this long."""
_Move = tuple[str, int, int | None, int]
"""A topic, a partition, and a group's old and new offset there."""

routes = ConsoleRoutes()


@routes.page("/groups", "groups.html")
async def listing(visit: Visit) -> Data:
    """List the groups that the user may describe.

    Lag is fetched only for the groups on this page, unless the sort order needs it for all.
    """
    listed, missing = await lags.listed(visit)
    found = forms.searched(visit, listed, lambda x: f"{x.group} {x.state} {x.type}")
    if visit.sorts_by("lag", "age_s", "members"):
        return {"groups": visit.paged(await lags.rows_of_all(visit, found)), "missing": missing}
    page = visit.paged(found)
    work = partial(lags.rows, visit.client, page.rows)
    rows = await visit.shared(("lags", *page.rows), work)
    return {"groups": forms.with_rows(page, rows), "missing": missing}


async def _described(visit: Visit, group: str) -> Data:
    async def describe() -> Data:
        try:
            document = await groups.describe(
                visit.client, group, with_locks=False, with_advice=False
            )
        except groups.NoSuchGroup:
            raise ViewRefused(f"There is no group {group}.", 404) from None
        unread = [row["lag"] or 0 for row in document["offsets"] if row["offset"] is None]
        is_shared = document["type"] == GroupProtocol.SHARE
        anew = await forms.former(_start_anew(visit, document)) if is_shared else None
        return {**document, "uncommitted": sum(unread), "start_anew": anew}

    return await visit.shared(("group", group), describe)


async def _start_anew(visit: Visit, document: Data) -> Data | None:
    """Return where a deleted share group would start again, and how many of the offsets that it
    has finished are still stored. Return None if that is unknown."""
    group, client = document["group"], visit.client
    if document["lag"] is None or not document["offsets"]:
        return None
    start = await visit.shared(("start", group), partial(_share_start, client, group), SETTING_S)
    ends = {TopicPartition(x["topic"], x["partition"]): x["end"] for x in document["offsets"]}
    firsts = results(await list_offsets(client, dict.fromkeys(ends, EARLIEST)))
    stored = sum((end or 0) - firsts[at].offset for at, end in ends.items())
    return {"at": start, "finished": max(0, stored - document["lag"])}


async def _share_start(client: Client, group: str) -> str | None:
    """Return a share group's SHARE_START, or None if the user may not read it."""
    if not await authorized.on_group(client, group, AclOperation.DESCRIBE_CONFIGS):
        return None
    found = await configs.readable(client, configs.ConfigOwnerType.GROUP, [group], [SHARE_START])
    entry = found.get(group, {}).get(SHARE_START)
    return entry.value if entry else None


def _head(document: Data) -> Data:
    """Return the summary of a group that appears at the top of each of its pages."""
    head = {key: value for key, value in document.items() if key not in ("offsets", "members")}
    return head | {
        "members": len(document["members"]),
        "topics": sorted({row["topic"] for row in document["offsets"]}),
        "is_journal": document["group"].startswith(REPLAY_GROUP),
    }


async def share_counts(visit: Visit, group: str) -> dict[TopicPartition, dict[str, int]]:
    """Return a share group's locked and redelivered records by partition, where metrics have
    them."""
    names = {f"quorate_share_group_{name}_records": name for name in (LOCKED, REDELIVERED)}
    found: dict[TopicPartition, dict[str, int]] = {}
    for samples in (await visit.metrics()).values():
        for metric, labels, value in samples:
            if metric in names and labels["group"] == group:
                partition = TopicPartition(labels["topic"], int(labels["partition"]))
                found.setdefault(partition, {})[names[metric]] = int(value)
    return found


@routes.page("/groups/{group}", "group.html")
async def offsets(visit: Visit, group: str) -> Data:
    """Show a group's lag, as a plot over time and for each partition."""
    document = await _described(visit, group)
    page = visit.paged(document["offsets"])
    if document["type"] == GroupProtocol.SHARE and document["members"]:
        counts = await share_counts(visit, group)
        rows = [x | counts.get(TopicPartition(x["topic"], x["partition"]), {}) for x in page.rows]
        page = forms.with_rows(page, rows)
    return {"group": _head(document), "offsets": page, "lag": await visit.lag_plot(group)}


@routes.page("/groups/{group}/members", "group_members.html")
async def members(visit: Visit, group: str) -> Data:
    """List a group's members, with their assigned partitions or tasks."""
    document = await _described(visit, group)
    return {"group": _head(document), "members": visit.paged(document["members"])}


@routes.page("/groups/{group}/reset", "group_reset.html")
async def preview(visit: Visit, group: str) -> Data:
    """Preview a reset of offsets. `fields` in the result fills the form that executes the reset."""
    head = _head(await _described(visit, group))
    if not visit.text("to") or head["state"] != "Empty":
        return {"group": head, "moves": None}
    with forms.beside_form({"group": head}):
        goal, chosen = _goal(visit), _selection(visit)
        plan = partial(
            group_resets.reset, visit.client, group, chosen, goal, False, whole_topics=True
        )
        try:
            rows = await visit.shared(("preview", group, goal, *chosen), plan)
        except Failed as error:
            if (
                isinstance(error, Denied | ClusterUnavailable | TimedOut)
                or error.__cause__ is not None
            ):
                raise
            raise ViewRefused(f"The offsets cannot be reset: {error.reason}.", 400) from None
    shifts = [each for each in map(_change, rows) if each is not None]
    return {
        "group": head,
        "moves": visit.paged(rows, keys={"change": _change}),
        "fields": {"moves": msgspec.json.encode(list(map(_move, rows))).decode()},
        "goal": {"kind": goal.kind, "value": goal.number},
        "local_times": forms.local_times(visit, "at") if goal.kind == "time" else {},
        "uncommitted": len(rows) - len(shifts),
        "again": -sum(each for each in shifts if each < 0),
        "skipped": sum(each for each in shifts if each > 0),
    }


def _move(row: ResetRow) -> _Move:
    return row["topic"], row["partition"], row["old"], row["new"]


def _change(row: ResetRow) -> int | None:
    return None if row["old"] is None else row["new"] - row["old"]


@routes.action("/groups/{group}/reset", confirm="group")
async def reset(visit: Visit, group: str) -> Done:
    """Move the offsets of a group without members, exactly as the preview has shown."""
    if not visit.text("moves") or not (shown := forms.carried(visit, "moves", set[_Move])):
        raise ViewRefused("Nothing was changed. A reset needs a dry run first.", 400)
    plan = {TopicPartition(topic, number): Goal("offset", new) for topic, number, _, new in shown}
    for row in await group_resets.reset(visit.client, group, [], plan, False):
        if _move(row) not in shown:
            change = row["remark"] or "the group's offset has changed"
            where = f"partition {row['partition']} of {row['topic']}"
            text = f"Nothing was changed: in {where}, {change}. Repeat the dry run."
            raise ViewRefused(text, 409)
    rows = await group_resets.reset(visit.client, group, [], plan, True)
    if failed := [row for row in rows if row["error"]]:
        first = failed[0]
        raise ViewRefused(
            f"{len(failed):,} of {len(rows):,} offsets were not reset, such as that of "
            f"{first['topic']} {first['partition']}: {first['error']}.",
            409,
        )
    text = f"The offsets of {group} are reset."
    if all(old == new for _, _, old, new in shown):
        text = f"Nothing was changed: {group} already had these offsets."
    return Done(text, url("/groups/{}", group))


def _goal(visit: Visit) -> Goal:
    at, most = visit.text("at").strip(), forms.OFFSET_MAX
    match forms.choice(visit, "to", GOALS):
        case "earliest":
            return Goal("earliest")
        case "latest":
            return Goal("latest")
        case "time":
            return Goal("time", forms.moment(visit, at))
        case "offset":
            return Goal("offset", forms.whole(at, "The offset", 0, most))
        case _:
            return Goal("shift", forms.whole(at, "The shift", -most, most))


def _selection(visit: Visit) -> list[PartitionSelection]:
    """Return the partitions that the form selects. An empty list means all topics of the group."""
    words = visit.text("partitions").replace(",", " ").split()
    numbers = tuple(forms.whole(word, "A partition", 0, forms.PARTITION_MAX) for word in words)
    if numbers:
        forms.required(visit, "topic", "the topic of these partitions")
    return [PartitionSelection(topic, numbers)] if (topic := visit.text("topic")) else []


@routes.action("/groups/{group}/delete", confirm="group")
async def delete(visit: Visit, group: str) -> Done:
    """Delete a group without members, with its offsets."""
    if error := (await descriptions.delete(visit.client, [group]))[group]:
        if error.code is ErrorCode.NON_EMPTY_GROUP:
            raise ViewRefused(f"Group {group} still has members. Stop its consumers first.", 409)
        if error.code is ErrorCode.GROUP_ID_NOT_FOUND:
            raise ViewRefused(f"There is no group {group}.", 404)
        raise error
    return Done(f"Group {group} is deleted.", url("/groups"))
