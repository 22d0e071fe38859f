"""Opens a broker's replicas at its start, and replays the write-ahead log into them."""

import errno
from collections.abc import Callable, Iterable
from functools import cache, partial

import structlog

from metadata.cluster.image import MetadataImage
from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from metadata.cluster.settings import TopicConfig
from partitions.broker.replicas.creation import (
    PARTITIONS_DIRECTORY,
    Creation,
    PostponedReplica,
    lacks_space,
    was_never_written,
)
from partitions.broker.replicas.directories import orphans
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.mount import mark_mounted
from partitions.broker.replicas.reopening import PartitionReopener
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.settings import with_layout
from partitions.broker.storage import PartitionLog
from partitions.protocol.log_config import LogConfig
from raftlog.engine import Engine
from raftlog.engine.opening import Known
from raftlog.errors import CorruptLog, OfflineCause, cause_of
from raftlog.seams import FileSystem
from raftlog.types import Entry
from raftlog.wal.wal import RecoveredGroup

log = structlog.get_logger()


class PartitionKeeper:
    """The partitions' keeper for one call of `raftlog.engine.opening.open_groups`.

    It hands each recovered replica to the manager: as running, postponed or offline.
    """

    def __init__(
        self,
        *,
        fs: FileSystem,
        manager: ReplicaManager,
        image: Callable[[], MetadataImage],
        logged: Callable[[str], TopicConfig],
    ) -> None:
        """`logged(topic)` returns a topic's settings as far as the metadata log has been replayed;
        see `metadata.cluster.logged_settings`."""
        self._fs = fs
        self._manager = manager
        self._configs = manager.configs
        self._image = image
        self._logged = logged
        self._opened: dict[int, PartitionReplica] = {}
        self._starting_configs: dict[str, tuple[TopicConfig, TopicConfig, LogConfig]] = {}
        """Each topic's two inputs of `_starting_log_config`, and its result."""
        self._were_offline: set[int] = set()

    def prepare(self) -> None:
        """Durably create the folder that holds the partitions' directories."""
        self._fs.mkdir(PARTITIONS_DIRECTORY)
        self._fs.sync_directory("")

    def keeps(self, group: int) -> bool:
        return group not in STATE_DIRECTORIES

    def reopener(self, known: Known) -> PartitionReopener:
        self._were_offline.update([group for group, each in known.items() if each.offline])
        return PartitionReopener(
            self._fs,
            known,
            lambda topic: self._starting_log_config(
                topic, self._configs.of_topic(self._image(), topic)
            ),
        )

    def open(self, engine: Engine, known: Known) -> dict[int, PartitionLog]:
        """Open the log of every partition that the write-ahead log knows, by Raft group.

        Replicas that are offline or have to be postponed are left out.
        """
        image = self._image()
        directories = self.reopener(known)
        if directories.is_unmounted:
            self._manager.found_unmounted(known)
        else:
            mark_mounted(self._fs)
        config_of = cache(partial(self._configs.of_topic, image))
        for group, each in sorted(known.items()):
            creation = Creation.decode(each.creation)
            reason = each.offline
            try:
                if not reason:
                    directories.check_mounted()
                    self._opened[group] = self._open(
                        group, creation, each, config_of(creation.topic)
                    )
            except CorruptLog as error:
                reason = str(error)
            except OSError as error:
                # Only a replica that has never stored anything can safely be left out for now.
                if not lacks_space(error) or not was_never_written(each):
                    raise
                config = config_of(creation.topic)
                self._manager.postpone(
                    group, PostponedReplica(creation, config, each.hard_state), str(error)
                )
            if reason:
                self._manager.found_offline(group, creation, reason)
        return {group: replica.log for group, replica in self._opened.items()}

    def _open(
        self, group: int, creation: Creation, recovered: RecoveredGroup, config: TopicConfig
    ) -> PartitionReplica:
        if was_never_written(recovered):
            if obstacle := self._manager.obstacle_at_start(creation):
                raise OSError(errno.ENOSPC, obstacle)
        log_config = self._starting_log_config(creation.topic, config)
        partition_log = creation.open_log(
            self._fs, group, recovered, log_config, self._manager.files
        )
        return self._manager.new_replica(creation, partition_log, config)

    def replay(self, group: int, entries: list[Entry]) -> None:
        """Append entries from the write-ahead log; go offline if they do not continue the log."""
        if group in self._manager.offline:
            return
        replica = self._opened[group]
        replica.log.config = self._starting_log_config(replica.topic, replica.config)
        try:
            replica.log.append(entries)
        except CorruptLog as error:
            self.lost(group, str(error))

    def lost(self, group: int, reason: str) -> None:
        """Take a replica offline at the start: the replay cannot restore all its entries."""
        if group not in self._manager.offline:
            replica = self._opened[group]
            replica.log.close()
            self._manager.found_offline(group, replica.creation, reason)

    def start(self, engine: Engine, known: Known) -> None:
        for group, each in known.items():
            if cause_of(each.offline) is OfflineCause.REWOUND:
                self._manager.replace_rewound(group)
        now_us = engine.reactor.now_us()
        now_ms = engine.reactor.wall_ms()
        for group, replica in self._opened.items():
            if group in self._manager.offline:
                continue
            replica.log.config = self._starting_log_config(replica.topic, replica.config)
            self._manager.run(group, replica, known[group].hard_state)
            if (newest_ms := replica.log.segments[-1].max_timestamp) >= 0:
                replica.group_handle.written_us = now_us - 1000 * max(0, now_ms - newest_ms)
            if group in self._were_offline:
                log.info(
                    "offline replica is back", topic=replica.topic, partition=replica.partition
                )
        self._opened.clear()

    def remove_orphans(self, known: Iterable[int]) -> None:
        """Remove directories of groups whose creation or removal was interrupted by a crash."""
        for group, path in orphans(self._manager.files.fs, known):
            log.info("removing an orphaned partition directory", name=path.rpartition("/")[2])
            self._manager.delete_later(group, path)

    def _starting_log_config(self, topic: str, config: TopicConfig) -> LogConfig:
        """Return a topic's log settings for the start, until the current metadata replaces them.

        They are those of `config`, which is from the applied cluster metadata. Only the sizes of
        segments and indexes come from later entries of the metadata log, as far as it has been
        replayed.
        """
        logged = self._logged(topic)
        known = self._starting_configs.get(topic)
        if known is None or known[0] is not config or known[1] is not logged:
            made = with_layout(self._configs.of_log(config), self._configs.of_log(logged))
            known = self._starting_configs[topic] = config, logged, made
        return known[2]
