"""Settings of replicas that catch up: how fast, how many at once, and when they are in sync."""

from __future__ import annotations

import re

from metadata.settings.definition import ConfigDef, ConfigType, Parsed, Scope, Whole

INT32 = 2**31 - 1
INT64 = 2**63 - 1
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
        ConfigType.INT,
        "10",
        Scope.BROKER,
        Whole(1, INT32),
        "Number of partitions that are replicated to this broker at the same time when it gets new "
        "replicas. The others wait.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "follower.replication.throttled.rate",
        ConfigType.LONG,
        str(INT64),
        Scope.BROKER,
        Whole(1, INT64),
        "Bytes per second that this broker receives for new replicas, all together. Replicas that "
        "are complete are never throttled. It has to be more than what is written to the "
        "partitions meanwhile, or the replicas never catch up.",
        dynamic=True,
        side_effects=True,
    ),
    ConfigDef(
        "follower.replication.throttled.replicas",
        ConfigType.LIST,
        "",
        Scope.TOPIC,
        _LIST,
        "New replicas that `follower.replication.throttled.rate` applies to. Empty or `*`: all.",
        dynamic=True,
        kafka_note=_NOTE,
        side_effects=True,
    ),
    ConfigDef(
        "leader.replication.throttled.rate",
        ConfigType.LONG,
        str(INT64),
        Scope.BROKER,
        Whole(1, INT64),
        "Bytes per second that this broker sends to new replicas on other brokers, all together.",
        dynamic=True,
        side_effects=True,
    ),
    ConfigDef(
        "leader.replication.throttled.replicas",
        ConfigType.LIST,
        "",
        Scope.TOPIC,
        _LIST,
        "Leaders that `leader.replication.throttled.rate` applies to. Empty or `*`: all.",
        dynamic=True,
        kafka_note=_NOTE,
        side_effects=True,
    ),
    ConfigDef(
        "replica.lag.time.max.ms",
        ConfigType.LONG,
        "30000",
        Scope.BROKER,
        Whole(0, INT64),
        "A follower that lacks records which were committed this long ago leaves the ISR, until "
        "it has caught up. A write also waits at most this long for the replicas that "
        "`min.insync.replicas` requires.",
        kafka_note="In Kafka, commits wait for the follower until then.",
    ),
)
