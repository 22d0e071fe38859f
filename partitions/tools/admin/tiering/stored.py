"""The topics that the cluster's object store holds, as a broker reads them there."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from metadata.settings.tiering import TOPIC_FOLDER
from partitions import wire
from partitions.client import Client, tiering
from partitions.tools.admin.connecting import doing
from partitions.tools.errors import Failed, Invalid, NotFound

AT_ONCE: Final = 32
"""Partitions that a broker describes in one response."""
_TAKES: Final = "the object store"


class StoredPartition(NamedTuple):
    """The offsets that the store has of a partition."""

    start: int
    end: int
    newest_ms: int | None
    """The largest timestamp of its last segment."""


class StoredTopic(NamedTuple):
    """A topic's folder, and what its manifests say."""

    folder: str
    name: str
    partition_count: int
    settings: Mapping[str, str]
    partitions: Mapping[int, StoredPartition]
    """Those that were asked for, and have a manifest."""
    problems: tuple[str, ...]
    """Manifests that are damaged."""

    @property
    def newest_ms(self) -> int | None:
        """The newest time of those partitions."""
        return max(filter(None, [p.newest_ms for p in self.partitions.values()]), default=None)


async def _read(client: Client, folder: str, *, whole: bool) -> StoredTopic | None:
    """Unless `whole`, only the first partitions: one that was never led has no manifest."""
    said: list[wire.describe_stored_topic.StoredPartition] = []
    asked, count = 0, 1
    while asked < count and (whole or not said):
        numbers = range(asked, min(count, asked + AT_ONCE))
        said += await tiering.stored_partitions(client, folder, numbers)
        counts = [each.partition_count for each in said if each.problem is None]
        asked, count = numbers.stop, max(counts, default=AT_ONCE)
    if not said:
        return None
    said.sort(key=lambda each: each.partition)
    good = [each for each in said if each.problem is None]
    first = (good or said)[0]
    parts = {
        p.partition: StoredPartition(p.start, p.end, None if p.newest_time < 0 else p.newest_time)
        for p in good
    }
    settings = {each.name: each.value for each in first.settings}
    problems = tuple([each.problem for each in said if each.problem is not None])
    return StoredTopic(folder, first.topic, count, settings, parts, problems)


async def listed(client: Client, name: str | None = None) -> list[StoredTopic]:
    """All topics by their first partitions, or those of one name with all of them."""
    found = []
    with doing("listing the object store", _TAKES):
        for cluster in await tiering.folders(client):
            for topic_id in await tiering.folders(client, cluster):
                folder = f"{cluster}/{topic_id}"
                if re.fullmatch(TOPIC_FOLDER, folder):
                    topic = await _read(client, folder, whole=False)
                    if topic is not None and topic.name == name:
                        topic = await _read(client, folder, whole=True)
                    found += [topic] if topic is not None and name in (None, topic.name) else []
    return sorted(found, key=lambda each: (each.name, each.newest_ms or 0, each.folder))


async def chosen(client: Client, source: str) -> StoredTopic:
    """The one topic with this name, or this folder. Raises Failed."""
    if re.fullmatch(TOPIC_FOLDER, source):
        with doing(f"reading {source}", _TAKES):
            found = list(filter(None, [await _read(client, source, whole=True)]))
    else:
        found = await listed(client, source)
    if not found:
        raise NotFound(
            f"the object store has no topic {source}; `quorate topic restore --list` shows all"
        )
    if len(found) > 1:
        raise Invalid(
            f"the object store has {len(found)} topics called {source}: name one by its folder, "
            f"{' or '.join([each.folder for each in found])}. With --list you see their times, "
            "and which are this cluster's"
        )
    if not found[0].partitions:
        raise Failed(f"{source} cannot be restored: {found[0].problems[0]}")
    return found[0]
