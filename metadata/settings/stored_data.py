"""Defines the settings for the cache of segment indexes, and for the scrub, a background task that
reads all stored replicas to detect damage."""

from __future__ import annotations

from metadata.settings.definition import ConfigDef, ConfigType, Scope, Whole
from metadata.settings.topics import INT64


def _dynamic(name: str, default: int, meaning: str) -> ConfigDef:
    values = Whole(0, INT64)
    return ConfigDef(
        name,
        ConfigType.LONG,
        str(default),
        Scope.BROKER,
        values,
        meaning,
        dynamic=True,
        kafka=False,
    )


STORED_DATA: tuple[ConfigDef, ...] = (
    _dynamic(
        "log.index.cache.bytes",
        16 * 1024 * 1024,
        "Memory for caching the segments' indexes and lists of aborted transactions, which are "
        "otherwise read from disk.",
    ),
    _dynamic(
        "log.scrub.bytes.per.second",
        8 * 1024 * 1024,
        "The rate at which the scrub reads all replicas in the background, to find damage. 0: off.",
    ),
    _dynamic(
        "log.scrub.interval.ms",
        3_600_000,
        "Minimum time between the starts of two passes of the scrub, which reads all replicas to "
        "find damage.",
    ),
)
