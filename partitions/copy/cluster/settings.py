"""Decides which of the source's settings a target gets."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final

from metadata.settings import TOPIC_CONFIGS, ConfigDef
from metadata.settings.delays import DELAY_TARGET, DELAY_TARGET_ID
from metadata.settings.errors import InvalidConfig
from metadata.settings.tiering import (
    ENABLE,
    MOVED_FROM,
    RESTORE_FROM,
    RESTORE_INTO,
    RESTORE_OFFSETS,
)
from partitions.client import imports
from partitions.copy.model import Topic

OF_THE_PAST: Final = frozenset(
    [imports.SOURCE, RESTORE_FROM, RESTORE_INTO, RESTORE_OFFSETS, "compaction.requested.ms"]
) | {DELAY_TARGET_ID}
"""They record how a topic got its records, and say nothing about a copy of it."""
ACTING: Final = frozenset(
    [
        ENABLE,
        MOVED_FROM,
        "remote.log.delete.on.disable",
        "broker.drain.enable",
        "leader.replication.throttled.replicas",
        "follower.replication.throttled.replicas",
        "leader.replication.throttled.rate",
        "follower.replication.throttled.rate",
    ]
)


def acts(name: str) -> bool:
    """Would this setting make a cluster reach out, or move or remove something?"""
    return name in ACTING or name.endswith((".url", ".endpoint", ".target"))


def accepted(
    given: Mapping[str, str],
    definition: Callable[[str], ConfigDef],
    acting: Collection[str],
    left_out: Callable[[str], None],
) -> dict[str, str]:
    """The settings that a target can have. `acting`: those that were asked for although they act.
    `left_out` gets a sentence for each of the others."""
    kept = {}
    for name, value in sorted(given.items()):
        if name in OF_THE_PAST:
            continue
        try:
            known = definition(name)
            known.parse(value)
        except InvalidConfig as error:
            left_out(f"{name} is left out: {error}")
            continue
        if name == DELAY_TARGET and value:
            left_out(
                f"{name}={value} is left out, because a copy cannot tell which records were "
                "delivered: it is an ordinary topic, and the records that wait in it never arrive "
                "unless you send them again"
            )
        elif acts(name) and name not in acting and value != known.default:
            left_out(f"{name}={value} is left out, because it acts; --with-setting brings it back")
        else:
            kept[name] = value
    return kept


def of_topic(topic: Topic, defaults: Mapping[str, str]) -> dict[str, str]:
    """Its own settings, and the inherited ones for which the target has other `defaults`."""
    differing = {
        name: value
        for name, value in topic.inherited.items()
        if name in TOPIC_CONFIGS and not _is_same(name, value, defaults.get(name))
    }
    return differing | topic.settings


def _is_same(name: str, value: str, default: str | None) -> bool:
    known = TOPIC_CONFIGS[name]
    default = known.default if default is None else default
    try:
        return value == (default or "") or known.parse(value) == known.parse(default or "")
    except InvalidConfig:
        return False
