"""Marks the data directory, so that releases without the cluster's feature level refuse it.

Such a release would take the later formats for damage. So the marker is durable before anything of
the level is written here. The metadata log gives the occasion: an entry or a snapshot with the
level arrives. But this broker's metadata may lag, while leaders of partitions already use the
level. So each broker also sends its marker to the others, ahead of all appends and snapshots.

A marker stays, also if the entry that was to raise the level is never committed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import structlog

from metadata.cluster.feature_levels import LEVEL_MAX, directory_version
from metadata.rpc import Rpc, encode_notice
from raftlog.cbor_schema import Int
from raftlog.disk.properties import UPGRADED_VERSION, Properties, mark_directory
from raftlog.engine import Engine
from raftlog.seams import FileSystem
from raftlog.types import ReplicaId

log = structlog.get_logger()

TOPIC: Final = "directory_version"
"""This notice carries the sender's `format.version`. Releases of feature level 7 and below ignore
it."""


class BrokerLevelMarker:
    """Raises `format.version` in this broker's `meta.properties` before formats of a newer feature
    level are written."""

    def __init__(self, fs: FileSystem, properties: Properties, engine: Engine, rpc: Rpc) -> None:
        self._fs = fs
        self._engine = engine
        self._version = properties.format_version if properties.upgraded else 0
        self.is_opening = True
        """This is true during the broker's start, while `use` only gets levels that the directory
        has had before."""
        self._waiting: list[tuple[int, Callable[[], None]]] = []
        rpc.listen(TOPIC, Int(UPGRADED_VERSION), self._receive)

    def use(self, level: int) -> None:
        """Return once formats of `level` may be written. Blocks for two syncs if the marker rises.
        Raises OSError and DiskFailed, which end the process."""
        self._raise(directory_version(level))

    def when_usable(self, level: int, callback: Callable[[], None]) -> None:
        """Call back as soon as formats of `level` may be written, which may be now."""
        if self._version >= directory_version(level):
            callback()
        else:
            self._waiting.append((level, callback))

    def connected(self, node: int) -> None:
        """Send the marker to broker `node` on the connection for appends and snapshots, so that it
        arrives before them."""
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
