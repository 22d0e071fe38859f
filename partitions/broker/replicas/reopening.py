"""Opens the logs of offline partition replicas when a broker starts, so that
`raftlog.engine.returning` can decide whether they are intact and may return to service."""

import json
import re
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import cached_property

from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY, Creation
from partitions.broker.replicas.mount import is_unmounted
from partitions.broker.storage import FileCache, PartitionLog
from partitions.broker.storage.files import OPEN_FILES_MAX, FileLimits
from partitions.broker.storage.scrub import verify
from partitions.protocol.log_config import LogConfig
from raftlog.engine.returning import retired_by
from raftlog.errors import CorruptLog, Inaccessible
from raftlog.seams import FileSystem
from raftlog.storage import GroupLog
from raftlog.wal.wal import RecoveredGroup

RECOVERY_LOG = "recovery.log"
_BASE = re.compile(r"/(\d{20})\.")


class PartitionReopener:
    """Opens and verifies the logs of this broker's offline partition replicas at start-up, so that
    `raftlog.engine.returning` can decide whether they may return to service. It implements that
    module's `Reopener`."""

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

        The broker would otherwise create new logs in the empty mount point for partitions that have
        no checkpoint yet, and mounting the disk would hide those logs.
        """
        if self.is_unmounted:
            raise Inaccessible(
                f"{PARTITIONS_DIRECTORY}/ has none of its directories: No such file or directory. "
                "Is its disk mounted? Mount it, then start again"
            )

    def path(self, group: int, known: RecoveredGroup) -> str:
        """Return the directory of a Raft group's replica. Raises CorruptLog if the replica's disk
        is not mounted, or if a forced recovery from the loss of a majority has excluded the replica
        for good."""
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
        """The partitions, as `topic:partition`, whose replicas on this broker must never run again,
        because a forced recovery from the loss of a majority has excluded them.

        They are read from the file `recovery.log`, since earlier releases did not mark such a
        replica if it was offline already.
        """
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
        """Open an offline partition's log on `fs`, up to its checkpoint (the last position recorded
        as durable), or with `whole` up to its last intact entry."""
        creation = Creation.decode(known.creation)
        config = self._config(creation.topic)
        files = FileCache(fs, FileLimits(pinned=OPEN_FILES_MAX))
        return creation.open_log(fs, group, known, config, files, whole=whole)

    def verify(self, log: GroupLog, reason: str) -> None:
        """Read an offline replica's whole log, and raise CorruptLog if it is damaged.

        `reason` says why the replica went offline. If it names a file, that file is read first, so
        that not every start reads a large log only to find the same damage.
        """
        assert isinstance(log, PartitionLog)
        if named := _BASE.search(reason):
            verify(log, int(named[1]), log.file_at(int(named[1])).end_offset)
        verify(log)
