"""Every setting of quorate, in one typed table.

A `ConfigDef` gives a setting's name, type, default, scope, whether it can change while brokers run,
and its documentation. The table feeds everything that handles settings: the broker's file,
environment and flags (`loading`), topics' and brokers' dynamic configurations (the controller
checks them here), DescribeConfigs (`effective`), and `docs/reference/configuration.md`.

Rules:
- A name is Kafka's wherever Kafka has the setting; so is the default, and where it differs
  `kafka_note` says so. quorate's own settings have `kafka=False`.
- `CONFIGS` holds only settings that the broker reads. Kafka's others are plain data, loaded on
  first use: `ignored` has those that are accepted without effect, `unsupported` those of features
  that are not implemented yet; only their defaults are accepted.
- A value that would behave differently than in Kafka is refused, with the reason.
- A setting with a unit has it at the end of its name (`.ms`, `.bytes`).
- A topic's setting has a broker's setting as its default; the two are one ConfigDef.
- Pure: the caller reads the file and the environment, and hands over text.

Start reading at `definition`, then `table`. `kinds` has the kinds and states of topics.
"""

from __future__ import annotations

from metadata.settings.addresses import Endpoint, VoterAddress
from metadata.settings.definition import ConfigDef, ConfigType, ConfigValue, Scope
from metadata.settings.effective import (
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
from metadata.settings.loading import (
    BrokerSettings,
    InvalidSettings,
    SettingOrigin,
    load_settings,
)
from metadata.settings.table import (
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
