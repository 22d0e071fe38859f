"""Settings of streams groups (KIP-1071)."""

from dataclasses import replace

from metadata.cluster.settings.definition import INT32, ConfigDef, Scope, int32
from metadata.cluster.settings.groups.intervals import intervals, own_interval
from metadata.cluster.settings.groups.overrides import PREFIX, overrides
from metadata.cluster.settings.groups.timeouts import timeouts

STREAMS_GROUPS: tuple[ConfigDef, ...] = (
    *timeouts(
        "streams",
        "A member of a streams group that sends no heartbeat for this long is removed, and others "
        "get its tasks.",
    ),
    ConfigDef(
        "group.streams.num.standby.replicas",
        int32(0, low=0),
        "Number of standby copies of each task's state, kept by other instances of the "
        "application. If an instance fails, one with a copy takes over without reading the whole "
        "changelog.",
    ),
    ConfigDef(
        "group.streams.max.standby.replicas",
        int32(2, low=0),
        "The largest value of `group.streams.num.standby.replicas`, and of a group's override of "
        "it.",
    ),
    ConfigDef(
        "group.streams.initial.rebalance.delay.ms",
        int32(3000, low=0),
        "How long an empty streams group waits for more members before it assigns tasks.",
    ),
    *intervals("streams"),
    ConfigDef(
        "group.streams.max.size",
        int32(INT32, low=1),
        "Maximum number of members of one streams group: each thread of an application is one.",
    ),
)


def _own(name: str, limit: str = "") -> ConfigDef:
    """Derive a per-group setting that has no minimum. `limit` names the broker's setting with its
    maximum, if any."""
    (definition,) = [each for each in STREAMS_GROUPS if each.name == PREFIX + name]
    return replace(
        definition,
        name=name,
        scope=Scope.GROUP,
        documentation=f"Like the broker's setting, up to `{limit}`."
        if limit
        else "Like the broker's setting.",
        synonym=PREFIX + name,
        bounds=("", limit),
    )


OF_ONE_GROUP: tuple[ConfigDef, ...] = (
    *overrides(STREAMS_GROUPS, "streams.session.timeout.ms", "streams.heartbeat.interval.ms"),
    _own("streams.num.standby.replicas", "group.streams.max.standby.replicas"),
    _own("streams.initial.rebalance.delay.ms"),
    own_interval("streams"),
)
"""Settings of single streams groups."""
