"""The lag of groups as all pages count it: in every partition of the topics that they read.

Where a group has not committed yet, all records count. The brokers' metrics and the commands leave
these partitions out, as Kafka does.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from cli.kafka import groups
from cli.kafka.connecting import told
from cli.servers.console.routes import Data, Refused
from cli.servers.console.visit import Visit
from partitions.client import Client, ClientError, TopicPartition
from partitions.client.groups import descriptions
from partitions.client.groups.descriptions import Group, Kind, Listed
from partitions.client.groups.progress import Progress, progress_of_all
from partitions.client.offsets import EARLIEST, LATEST, Offset, list_offsets

KINDS: Final = {kind.value: kind for kind in Kind}
ASKED_MAX: Final = 2000
"""Groups that are all asked, to sort them or to find those of a topic."""
ALL_S: Final = 10.0
"""How long the answers of all groups are kept."""


class Held(NamedTuple):
    """The records of a partition."""

    end: int
    records: int


async def sizes_of(visit: Visit) -> dict[str, int]:
    """The number of partitions of each topic."""
    return {each.name or "": len(each.partitions) for each in (await visit.metadata()).topics}


def uncommitted(
    topics: Iterable[str], committed: Collection[TopicPartition], sizes: Mapping[str, int]
) -> list[TopicPartition]:
    """The other partitions of these topics."""
    every = (TopicPartition(name, n) for name in sorted(topics) for n in range(sizes.get(name, 0)))
    return [place for place in every if place not in committed]


async def held_in(client: Client, places: Iterable[TopicPartition]) -> dict[TopicPartition, Held]:
    """Of the partitions whose leaders answer."""
    firsts = await list_offsets(client, dict.fromkeys(places, EARLIEST))
    known = {place: said.offset for place, said in firsts.items() if isinstance(said, Offset)}
    ends = await list_offsets(client, dict.fromkeys(known, LATEST))
    return {
        place: Held(said.offset, max(0, said.offset - known[place]))
        for place, said in ends.items()
        if isinstance(said, Offset)
    }


def total(lags: Iterable[int | None]) -> int | None:
    """None if there is none, or if one is unknown."""
    given = list(lags)
    return None if not given or None in given else sum(filter(None, given))


async def listed(visit: Visit) -> tuple[list[Listed], list[str]]:
    """All groups that the user may describe, and the brokers that did not list theirs."""
    found, missing = await visit.shared(("groups",), partial(groups.listing, visit.client))
    return found, [each.reason for each in missing]


async def rows_of_all(visit: Visit, found: Sequence[Listed]) -> list[Data]:
    """`rows` for more than a page. Raises Refused if that would take too long."""
    if len(found) > ASKED_MAX:
        raise Refused(f"This needs the offsets of more than {ASKED_MAX:,} groups.", 400)
    work = partial(rows, visit.client, found, await sizes_of(visit))
    return await visit.shared(("all lags", *found), work, ALL_S)


async def rows(client: Client, found: Sequence[Listed], sizes: Mapping[str, int]) -> list[Data]:
    """For each group its members, its topics, and its lag: in all, and in each topic."""
    kinds = {each.group: KINDS.get(each.type, Kind.CLASSIC) for each in found}
    progress = await progress_of_all(client, kinds)
    active = [
        x.group for x in found if x.state != "Empty" and isinstance(progress[x.group], Progress)
    ]
    described = await client.gather(
        {name: descriptions.describe(client, name, [kinds[name]]) for name in active}
    )
    others: dict[str, list[TopicPartition]] = {}
    for name, own in progress.items():
        group, committed = described.get(name), own.partitions if isinstance(own, Progress) else {}
        members = group.members if isinstance(group, Group) else ()
        topics = {p.topic for some in (committed, *[m.assignment for m in members]) for p in some}
        others[name] = uncommitted(topics, committed, sizes)
    counted = {p for name, own in others.items() if kinds[name] is not Kind.SHARE for p in own}
    held = await held_in(client, sorted(counted))
    return [
        _row(each, progress[each.group], described.get(each.group), others[each.group], held)
        for each in found
    ]


def _row(
    listed: Listed,
    own: Progress | ClientError,
    group: object,
    others: list[TopicPartition],
    held: Mapping[TopicPartition, Held],
) -> Data:
    by_topic: dict[str, list[int | None]] = {}
    for place, each in own.partitions.items() if isinstance(own, Progress) else ():
        by_topic.setdefault(place.topic, []).append(each.lag)
    for place in others:
        lags = by_topic.setdefault(place.topic, [])
        if listed.type != Kind.SHARE:  # It gets a state with its first fetch, often at the end.
            lags.append(held[place].records if place in held else None)
    members = len(group.members) if isinstance(group, Group) else None
    return {
        "group": listed.group,
        "state": listed.state,
        "type": listed.type,
        "members": 0 if listed.state == "Empty" else members,
        "topics": sorted(by_topic),
        "lag": total(lag for lags in by_topic.values() for lag in lags),
        "lags": {topic: total(lags) for topic, lags in by_topic.items()},
        "problem": told(own) if isinstance(own, ClientError) else None,
    }
