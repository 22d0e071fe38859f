"""The minimum time between two assignments of a group whose partitions the broker assigns."""

from collections.abc import Iterator

from metadata.cluster.settings.definition import ConfigDef, Scope, int32

INTERVAL_MS = 1000
SMALL_GROUP_COST = 10_000
"""A group is small if members * (members + partitions) is at most this. That is the assignor's work
if it runs for each member that joins."""


def intervals(kind: str) -> Iterator[ConfigDef]:
    """Define the brokers' assignment interval for this kind of group, with its limits."""
    name = f"group.{kind}.assignment.interval.ms"
    yield ConfigDef(
        name,
        int32(INTERVAL_MS, low=0),
        f"The minimum time between two assignments of a {kind} group. Members that join or leave "
        "meanwhile share the next one. If it is not set, small groups do not wait: those in which "
        f"`members * (members + partitions)` is at most {SMALL_GROUP_COST:,}.",
        dynamic=True,
        kafka_note="In Kafka, the default applies to small groups too.",
    )
    for limit, value, word in (("min", 0, "smaller"), ("max", 15_000, "larger")):
        yield ConfigDef(
            f"group.{kind}.{limit}.assignment.interval.ms",
            int32(value, low=0),
            f"Takes the place of a {word} `{name}`, or of such an override by a group.",
            kafka_note="Kafka refuses such a value.",
        )


def own_interval(kind: str) -> ConfigDef:
    """Define a single group's interval. It has no `bounds`, which would refuse values that earlier
    releases accept."""
    return ConfigDef(
        f"{kind}.assignment.interval.ms",
        int32(INTERVAL_MS, low=0),
        "Like the broker's setting.",
        scope=Scope.GROUP,
        synonym=f"group.{kind}.assignment.interval.ms",
    )
