"""Session timeouts and heartbeat intervals of groups whose partitions the broker assigns."""

from collections.abc import Iterator

from metadata.cluster.settings.definition import ConfigDef, int32


def timeouts(kind: str, removal: str) -> Iterator[ConfigDef]:
    """Define the session timeout and the heartbeat interval for this kind of group, each with its
    `min` and `max` setting. `removal` is the documentation of the session timeout."""
    heartbeats = f"How often members of {kind} groups are told to send heartbeats."
    for name, default, high, documentation in (
        ("session.timeout.ms", 45_000, 60_000, removal),
        ("heartbeat.interval.ms", 5000, 15_000, heartbeats),
    ):
        full = f"group.{kind}.{name}"
        yield ConfigDef(full, int32(default, low=1), documentation)
        for limit, value, word in (("min", default, "smallest"), ("max", high, "largest")):
            text = f"The {word} value of `{full}`, and of a group's override of it."
            yield ConfigDef(f"group.{kind}.{limit}.{name}", int32(value, low=1), text)
