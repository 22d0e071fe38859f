"""Defines every setting of quorate in one typed table, and parses and validates their values.

A `ConfigDef` gives a setting's name, type, default, scope, whether it can change while brokers run,
and its documentation. The broker's startup, the controller's checks of dynamic settings,
DescribeConfigs and `docs/reference/configuration.md` all use this table.

Rules:

- A name is Kafka's wherever Kafka has the setting; so is the default, and where it differs
  `kafka_note` says so. quorate's own settings have `kafka=False`.
- `CONFIGS` holds only settings that the broker reads. Kafka's others are plain data, loaded on
  first use.
- A value that would behave differently than in Kafka is refused with the reason, or accepted with a
  warning (`Lenient`).
- A setting with a unit has it at the end of its name (`.ms`, `.bytes`).
- A topic's setting and the broker's setting that is its default are one ConfigDef.
- The caller reads the settings file and the environment, and passes them in as text.

Start reading at `definition`, then `table`. The other modules are:

- the definitions, by subject: `brokers`, `consensus`, `delays`, `groups`, `replication`, `schemas`,
  `security`, `tiering`, `topics` and `transactions`;
- Kafka's settings that nothing reads: `ignored` (no effect), `unsupported` (missing features), and
  `rows`, which turns both into definitions;
- reading a broker's settings: `loading`, `environment`, `addresses`, `errors`, `workers`, and
  `kafka`, which translates a Kafka broker's;
- rules that involve several settings: `consistency`, `authentication`, `peers` and `name_access`;
- `effective`, which finds the value in force, and `kinds` and `internal_topics`, which classify
  topics.
"""

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from metadata.cluster.settings.addresses import Endpoint, VoterAddress
    from metadata.cluster.settings.definition import ConfigDef, ConfigType, ConfigValue, Scope
    from metadata.cluster.settings.effective import (
        BrokerLayers,
        ConfigEntry,
        ConfigSource,
        Synonym,
        TopicConfig,
        TopicEntries,
        broker_entries,
        broker_value,
        cluster_entries,
        group_entries,
        group_value,
        topic_config,
        topic_entries,
    )
    from metadata.cluster.settings.loading import (
        BrokerSettings,
        InvalidSettings,
        SettingOrigin,
        load_settings,
    )
    from metadata.cluster.settings.table import (
        BROKER_CONFIGS,
        CONFIGS,
        TOPIC_CONFIGS,
        broker_definition,
        every_broker_config,
        every_topic_config,
        topic_definition,
    )

__all__ = [
    "BROKER_CONFIGS",
    "CONFIGS",
    "TOPIC_CONFIGS",
    "BrokerLayers",
    "BrokerSettings",
    "ConfigDef",
    "ConfigEntry",
    "ConfigSource",
    "ConfigType",
    "ConfigValue",
    "Endpoint",
    "InvalidSettings",
    "Scope",
    "SettingOrigin",
    "Synonym",
    "TopicConfig",
    "TopicEntries",
    "VoterAddress",
    "broker_definition",
    "broker_entries",
    "broker_value",
    "cluster_entries",
    "every_broker_config",
    "every_topic_config",
    "group_entries",
    "group_value",
    "load_settings",
    "topic_config",
    "topic_definition",
    "topic_entries",
]

if not TYPE_CHECKING:
    __getattr__ = from_modules(
        __name__, "definition addresses table effective loading", frozenset(__all__)
    )
