"""Settings of replicas that catch up: how fast, how many at once, and when they are in sync."""

import re

from metadata.cluster.settings.definition import (
    INT64,
    ConfigDef,
    ConfigType,
    Parsed,
    Scope,
    Values,
    int32,
    int64,
)

_REPLICAS = re.compile(r"([0-9]{1,10}:[0-9]{1,10})(,[0-9]{1,10}:[0-9]{1,10})*")


def _replicas(text: str) -> frozenset[str]:
    plain = "".join(text.split())
    if plain in ("", "*"):
        return frozenset(plain)
    if not _REPLICAS.fullmatch(plain):
        raise ValueError
    return frozenset(plain.split(","))


_LIST = Parsed(_replicas, "a list of PARTITION:BROKER, or *")
_NOTE = (
    "With an empty list, Kafka throttles nothing. It also throttles older replicas that are behind."
)

REPLICATION: tuple[ConfigDef, ...] = (
    ConfigDef(
        "follower.catch.up.partitions.max",
        int32(10, low=1),
        "Number of partitions that are replicated to this broker at the same time when it gets new "
        "replicas. The others wait.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "follower.replication.throttled.rate",
        int64(INT64, low=1),
        "Bytes per second that this broker receives for new replicas, all together. Replicas that "
        "are complete are never throttled. It has to be more than what is written to the "
        "partitions meanwhile, or the replicas never catch up.",
        dynamic=True,
        side_effects=True,
    ),
    ConfigDef(
        "follower.replication.throttled.replicas",
        Values(ConfigType.LIST, "", _LIST),
        "New replicas that `follower.replication.throttled.rate` applies to. Empty or `*`: all.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka_note=_NOTE,
        side_effects=True,
    ),
    ConfigDef(
        "leader.replication.throttled.rate",
        int64(INT64, low=1),
        "Bytes per second that this broker sends to new replicas on other brokers, all together.",
        dynamic=True,
        side_effects=True,
    ),
    ConfigDef(
        "leader.replication.throttled.replicas",
        Values(ConfigType.LIST, "", _LIST),
        "Leaders that `leader.replication.throttled.rate` applies to. Empty or `*`: all.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka_note=_NOTE,
        side_effects=True,
    ),
    ConfigDef(
        "replica.lag.time.max.ms",
        int64(30_000, low=0),
        "A follower that lacks records which were committed this long ago leaves the ISR, until "
        "it has caught up. A write also waits at most this long for the replicas that "
        "`min.insync.replicas` requires.",
        kafka_note="In Kafka, commits wait for the follower until then.",
    ),
)
