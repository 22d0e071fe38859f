"""The marks of mirrored topics: the values of their setting `import.source`."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from partitions.client import Client, imports
from partitions.copy.cluster.survey import latest_metadata

_MARK: Final = re.compile(r"(\S+)/([0-9a-f]{32})(?: stopped: (.*))?")
_REASON_CHARACTERS_MAX: Final = 800


class Mark(NamedTuple):
    """Names the cluster and the topic of which a topic is the mirror."""

    cluster_id: str
    topic_id: str
    stopped: str | None = None
    """Says why the copy is not continued, and is None while it is."""

    def __str__(self) -> str:
        reason = re.sub(r"[\x00-\x20]+", " ", self.stopped or "")[:_REASON_CHARACTERS_MAX]
        return f"{self.cluster_id}/{self.topic_id}" + (f" stopped: {reason}" if reason else "")


def parse(text: str | None) -> Mark | None:
    """Read a mark. Returns None if the topic is open, or is being restored from a backup."""
    found = _MARK.fullmatch(text or "")
    return None if found is None else Mark(found[1], found[2], found[3])


async def mirrored(client: Client) -> dict[str, Mark]:
    """Return the marks of a cluster's mirrored topics, by name."""
    names = [topic.name for topic in (await latest_metadata(client)).topics if topic.name]
    marks = {name: parse(text) for name, text in (await imports.sources(client, names)).items()}
    return {name: mark for name, mark in sorted(marks.items()) if mark is not None}
