"""Lists the topics that have tiered data in the cluster's object store. A broker finds them by
reading their partitions' manifests (lists of uploaded segments)."""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from metadata.cluster.settings.tiering import TOPIC_FOLDER
from partitions.clients.kafka import Client, tiering
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.errors import Failed, Invalid, NotFound
from partitions.protocol import wire

AT_ONCE: Final = 32
"""One request asks a broker about at most this many partitions of a topic in the object store."""
_TAKES: Final = "the object store"


class StoredPartition(NamedTuple):
    """The range of a partition's offsets that the object store holds."""

    start: int
    end: int
    newest_ms: int | None
    """The largest timestamp in the last stored segment; None if unknown."""


class StoredTopic(NamedTuple):
    """A topic that has tiered data in the object store: its folder there, its settings, and the
    offset ranges of its uploaded segments."""

    folder: str
    name: str
    partition_count: int
    settings: Mapping[str, str]
    partitions: Mapping[int, StoredPartition]
    """The stored offset range of each partition that was asked about, and whose manifest is
    intact."""
    problems: tuple[str, ...]
    """Each message describes a partition whose manifest (its list of uploaded segments in the
    object store) is damaged."""

    @property
    def newest_ms(self) -> int | None:
        """Return the newest record timestamp that the object store has for any of the topic's
        inspected partitions, or None if none is known."""
        return max(filter(None, [p.newest_ms for p in self.partitions.values()]), default=None)


async def _read(client: Client, folder: str, *, whole: bool) -> StoredTopic | None:
    """Describe the topic in a folder of the object store from its partitions' manifests (their
    lists of uploaded segments). Return None if there is no manifest.

    Unless `whole` is set, stop at the first manifest. Finding one may take several requests, since
    a partition that never had a leader has none.
    """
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
    """List the topics that have tiered data in the object store, including those of other clusters.

    Only the first partitions of each topic are inspected. With `name`, only the topics of that name
    are listed, and all their partitions are inspected.
    """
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
    """Find the topic in the object store whose name or folder is `source`.

    Raises Failed if no topic or more than one matches, or if all of the topic's manifests (its
    partitions' lists of uploaded segments) are damaged.
    """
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
