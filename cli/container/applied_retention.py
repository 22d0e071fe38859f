"""Remembers which retention a container's file declared when it was last applied.

An operator may raise a topic's retention in an emergency. A restart must not take that back, so a
declared value only shortens a retention if it has changed since. The record is in the data
directory, because nothing else outlives a container.
"""

import json
from dataclasses import replace
from pathlib import Path
from typing import Final

from cli.terminal.output import note
from metadata.cluster.settings.retention import RETENTION_SETTINGS
from partitions.clients.tools.apply.declarations import Declarations, DeclaredTopic
from raftlog import system

FILE_NAME: Final = "applied-retention.json"
_NAMES: Final = frozenset([each.name for each in RETENTION_SETTINGS])


def _declared(topic: DeclaredTopic) -> dict[str, str]:
    given = {**topic.defaults, **topic.config}
    return {name: value for name, value in given.items() if name in _NAMES}


def guarded(declared: Declarations, data: Path) -> Declarations:
    """Return `declared`, in which only changed values may shorten a retention. Without a readable
    record, as in a new or an upgraded container, none is known to have changed."""
    try:
        applied = {tuple(row) for row in json.loads((data / FILE_NAME).read_bytes())}
    except OSError, ValueError, TypeError:
        applied = set(_rows(declared))

    def unchanged(topic: DeclaredTopic) -> frozenset[str]:
        rows = _declared(topic).items()
        return frozenset([name for name, value in rows if (topic.name, name, value) in applied])

    topics = [replace(each, never_shortens=unchanged(each)) for each in declared.topics]
    return declared._replace(topics=topics)


def remember(declared: Declarations, data: Path) -> None:
    """Record that `declared` was applied."""
    path = data / FILE_NAME
    try:
        # A torn file counts as no record, but an outdated one would let a restart shorten again.
        with path.open("w") as file:
            json.dump(_rows(declared), file)
            file.flush()
            system.sync(file.fileno())
    except OSError as error:
        note(f"quorate: cannot record the applied retention in {path}: {error.strerror}")


def _rows(declared: Declarations) -> list[tuple[str, str, str]]:
    return [(each.name, *row) for each in declared.topics for row in _declared(each).items()]
