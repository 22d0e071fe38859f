"""The extreme values of all settings, from their table."""

import re
import sys
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from metadata.cluster.settings import load_settings
from metadata.cluster.settings.definition import INT32, INT64, ConfigDef, ConfigType, Lenient, Scope
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.groups import OF_ONE_GROUP
from metadata.cluster.settings.loading import InvalidSettings
from metadata.cluster.settings.table import BROKER_CONFIGS, CONFIGS
from partitions.testing.broker import SETTINGS

NUMBERS = (ConfigType.SHORT, ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE)
USUAL = SETTINGS | {
    "node.id": "1",
    "listeners": "PLAINTEXT://127.0.0.1:8000",
    "log.segment.bytes": "1024",
    "log.retention.bytes": "3000",
    "log.retention.check.interval.ms": "500",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": "1024",
    "offsets.retention.check.interval.ms": "500",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.segment.bytes": "1024",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "500",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.streams.initial.rebalance.delay.ms": "200",
    "leader.imbalance.check.interval.seconds": "1",
    "metadata.log.max.record.bytes.between.snapshots": "2000",
    "auto.replica.rebalance.enable": "true",
}
"""With these, a few records and seconds lead to new segments, retention and compaction."""
OBSTACLES = {
    "retention.ms": {"log.retention.bytes": "-1"},
    "segment.ms": {"log.segment.bytes": str(INT32)},
    "max.compaction.lag.ms": {"log.cleaner.min.cleanable.ratio": "1"},
    "compaction.requested.ms": {"log.cleaner.min.cleanable.ratio": "1"},
}
"""By setting: what keeps the others from doing its job."""
PARTITIONS_MAX = 500
"""Tried in the place of larger numbers of partitions: 10,000 take minutes on simulated disks."""
WAL_SEGMENT_BYTES_MAX = 128 * 1024 * 1024
"""Tried in the place of larger WAL segments: simulated disks are in memory."""
AGES = ("by_duration:PT0S", "by_duration:P999999999DT999999999H999999999M999999999.999999999S")
_ORDER = re.compile(r"(\S+) = (-?\d+) must be (less than|at most) (\S+) = (-?\d+)")


class Case(NamedTuple):
    """One value of one setting, for all brokers, topics or groups."""

    scope: Scope
    definition: ConfigDef
    value: str

    @property
    def name(self) -> str:
        return self.definition.broker_name if self.scope is Scope.BROKER else self.definition.name

    def __str__(self) -> str:
        return f"{self.scope.value}:{self.name}={self.value}"


class Settings(NamedTuple):
    brokers: dict[str, str]
    topics: dict[str, str]
    groups: dict[str, str]


def extremes(definition: ConfigDef) -> list[str]:
    """The least and the largest value, and -1 and 0 if they are allowed."""
    if isinstance(definition.rule, Lenient):  # further values count as one of these
        definition = replace(
            definition, values=definition.values._replace(rule=definition.rule.own)
        )
    if definition.type not in NUMBERS:
        return [each for each in AGES if definition.name == "share.auto.offset.reset"]
    named = map(int, re.findall(r"-?\d+", definition.rule.allowed))
    tried = sorted({-INT64 - 1, -1, 0, *named, INT32, INT64, sys.float_info.max})
    allowed = [str(each).replace("e+", "E") for each in tried if _is_allowed(definition, each)]
    least = next(each for each in allowed if each != "-1")
    return list(dict.fromkeys([least, allowed[-1], *[n for n in ("-1", "0") if n in allowed]]))


def _is_allowed(definition: ConfigDef, value: float) -> bool:
    try:
        definition.parse(str(value))
    except InvalidConfig:
        return False
    return not definition.lesser_effect(str(value))


def every_case() -> Iterator[Case]:
    for definition in (*CONFIGS, *OF_ONE_GROUP):
        is_both = definition.scope is Scope.BOTH
        for scope in (Scope.TOPIC, Scope.BROKER) if is_both else (definition.scope,):
            for value in extremes(definition):
                yield Case(scope, definition, _affordable(definition.name, value))


def _affordable(name: str, value: str) -> str:
    if name.endswith("num.partitions"):
        return str(min(int(value), PARTITIONS_MAX))
    return str(min(int(value), WAL_SEGMENT_BYTES_MAX)) if name == "wal.part.bytes" else value


def settings_of(case: Case) -> Settings:
    """The case's value, with what other settings must be for it to be allowed and to matter."""
    brokers, own = USUAL | OBSTACLES.get(case.definition.name, {}), {case.name: case.value}
    if codec := re.fullmatch(r"compression\.(\w+)\.level", case.name):
        brokers["compression.type"] = codec[1]
    if case.name.endswith(".throttled.rate"):
        throttled = ("leader", "follower")
        topics = {f"{side}.replication.throttled.replicas": "*" for side in throttled}
        return Settings(brokers | own, topics, {})
    if case.scope is Scope.BROKER:
        return Settings(consistent(brokers, case.name, case.value), {}, {})
    if case.scope is Scope.TOPIC:
        return Settings(brokers, own, {})
    name = case.definition.broker_name
    if case.definition.type in NUMBERS and name in BROKER_CONFIGS:
        # The brokers' limits must allow the value.
        value = min(int(case.value), int(extremes(BROKER_CONFIGS[name])[1]))
        brokers = consistent(brokers, name, str(value))
        own = {case.name: brokers[name]}
    return Settings(brokers, {}, own)


def consistent(usual: dict[str, str], name: str, value: str) -> dict[str, str]:
    """Move the settings that must be less or more. If they cannot be, move `name` by one."""
    flags = usual | {name: value}
    moved = {name}
    while True:
        try:
            load_settings(flags=flags)
        except InvalidSettings as error:
            order = _ORDER.fullmatch(error.problems[0])
            if order is None:
                raise
        else:
            return flags
        low, _, relation, high, _ = order.groups()
        kept, other, sign = (low, high, 1) if low in moved else (high, low, -1)
        wanted = int(order[2 if kept == low else 5]) + sign * (relation == "less than")
        if not _is_allowed(BROKER_CONFIGS[other], wanted):
            return consistent(usual, name, str(int(value) - sign))
        flags[other] = str(wanted)
        moved.add(other)
