"""Combines the settings of consumer, share and streams groups into two tables: the broker-level
settings, and those that can be set for an individual group."""

from metadata.cluster.settings.definition import ConfigDef
from metadata.cluster.settings.groups import consumer, share, streams

GROUPS: tuple[ConfigDef, ...] = (
    consumer.CONSUMER_GROUPS + share.SHARE_GROUPS + streams.STREAMS_GROUPS
)
"""The broker-level settings."""
OF_ONE_GROUP: tuple[ConfigDef, ...] = (
    consumer.OF_ONE_GROUP + share.OF_ONE_GROUP + streams.OF_ONE_GROUP
)
"""The settings that a single group can have."""
