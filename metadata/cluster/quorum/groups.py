"""The Raft groups of a broker that are not partitions."""

from collections.abc import Mapping
from typing import Final

from raftlog.core.membership import configuration_from_disk
from raftlog.disk.properties import Properties
from raftlog.types import METADATA_GROUP, Configuration

STORE_GROUP: Final = 2**63 - 1
"""The Raft group of the key-value store. Partitions' groups count up from 1."""
STATE_DIRECTORIES: Final[Mapping[int, str]] = {METADATA_GROUP: "metadata", STORE_GROUP: "store"}
"""The directory of each group's log, which is also shown as the group's name."""
METADATA_DIRECTORY: Final = STATE_DIRECTORIES[METADATA_GROUP]


def directory_of(group: int) -> str:
    """Return the directory of a Raft group that is not a partition: the metadata, the key-value
    store, or a group of a `raftlog.host.RaftHost`."""
    return STATE_DIRECTORIES.get(group, f"group-{group}")


def first_members(creation: bytes, properties: Properties) -> Configuration:
    """Return the initial Raft membership of a group that is not a partition, such as the metadata
    quorum.

    `creation` is the encoded membership that the write-ahead log recorded when the group was
    created. If it is empty, the members are the voters that the data directory was formatted with.
    """
    return configuration_from_disk(0, creation) if creation else Configuration(properties.founders)
