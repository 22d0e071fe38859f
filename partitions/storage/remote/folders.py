"""Where things are below the cluster's URL: `<cluster id>/<topic id>/<partition>/`.

Clusters may share a URL, and a topic that is created again has another id, so no two partitions
ever share a folder.
"""

from __future__ import annotations

import re
from hashlib import sha256

KEEP = "keep-"
_PLAIN = re.compile(r"[A-Za-z0-9_+-][A-Za-z0-9._+-]{0,99}")
OWNER_FOLDER = "owner"
"""It stands beside the folders of a cluster's topics, and has the tokens of their owner."""


def cluster_prefix(cluster_id: str) -> str:
    """The cluster's folder: its id, or a hash if that has characters which a key cannot have."""
    if _PLAIN.fullmatch(cluster_id):
        return cluster_id
    return "=" + sha256(cluster_id.encode()).hexdigest()[:32]


def topic_prefix(cluster_id: str, topic_id: bytes) -> str:
    """A topic's folder."""
    return f"{cluster_prefix(cluster_id)}/{topic_id.hex()}"


def partition_prefix(cluster_id: str, topic_id: bytes, partition: int) -> str:
    """A partition's folder."""
    return f"{topic_prefix(cluster_id, topic_id)}/{partition}"


def partition_of(prefix: str) -> tuple[bytes, int]:
    """The topic's id and the number in a partition's folder."""
    _, topic_id, partition = prefix.split("/")
    return bytes.fromhex(topic_id), int(partition)


def keep_key(prefix: str) -> str:
    """The marker which says that a partition's folder must outlast its topic. It is in the topic's
    folder, and in a listing after all partitions."""
    topic, _, partition = prefix.rpartition("/")
    return f"{topic}/{KEEP}{partition}"


def marker_key(cluster_id: str) -> str:
    """The object which says that the brokers have proven to share this store."""
    return f"{cluster_prefix(cluster_id)}/cluster"
