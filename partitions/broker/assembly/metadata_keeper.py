"""Opens the metadata log when the broker starts. While the write-ahead log is replayed, it tracks
which settings each topic had at each entry."""

from collections.abc import Mapping

from metadata.cluster.logged_settings import LoggedSettings
from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from metadata.cluster.quorum.replica import MetadataReplica
from raftlog.engine import Engine, StateMachines
from raftlog.engine.opening import Known
from raftlog.seams import FileSystem
from raftlog.storage import GroupLog
from raftlog.types import METADATA_GROUP, Configuration, Entry
from raftlog.wal.wal import Recovered


class MetadataKeeper(StateMachines):
    """Opens the metadata log when the broker starts, and replays its entries from the write-ahead
    log. It updates `logged`, a record of the topics' settings, as it goes.

    The write-ahead log has the entries of all Raft groups in the order in which they were written.
    So when a partition's batch is replayed, `logged` has the settings with which it was first
    appended.
    """

    def __init__(
        self,
        fs: FileSystem,
        metadata: MetadataReplica,
        initial_voters: Configuration,
        recovered: Recovered,
        logged: LoggedSettings,
    ) -> None:
        machines = {METADATA_GROUP: metadata}
        super().__init__(fs, machines, initial_voters, directory=STATE_DIRECTORIES.__getitem__)
        self._metadata = metadata
        self._recovered = recovered
        self._logged = logged

    def open(self, engine: Engine, known: Known) -> Mapping[int, GroupLog]:
        logs = super().open(engine, known)
        self._logged.begin(self._metadata.image)
        for entries in self._metadata.unapplied():
            self._logged.add(entries)
        if any(each.offline for each in self._recovered.groups.values()):
            # A replica that returns gets its entries before the replay, so read ahead for it.
            ends = {group: log.last() for group, log in logs.items() if group in known}
            self._recovered.replay(ends, lambda group, entries: self._logged.add(entries))
        return logs

    def replay(self, group: int, entries: list[Entry]) -> None:
        super().replay(group, entries)
        self._logged.add(entries)
