"""Which value is in force, and where it comes from (KIP-226).

A topic's setting is looked up in the topic's own configuration, then as the broker's setting in the
broker's dynamic configuration, the one for all brokers, the broker's file, and finally the table's
defaults.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from math import inf
from types import MappingProxyType
from typing import Any, NamedTuple

from metadata.cluster.settings.definition import ConfigDef, ConfigValue
from metadata.cluster.settings.internal_topics import is_internal
from metadata.cluster.settings.kinds import TopicKind, TopicState, kind_of, state_of
from metadata.cluster.settings.security import LISTENER_PREFIX
from metadata.cluster.settings.table import (
    BROKER_CONFIGS,
    TOPIC_CONFIGS,
    broker_definition,
    every_broker_config,
    every_group_config,
    every_topic_config,
)
from metadata.cluster.settings.tiering import AS_RETENTION

TOPIC_CONFIGS_KEPT = 256
Texts = frozenset[tuple[str, str]]
_EMPTY: Mapping[str, str] = MappingProxyType({})


class ConfigSource(IntEnum):
    """Where a value comes from; the numbers are DescribeConfigs'."""

    DYNAMIC_TOPIC = 1
    DYNAMIC_BROKER = 2
    DYNAMIC_DEFAULT_BROKER = 3
    STATIC_BROKER = 4
    DEFAULT = 5
    DYNAMIC_BROKER_LOGGER = 6
    DYNAMIC_GROUP = 8


class BrokerLayers(NamedTuple):
    """The three sources of a broker's settings, highest precedence first: its own dynamic settings,
    the cluster's dynamic defaults, and its static settings. Each maps broker-level names to values
    as text."""

    dynamic: Mapping[str, str] = _EMPTY
    """For this broker only."""
    dynamic_default: Mapping[str, str] = _EMPTY
    """For all brokers of the cluster."""
    static: Mapping[str, str] = _EMPTY
    """From the broker's file, environment and flags (`BrokerSettings.static`)."""


class Synonym(NamedTuple):
    """A value for a setting at one level of precedence, as DescribeConfigs lists it in
    `synonyms`."""

    name: str
    text: str | None
    source: ConfigSource


@dataclass(frozen=True, slots=True, eq=False)
class ConfigEntry:
    """A setting with the value in force. Compared by identity: all topics with a default share one
    entry."""

    name: str
    definition: ConfigDef
    text: str | None
    value: ConfigValue
    source: ConfigSource
    read_only: bool
    synonyms: tuple[Synonym, ...]
    """The value at every level that gives one, the effective one first."""


class TopicEntries:
    """Describes topics' settings with one broker's defaults. The entries for defaults are built
    once, and shared by all topics."""

    __slots__ = ("_defaults", "_layers")

    def __init__(self, layers: BrokerLayers) -> None:
        """`layers` has the settings of the broker that serves the request."""
        self._layers = layers
        self._defaults = {
            name: _entry(name, d, _broker_synonyms(d, layers), read_only=False)
            for name, d in every_topic_config().items()
        }

    def made_of(self, layers: BrokerLayers) -> bool:
        """Return whether this object was built from exactly these broker settings, so that it can
        be reused. Comparing the mappings by identity is enough, because the metadata reuses those
        that did not change."""
        return all(one is other for one, other in zip(self._layers, layers, strict=True))

    def of(self, overrides: Mapping[str, str]) -> dict[str, ConfigEntry]:
        """Every setting of a topic whose own configuration is `overrides`, by name."""
        entries = dict(self._defaults)
        for name in overrides:
            if name in entries:
                entries[name] = _topic_entry(name, overrides, self._layers)
        return entries


def topic_entries(overrides: Mapping[str, str], layers: BrokerLayers) -> dict[str, ConfigEntry]:
    """Every setting of a topic whose own configuration is `overrides`, by name."""
    return TopicEntries(layers).of(overrides)


def broker_entries(layers: BrokerLayers) -> dict[str, ConfigEntry]:
    """Describe every setting of a broker, by name. Per-listener settings are included if they are
    set."""
    of_listeners = {
        name: broker_definition(name) for name in layers.static if name.startswith(LISTENER_PREFIX)
    }
    return {
        name: _entry(name, d, _broker_synonyms(d, layers), not d.dynamic)
        for name, d in {**every_broker_config(), **of_listeners}.items()
    }


