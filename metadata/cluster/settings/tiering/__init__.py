"""Defines the settings of tiered storage: Kafka's for topics (KIP-405, KIP-950), and quorate's own
for the object store.

The cluster has one URL for its object store, which is kept in the metadata log. The store's server
and credentials are only in each broker's file or environment, so no client can read them, or
redirect the credentials to another server.

`definitions` has the settings, and `url` parses the addresses. The rules that involve several
settings are in `metadata.cluster.decisions.tiering`.
"""

from metadata.cluster.settings.tiering.definitions import (
    AS_RETENTION,
    ENABLE,
    MOVED_FROM,
    READS_MAX,
    RESTORE_FROM,
    RESTORE_INTO,
    RESTORE_OFFSETS,
    SCRUB_RATE,
    TIERING,
    TOPIC_FOLDER,
    UPLOAD_AGE,
    UPLOADS_MAX,
    URL,
    restored_offsets,
)

__all__ = [
    "AS_RETENTION",
    "ENABLE",
    "MOVED_FROM",
    "READS_MAX",
    "RESTORE_FROM",
    "RESTORE_INTO",
    "RESTORE_OFFSETS",
    "SCRUB_RATE",
    "TIERING",
    "TOPIC_FOLDER",
    "UPLOADS_MAX",
    "UPLOAD_AGE",
    "URL",
    "restored_offsets",
]
