"""Session timeouts and heartbeat intervals of groups whose partitions the broker assigns."""

from __future__ import annotations

from collections.abc import Iterator

from metadata.settings.definition import ConfigDef, ConfigType, Scope, Whole
from metadata.settings.topics import INT32


def timeouts(kind: str, removal: str) -> Iterator[ConfigDef]:
    """Define the session timeout and the heartbeat interval for this kind of group, each with its
    `min` and `max` setting. `removal` is the documentation of the session timeout."""
    heartbeats = f"How often members of {kind} groups are told to send heartbeats."
    for name, default, high, documentation in (
        ("session.timeout.ms", "45000", "60000", removal),
        ("heartbeat.interval.ms", "5000", "15000", heartbeats),
    ):
        full = f"group.{kind}.{name}"
        yield _milliseconds(full, default, documentation)
        for limit, value, word in (("min", default, "smallest"), ("max", high, "largest")):
            text = f"The {word} value of `{full}`, and of a group's override of it."
            yield _milliseconds(f"group.{kind}.{limit}.{name}", value, text)


def _milliseconds(name: str, default: str, documentation: str) -> ConfigDef:
    return ConfigDef(name, ConfigType.INT, default, Scope.BROKER, Whole(1, INT32), documentation)
