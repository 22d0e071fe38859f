"""Marks the directory of an embedded store, so that releases of its level 1 refuse it.

They would take a later entry for damage, and take the member out of service for good. So the marker
is durable before an entry or a snapshot of level 2 is written. A broker's store needs none of its
own: the cluster's feature level covers it.
"""

from __future__ import annotations

from typing import Final

from metadata.store.state.feature_levels import LEVEL_MIN
from raftlog.disk.properties import UPGRADED_VERSION, mark_directory
from raftlog.engine import MachineReplica
from raftlog.errors import Misconfigured
from raftlog.logs import get_logger
from raftlog.seams import FileSystem

log = get_logger()

VERSION: Final = UPGRADED_VERSION
"""The `format.version` of a directory at the store's highest level."""
_SNAPSHOT_LEVEL: Final = slice(5, 6)
"""A snapshot begins with the length of its header, CBOR's head of a list, and the level."""


class StoreLevelMarker:
    """Create it before the replica starts. A marker that cannot be written ends the member, as any
    failed write does."""

    def __init__(self, fs: FileSystem, replica: MachineReplica[None]) -> None:
        self._fs = fs
        self._is_marked = False
        replica.before_command = lambda command: self._use(command[0])
        replica.before_snapshot = lambda first: self._use(int.from_bytes(first[_SNAPSHOT_LEVEL]))

    def _use(self, level: int) -> None:
        if level > LEVEL_MIN and not self._is_marked:
            mark_directory(self._fs, VERSION)
            self._is_marked = True

    def applied(self) -> None:
        """A higher level was applied, which an earlier release may have left unmarked."""
        try:
            self._use(LEVEL_MIN + 1)
        except (OSError, Misconfigured) as error:  # The next write or start tries again.
            log.warning("cannot record the store's feature level", error=str(error))
