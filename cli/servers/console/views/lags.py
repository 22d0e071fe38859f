"""Fetch groups and their lag, for the pages that list groups."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from cli.servers.console.routes import Data, ViewRefused
from cli.servers.console.visit import Visit
from partitions.clients.kafka import Client, ClientError
from partitions.clients.kafka.groups import descriptions
from partitions.clients.kafka.groups.descriptions import (
    DescribedGroup,
    GroupProtocol,
    ListedGroupSummary,
)
from partitions.clients.kafka.groups.progress import GroupProgress, progress_of_all
from partitions.clients.tools.admin import groups
from partitions.clients.tools.admin.connecting import told
from partitions.protocol.records.dead_letters import REPLAY_GROUP

KINDS: Final = {kind.value: kind for kind in GroupProtocol}
ASKED_MAX: Final = 2000
"""Sorting groups by lag, or finding a topic's groups, queries every group, up to this many."""
ALL_S: Final = 10.0
"""The result of querying every group is cached for this long."""


def total(lags: Iterable[int | None]) -> int | None:
    """Return the sum of the values, or None if there are none or any of them is unknown."""
    given = list(lags)
    return None if not given or None in given else sum(filter(None, given))


async def listed(visit: Visit) -> tuple[list[ListedGroupSummary], list[str]]:
    """Return the groups that the user may describe, and an error for each broker that failed."""
    found, missing = await visit.shared(("groups",), partial(groups.listing, visit.client))
    return found, [each.reason for each in missing]


async def rows_of_all(visit: Visit, found: Sequence[ListedGroupSummary]) -> list[Data]:
    """Return a table row with the members and the lag of each consumer group in `found`, from a
    cache if possible.

    Raises ViewRefused if there are more than `ASKED_MAX` groups.
    """
    if len(found) > ASKED_MAX:
        text = f"This needs the offsets of more than {ASKED_MAX:,} groups, which takes too long."
        raise ViewRefused(text, 400)
    work = partial(rows, visit.client, found)
    return await visit.shared(("all lags", *found), work, ALL_S)


async def rows(client: Client, found: Sequence[ListedGroupSummary]) -> list[Data]:
    """Return a row for each group with its member count, topics, total lag and lag by topic."""
    kinds = {each.group: KINDS.get(each.type, GroupProtocol.CLASSIC) for each in found}
    described = await descriptions.describe_listed(client, found)
    progress = await progress_of_all(client, kinds, described)
    return [_row(each, progress[each.group], described[each.group]) for each in found]


def _row(
    listed: ListedGroupSummary,
    own: GroupProgress | ClientError,
    group: DescribedGroup | ClientError,
) -> Data:
    by_topic = own.by_topic() if isinstance(own, GroupProgress) else {}
    return {
        "group": listed.group,
        "state": listed.state,
        "type": listed.type,
        "is_journal": listed.group.startswith(REPLAY_GROUP),
        "members": len(group.members) if isinstance(group, DescribedGroup) else None,
        "topics": sorted(by_topic),
        "lag": own.lag if isinstance(own, GroupProgress) else None,
        "age_s": own.age_s if isinstance(own, GroupProgress) else None,
        "ages_s": {topic: each.age_s for topic, each in by_topic.items()},
        "lags": {topic: each.lag for topic, each in by_topic.items()},
        "problem": told(own) if isinstance(own, ClientError) else None,
    }