def with_default(entry: ConfigEntry, text: str) -> ConfigEntry:
    """Describe a setting that is not set, and whose default depends on more than the settings."""
    synonyms = [Synonym(entry.name, text, ConfigSource.DEFAULT)]
    return _entry(entry.name, entry.definition, synonyms, entry.read_only)


def cluster_entries(settings: Mapping[str, str]) -> dict[str, ConfigEntry]:
    """Describe only the settings that are set for all brokers. Other values may differ between
    brokers."""
    layers = BrokerLayers(dynamic_default=settings)
    return {
        name: _entry(name, d, _broker_synonyms(d, layers)[:1], not d.dynamic)
        for name, d in every_broker_config().items()
        if name in settings
    }


def group_entries(own: Mapping[str, str], layers: BrokerLayers) -> dict[str, ConfigEntry]:
    """Every setting of a group whose own configuration is `own`, by name."""
    return {name: _group_entry(d, own, layers) for name, d in every_group_config().items()}


def _group_entry(d: ConfigDef, own: Mapping[str, str], layers: BrokerLayers) -> ConfigEntry:
    synonyms = _broker_synonyms(d, layers) if d.synonym else [_default_of(d, layers)]
    if d.name in own:
        synonyms = [Synonym(d.name, d.shown(own[d.name]), ConfigSource.DYNAMIC_GROUP), *synonyms]
    return _entry(d.name, d, synonyms, read_only=False)


def _default_of(d: ConfigDef, layers: BrokerLayers) -> Synonym:
    return Synonym(d.broker_name, d.on_broker(layers.static).default, ConfigSource.DEFAULT)


def group_value(name: str, own: Mapping[str, str], layers: BrokerLayers) -> ConfigValue:
    """Return the effective value of a group's setting. A number is clamped to the brokers' limits,
    which may have changed since it was set."""
    definition = every_group_config()[name]
    value = _in_force(definition, own, layers)
    if type(value) is not int:
        return value
    least, most = group_limits(definition, layers)
    return max(least, min(value, most))


def group_limits(d: ConfigDef, layers: BrokerLayers) -> tuple[float, float]:
    """The smallest and the largest value that brokers allow for a group's setting."""
    found = [broker_value(name, layers) if name else None for name in d.bounds]
    least, most = [each if isinstance(each, int) else None for each in found]
    return -inf if least is None else least, inf if most is None else most


def broker_value(name: str, layers: BrokerLayers) -> ConfigValue:
    """The value in force of the broker's setting called `name`."""
    return _in_force(BROKER_CONFIGS[name], _EMPTY, layers)


@dataclass(frozen=True, slots=True)
class TopicConfig:
    """A topic's effective settings as typed fields. Each has the unit that its name gives."""

    kind: TopicKind
    state: TopicState
    """`kind` (ordinary, delay or internal) and `state` (such as being restored) are derived from
    the topic's name and settings. Each of the other fields is the value of one setting."""
    cleanup_policy: str
    """The policy is "compact", "delete", "compact,delete", or empty."""
    compaction_requested_ms: int
    compression_gzip_level: int
    compression_lz4_level: int
    compression_type: str
    compression_zstd_level: int
    confluent_key_schema_validation: bool
    confluent_key_subject_name_strategy: str
    confluent_value_schema_validation: bool
    confluent_value_subject_name_strategy: str
    delay_default_ms: int
    delay_max_ms: int
    delay_target_id: str
    delay_target_topic: str
    delete_retention_ms: int
    errors_deadletterqueue_group_enable: bool
    """True if share groups may write dead letters to this topic."""
    follower_replication_throttled_replicas: frozenset[str]
    """Each item is "PARTITION:BROKER", such as "0:3", or "*". An empty set means all replicas."""
    import_source: str
    index_interval_bytes: int
    leader_replication_throttled_replicas: frozenset[str]
    local_retention_bytes: int
    local_retention_ms: int
    """For this field and `local_retention_bytes`, -2 means the same as `retention.ms` or
    `retention.bytes`, as in Kafka. The properties `local_ms` and `local_bytes` return the resulting
    limits."""
    max_compaction_lag_ms: int
    max_message_bytes: int
    message_timestamp_after_max_ms: int
    message_timestamp_before_max_ms: int
    message_timestamp_type: str
    min_cleanable_dirty_ratio: float
    min_compaction_lag_ms: int
    min_insync_replicas: int
    remote_log_copy_disable: bool
    remote_log_delete_on_disable: bool
    remote_log_restore_from: str
    """If this topic is restored from another topic's segments in the object store, this is that
    topic's folder there. Otherwise it is empty."""
    remote_log_restore_into: str
    remote_log_restore_offsets: str
    remote_storage_enable: bool
    retention_basis: str
    retention_bytes: int
    """-1 means that a partition's size is not limited."""
    retention_inherited_ms: int
    retention_ms: int
    """-1 means that the age of records is not limited."""
    segment_bytes: int
    segment_ms: int
    unclean_leader_election_enable: bool

    @property
    def compacts(self) -> bool:
        """Return whether `cleanup.policy` includes `compact`, which keeps the latest record of each
        key."""
        return "compact" in self.cleanup_policy

    @property
    def deletes(self) -> bool:
        """Return whether `cleanup.policy` includes `delete`, which removes old segments by age and
        size."""
        return "delete" in self.cleanup_policy

    @property
    def local_bytes(self) -> int:
        """Return how many bytes of a tiered partition stay on a broker's disk, or -1 for no
        limit."""
        local = self.local_retention_bytes
        return self.retention_bytes if local == AS_RETENTION else local

    @property
    def local_ms(self) -> int:
        """Return how long a tiered partition's records stay on a broker's disk, or -1 for no
        limit."""
        local = self.local_retention_ms
        return self.retention_ms if local == AS_RETENTION else local


