"""Opens the logs of offline partitions at a start, for `raftlog.engine.returning`."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import cached_property

from partitions.replicas.creation import PARTITIONS_DIRECTORY, Creation
from partitions.replicas.mount import is_unmounted
from partitions.storage import FileCache, LogConfig, PartitionLog
from partitions.storage.files import OPEN_FILES_MAX, FileLimits
from partitions.storage.scrub import verify
from raftlog.engine.returning import retired_by
from raftlog.errors import CorruptLog, Inaccessible
from raftlog.seams import FileSystem
from raftlog.storage import GroupLog
from raftlog.wal.wal import RecoveredGroup

RECOVERY_LOG = "recovery.log"
_BASE = re.compile(r"/(\d{20})\.")


class PartitionReopener:
    """Gives `raftlog.engine.returning` access to the logs of offline partitions, as a
    `Reopener`."""

    def __init__(
        self,
        fs: FileSystem,
        known: Mapping[int, RecoveredGroup],
        config: Callable[[str], LogConfig],
    ) -> None:
        """`config(topic)` returns the settings of a topic's logs."""
        self.fs = fs
        self._config = config
        self.is_unmounted = is_unmounted(fs, known)

    def check_mounted(self) -> None:
        """Raise Inaccessible if the directories of all partitions are missing, as with an unmounted
        disk.

        Logs without a checkpoint would otherwise be created again below the mount point, and
        mounting the disk would hide them.
        """
        if self.is_unmounted:
            raise Inaccessible(
                f"{PARTITIONS_DIRECTORY}/ has none of its directories: No such file or directory. "
                "Is its disk mounted? Mount it, then start again"
            )

    def path(self, group: int, known: RecoveredGroup) -> str:
        """Return the directory of a Raft group's replica. Raises CorruptLog if a forced recovery
        has retired the replica, or if its disk is not mounted."""
        creation = Creation.decode(known.creation)
        if (
            known.offline
            and not known.is_marked_with_end
            and f"{creation.topic}:{creation.partition}" in self._retired
        ):
            raise CorruptLog(retired_by("its partition"))
        self.check_mounted()
        return creation.path(group)

    @cached_property
    def _retired(self) -> set[str]:
        """The partitions whose replicas a forced recovery has retired, according to `recovery.log`.
        Earlier releases did not mark a replica as retired if it was offline already."""
        if not self.fs.exists(RECOVERY_LOG):
            return set()
        with closing(self.fs.open(RECOVERY_LOG)) as file:
            lines = file.pread(file.size(), 0).splitlines()
        names: set[str] = set()
        for line in lines:
            with suppress(ValueError, TypeError, KeyError):
                names.update(json.loads(line)["retired"])
        return names

    def reopen(self, fs: FileSystem, group: int, known: RecoveredGroup, *, whole: bool) -> GroupLog:
        """Open a partition's log on `fs` at its checkpoint, or with `whole` up to its last intact
        entry."""
        creation = Creation.decode(known.creation)
        config = self._config(creation.topic)
        files = FileCache(fs, FileLimits(pinned=OPEN_FILES_MAX))
        return creation.open_log(fs, group, known, config, files, whole=whole)

    def verify(self, log: GroupLog, reason: str) -> None:
        """Read the whole log, and raise CorruptLog if it is damaged.

        The file that `reason` names is read first, so that not every start reads a large log only
        to find the same damage.
        """
        assert isinstance(log, PartitionLog)
        if named := _BASE.search(reason):
            verify(log, int(named[1]), log.file_at(int(named[1])).end_offset)
        verify(log)
