"""Marks an embedded store's data directory at feature level 2, so that releases that only know
level 1 refuse to open it.

Such a release would mistake a log entry of a later level for damage, and take the member out of
service for good. So the marker is durable before an entry or a snapshot of level 2 is written. The
store inside a Kafka broker needs no marker of its own, because the cluster's feature level covers
it.
"""

from typing import Final

from metadata.store.state.feature_levels import LEVEL_MIN
from raftlog.disk.properties import UPGRADED_VERSION, mark_directory
from raftlog.errors import Misconfigured
from raftlog.logs import get_logger
from raftlog.seams import FileSystem

log = get_logger()

VERSION: Final = UPGRADED_VERSION
"""The directory's `format.version` once the store's feature level is above 1."""
_SNAPSHOT_LEVEL: Final = slice(5, 6)
"""Where an encoded snapshot has its feature level: after the header's four-byte length and the
first byte of a CBOR list."""


class StoreLevelMarker:
    """Marks the key-value store's data directory as upgraded, so that old releases refuse to open
    it. The mark is written before the replica first stores a log entry or a snapshot in a newer
    format (a feature level above 1).

    Set the replica's `before_command` and `before_snapshot` before it starts. If the mark cannot
    be written, the store's member stops, as after any failed write.
    """

    def __init__(self, fs: FileSystem) -> None:
        self._fs = fs
        self._is_marked = False

    def before_command(self, command: bytes) -> None:
        self._use(command[0])

    def before_snapshot(self, beginning: bytes) -> None:
        self._use(int.from_bytes(beginning[_SNAPSHOT_LEVEL]))

    def _use(self, level: int) -> None:
        if level > LEVEL_MIN and not self._is_marked:
            mark_directory(self._fs, VERSION)
            self._is_marked = True

    def applied(self) -> None:
        """Record in the data directory that the store uses a feature level above 1, now that the
        member has applied an entry of such a level. An earlier release may have written that entry
        without recording it."""
        try:
            self._use(LEVEL_MIN + 1)
        except (OSError, Misconfigured) as error:  # The next write or start tries again.
            log.warning("cannot record the store's feature level", error=str(error))