_ATTRIBUTES = {name.replace(".", "_"): name for name in TOPIC_CONFIGS}


def topic_config(
    overrides: Mapping[str, str], layers: BrokerLayers, topic: str = ""
) -> TopicConfig:
    """Return the effective settings of a topic whose own settings are `overrides`.

    `topic` is only needed to recognize an internal topic. Results are cached, so thousands of
    partitions share one object.
    """
    texts = [frozenset(given.items()) for given in (overrides, *layers)]
    return _topic_config(topic if is_internal(topic) else "", *texts)


@lru_cache(maxsize=TOPIC_CONFIGS_KEPT)
def _topic_config(topic: str, overrides: Texts, *layers: Texts) -> TopicConfig:
    own, others = dict(overrides), BrokerLayers(*map(dict, layers))
    values: dict[str, Any] = {
        attribute: _in_force(TOPIC_CONFIGS[name], own, others)
        for attribute, name in _ATTRIBUTES.items()
    }
    kind, state = kind_of(topic, own), state_of(own)
    never_compacts = values["remote_storage_enable"] or not kind.can_be_compacted
    if never_compacts and values["cleanup_policy"]:
        values["cleanup_policy"] = "delete"  # also if the brokers' default has changed since
    return TopicConfig(kind, state, **values)


def _in_force(d: ConfigDef, overrides: Mapping[str, str], layers: BrokerLayers) -> ConfigValue:
    if d.name in overrides:
        return d.parse(overrides[d.name])
    for layer in layers:
        if d.broker_name in layer:
            return d.parse(layer[d.broker_name], d.broker_name)
    return d.on_broker(layers.static).default_value()


def _topic_entry(name: str, overrides: Mapping[str, str], layers: BrokerLayers) -> ConfigEntry:
    definition = every_topic_config()[name]
    source = ConfigSource.DEFAULT if definition.read_only else ConfigSource.DYNAMIC_TOPIC
    own = Synonym(name, definition.shown(overrides[name]), source)
    synonyms = [own, *_broker_synonyms(definition, layers)]
    return _entry(name, definition, synonyms, read_only=definition.read_only)


def _entry(name: str, d: ConfigDef, synonyms: list[Synonym], read_only: bool) -> ConfigEntry:
    first = synonyms[0]
    if first.text == d.default:
        value = d.default_value()
    else:
        value = None if first.text is None else d.parse(first.text, first.name)
    return ConfigEntry(name, d, first.text, value, first.source, read_only, tuple(synonyms))


def _broker_synonyms(d: ConfigDef, layers: BrokerLayers) -> list[Synonym]:
    name = d.broker_name
    sources = (
        ConfigSource.DYNAMIC_BROKER,
        ConfigSource.DYNAMIC_DEFAULT_BROKER,
        ConfigSource.STATIC_BROKER,
    )
    found = [
        Synonym(name, layer[name], source)
        for layer, source in zip(layers, sources, strict=True)
        if name in layer
    ]
    return [*found, _default_of(d, layers)]
