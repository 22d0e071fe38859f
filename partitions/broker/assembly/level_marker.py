"""Writes a format version into the data directory, so that releases too old for the cluster's
feature level refuse to open it.

Such a release would mistake the newer formats for damage. So the version (the *marker*) is durable
before anything in those formats is written here. It is raised when a metadata log entry or snapshot
with the new level arrives. But this broker's metadata may lag, while leaders of partitions already
use the level. So each broker also sends its marker to the others, ahead of all appends and
snapshots.

A marker is never lowered, even if the entry that was to raise the level is never committed.
"""

from collections.abc import Callable
from typing import Final

import structlog

from metadata.cluster.feature_levels import LEVEL_MAX, check_known_level, directory_version
from metadata.rpc import Rpc, encode_notice
from raftlog.cbor_schema import Int
from raftlog.disk.properties import UPGRADED_VERSION, Properties, mark_directory
from raftlog.engine import Engine
from raftlog.seams import FileSystem
from raftlog.types import ReplicaId

log = structlog.get_logger()

TOPIC: Final = "directory_version"
"""The notice in which a broker tells its peers the `format.version` of its data directory. Releases
of feature level 7 and below ignore it."""


class BrokerLevelMarker:
    """Raises `format.version` in this broker's `meta.properties` before formats of a newer feature
    level are written."""

    def __init__(self, fs: FileSystem, properties: Properties, engine: Engine, rpc: Rpc) -> None:
        self._fs = fs
        self._engine = engine
        self._version = properties.format_version if properties.upgraded else 0
        self.is_opening = True
        """True while the broker replays its logs at startup. `use` then only gets feature levels
        that the data directory has had before."""
        self._waiting: list[tuple[int, Callable[[], None]]] = []
        rpc.listen(TOPIC, Int(UPGRADED_VERSION), self._receive)

    def use(self, level: int) -> None:
        """Raise the data directory's format version if necessary, so that the formats of feature
        level `level` may be written. Raising it blocks for two fsyncs. Raises OSError,
        DiskFailed, and UnknownRecord for a later release's level, which all end the process."""
        check_known_level(level)
        self._raise(directory_version(level))

    def when_usable(self, level: int, callback: Callable[[], None]) -> None:
        """Call `callback` as soon as the data directory's format version allows writing the storage
        formats of feature level `level`, which may be at once."""
        if self._version >= directory_version(level):
            callback()
        else:
            self._waiting.append((level, callback))

    def connected(self, node: int) -> None:
        """Send this data directory's format version to the newly connected broker `node`. It goes
        over the connection for Raft appends and snapshots, so that it arrives before any data in a
        newer format."""
        if self._version:
            self._engine.send_app_frame(node, encode_notice(TOPIC, self._version), bulk=True)

    def _receive(self, sender: ReplicaId, version: int) -> None:
        self._raise(min(version, directory_version(LEVEL_MAX)))

    def _raise(self, version: int) -> None:
        if version <= self._version:
            return
        try:
            mark_directory(self._fs, version)
        except OSError as error:
            if not self.is_opening:
                raise
            # A broker with a full disk must start. Its next start tries again.
            log.warning("cannot record the feature level in meta.properties", error=str(error))
            self._waiting.clear()
        self._version = version
        waiting, self._waiting = self._waiting, []
        for level, callback in waiting:
            self.when_usable(level, callback)
        for node in self._engine.reachability.connected_nodes():
            self.connected(node)
