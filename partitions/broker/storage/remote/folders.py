"""Builds the keys of folders in the object store: `<cluster id>/<topic id>/<partition>/`, below the
cluster's URL.

Clusters may share a URL, and a topic that is created again has another id, so no two partitions
ever share a folder.
"""

import re
from hashlib import sha256

KEEP = "keep-"
_PLAIN = re.compile(r"[A-Za-z0-9_+-][A-Za-z0-9._+-]{0,99}")
OWNER_FOLDER = "owner"
"""Holds the tokens (small objects) by which a cluster proves that it owns the topics' folders
beside it."""


def cluster_prefix(cluster_id: str) -> str:
    """Return the cluster's folder: its id, or a hash if that has characters which a key cannot
    have."""
    if _PLAIN.fullmatch(cluster_id):
        return cluster_id
    return "=" + sha256(cluster_id.encode()).hexdigest()[:32]


def topic_prefix(cluster_id: str, topic_id: bytes) -> str:
    """Return the folder of a topic's objects: `<cluster id>/<topic id>`."""
    return f"{cluster_prefix(cluster_id)}/{topic_id.hex()}"


def partition_prefix(cluster_id: str, topic_id: bytes, partition: int) -> str:
    """Return the folder of a partition's objects: `<cluster id>/<topic id>/<partition>`."""
    return f"{topic_prefix(cluster_id, topic_id)}/{partition}"


def partition_of(prefix: str) -> tuple[bytes, int]:
    """Parse a partition's folder into the topic id and the partition number."""
    _, topic_id, partition = prefix.split("/")
    return bytes.fromhex(topic_id), int(partition)


def keep_key(prefix: str) -> str:
    """Return the key of the marker object that keeps a topic's objects from being deleted with the
    topic. A partition's leader writes it if it finds another cluster's objects in its folder
    `prefix`.

    The marker is in the topic's folder, and is listed after all partitions.
    """
    topic, _, partition = prefix.rpartition("/")
    return f"{topic}/{KEEP}{partition}"


def marker_key(cluster_id: str) -> str:
    """Return the key of a cluster's marker object. It is written once all brokers were verified to
    reach the same object store."""
    return f"{cluster_prefix(cluster_id)}/cluster"
