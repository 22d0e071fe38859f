"""Holds this broker's replicas, and takes each from its creation to its removal.

`startup` recovers them, and `assignments` decides which ones should exist. A replica is in one of
four states:

| State     | Kept in                        | Meaning                                      |
|-----------|--------------------------------|----------------------------------------------|
| postponed | `postponed`                    | its files wait for disk space                |
| created   | `replicas`                     | it has files; its creation is not durable    |
| running   | `replicas` and `_by_partition` | its Raft group runs                          |
| offline   | `offline`                      | its files are damaged or out of reach        |

Only the manager changes these tables. Others read them, and call its methods.

The write-ahead log decides which replicas exist. A Raft group starts only when its creation is
durable there, and its files are deleted only when its removal is. So a crash in between leaves at
most an orphaned directory, which the next start removes.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

import structlog

from metadata.cluster.feature_levels import COMPACTION, LARGE_DATA, LEADER_CLOCK
from metadata.cluster.image import MetadataImage, Partition
from metadata.cluster.settings import BrokerLayers, TopicConfig
from partitions.broker.replicas.arrival_clock import ArrivalClock
from partitions.broker.replicas.catch_up import CatchUp
from partitions.broker.replicas.creation import (
    Creation,
    PostponedReplica,
    lacks_space,
)
from partitions.broker.replicas.directories import sync_files
from partitions.broker.replicas.disk_usage import disk_usage, segments_bytes
from partitions.broker.replicas.full_disk import DiskGuard, DiskSpace
from partitions.broker.replicas.interface import DiskUsage
from partitions.broker.replicas.min_insync import InsyncGate, Isr, with_reachable_minimum
from partitions.broker.replicas.offline import OfflineReplica, report
from partitions.broker.replicas.postponement import Postponement
from partitions.broker.replicas.preferred_leaders import PreferredLeaders
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.settings import ReplicaConfigs, ReplicaSettings
from partitions.broker.replicas.traffic import ReplicaTraffic
from partitions.broker.storage import FileCache, FileLimits, PartitionLog
from partitions.broker.storage.readers.pool import ReadPool
from partitions.broker.storage.remote.reader import RemoteReader
from partitions.broker.storage.tables.cache import TableCache
from partitions.object_stores.seam import ObjectStore
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from raftlog.core import members_of
from raftlog.engine import Engine, Group
from raftlog.errors import CorruptLog
from raftlog.messages import Message
from raftlog.seams import FileSystem
from raftlog.types import HardState, ReplicaId

log = structlog.get_logger()


class ReplicaManager:
    """Owns a broker's replicas, and finds them by Raft group or by topic id and partition."""

    def __init__(
        self,
        *,
        engine: Engine,
        fs: FileSystem,
        settings: ReplicaSettings,
        file_limits: FileLimits,
        objects: ObjectStore,
        isr: Isr,
        image: Callable[[], MetadataImage],
        layers: Callable[[], BrokerLayers],
        led: Callable[[int, int, bool], None],
        on_leadership: Callable[[PartitionReplica], None],
        fail: Callable[[str], None],
    ) -> None:
        """Set up the manager, with these callbacks into the broker:

        - `led(group, term, leads)` is called for every leadership that is confirmed here, and when
          one ends without a successor.
        - `on_leadership(replica)` is called when a leadership is confirmed here, and when it is
          lost.
        - `fail(reason)` ends the broker.
        """
        self._engine = engine
        self._fs = fs
        reactor = self._reactor = engine.reactor
        me = self._me = engine.me
        self._file_limits = file_limits
        self.readers = ReadPool(fs, reactor, file_limits.bound(settings.reads))
        self.remote = RemoteReader(reactor, self.readers.budget, objects, settings.remote)
        tables = TableCache(
            limit_bytes=settings.table_cache_bytes,
            has_catalogs=lambda: image().feature_level >= LARGE_DATA,
        )
        self._files = FileCache(fs, file_limits, self.readers, remote=self.remote, tables=tables)
        self.remover = self._files.use_background(reactor)
        engine.write_back.limit_bytes = file_limits.unsynced_bytes
        self._insync = InsyncGate(reactor, engine.reachability.serves, isr, settings.lag_max_us)
        self.configs = ReplicaConfigs(
            settings=settings, layers=layers, segment_bytes_max=file_limits.segment_bytes
        )
        self._guard = DiskGuard(
            fs, reactor, settings.directory, settings.free_bytes_min, _log_replication, fail
        )
        self.arrival_clock = ArrivalClock(reactor)
        self._guard.attach(engine)
        self._guard.start_bytes = engine.wal.segment_bytes
        self.preferred = PreferredLeaders(
            engine,
            reactor,
            self._running_groups,
            self._preferred_replica,
            settings.rebalance_interval_us,
        )
        self.catch_up = CatchUp(me.node, engine.groups, settings.catch_up)
        self._image = image
        self._led = led
        self._on_leadership = on_leadership
        self._replicas: dict[int, PartitionReplica] = {}
        self._by_partition: dict[tuple[bytes, int], PartitionReplica] = {}
        self._offline: dict[int, OfflineReplica] = {}
        self._postponed: dict[int, PostponedReplica] = {}
        self.replicas: Final[Mapping[int, PartitionReplica]] = self._replicas
        """The created and the running replicas, by Raft group."""
        self.offline: Final[Mapping[int, OfflineReplica]] = self._offline
        """By Raft group; these are not in `replicas`."""
        self.postponed: Final[Mapping[int, PostponedReplica]] = self._postponed
        """Replicas whose files wait for disk space, by Raft group, the oldest first."""
        self._postponement = Postponement(fs=fs, guard=self._guard, directory=settings.directory)
        self.on_assignment: Callable[[PartitionReplica, Partition | None], None] = (
            lambda replica, partition: None
        )
        """Called when the assignment of a partition led here changes, and when a leadership is
        gained or lost."""
        self.on_running: Callable[[PartitionReplica], None] = lambda replica: None
        """Called when a replica's Raft group has started."""
        self.on_deleted: Callable[[int], None] = lambda group: None
        """Called when a directory is deleted. Its replica may have been assigned again since."""
        self._removing: Counter[int] = Counter()
        """The pending deletions of each Raft group's directory. Its replica cannot be created again
        until they are done."""
        self._guard.on_space = self._create_postponed
        self.former_traffic = ReplicaTraffic()
        """The traffic of deleted and offline replicas, so that the broker's totals never fall."""

    def start_timers(self) -> None:
        """Start to check the disk, and to transfer leaderships to preferred replicas if enabled."""
        self._guard.start()
        self.preferred.start()

    def reconfigure(self, settings: ReplicaSettings) -> None:
        """Apply changed broker settings to what all replicas share."""
        self.configs.settings = settings
        self._files.tables.limit_bytes = settings.table_cache_bytes
        self._guard.set_minimum(settings.free_bytes_min)
        self.preferred.set_interval(settings.rebalance_interval_us)
        self.catch_up.configure(settings.catch_up)
        self.readers.limits = self._file_limits.bound(settings.reads)
        self.remote.limits = settings.remote

    # --- the state of replicas

    def replica(self, topic_id: bytes, partition: int) -> PartitionReplica | None:
        """Return this broker's running replica of a partition, or None if it has none."""
        return self._by_partition.get((topic_id, partition))

    def holds(self, group: int) -> bool:
        """Return whether this broker has a replica of `group`, in any of the four states."""
        return group in self.replicas or group in self.offline or group in self.postponed

    def is_removing(self, group: int) -> bool:
        """Return whether the directory of a removed replica of `group` is still being deleted."""
        return group in self._removing

    def running(self) -> list[PartitionReplica]:
        """Return the replicas whose Raft group is running."""
        return list(self._by_partition.values())

    def is_running(self, replica: PartitionReplica) -> bool:
        """Return whether the replica's Raft group has started, and is not deleted or offline."""
        return self._by_partition.get((replica.topic_id, replica.partition)) is replica

    def is_steady(self, replica: PartitionReplica) -> bool:
        """Return whether the replica runs, and no snapshot is about to replace its files."""
        return self.is_running(replica) and replica.group_handle.pause.is_running

    def is_offline(self, group: int, replica: ReplicaId | None = None) -> bool:
        """Return whether `replica` of `group` is offline; by default this broker's own.

        If this broker leads the group, a replica that is not a member of it counts as offline too.
        An assigned replica may not have been added yet, or a forced recovery from the loss of a
        majority may have removed it. Replicas that a reassignment adds or removes are exempt.
        """
        led = self.replicas.get(group)
        if replica is not None and led is not None and led.is_leader:
            if replica not in members_of(led.group_handle.node.configuration):
                part = self._image().partition(led.topic_id, led.partition)
                if part is None or replica not in part.adding + part.removing:
                    return True
        return self._engine.reachability.is_offline(replica or self._me, group)

    def is_connected(self, replica: ReplicaId) -> bool:
        """Return whether `replica` is on this broker, or on one that is connected and responds."""
        return self._engine.reachability.hears(replica)

    @property
    def offline_version(self) -> int:
        """A counter that changes whenever a result of `is_offline` or `is_connected` changes."""
        return self._engine.reachability.version

    def unheard(self, groups: Iterable[int], now_us: int) -> set[int]:
        """Return those of the led `groups` that may have elected another leader unnoticed.

        Their followers have been silent for long enough.
        """
        reach, running = self._engine.reachability, self.replicas
        if reach.hears_all(now_us):
            return set()
        return reach.unheard([running[it].group_handle for it in groups if it in running], now_us)

    def has_joined(self, group: int, assignment_epoch: int) -> bool:
        """Return whether a reassigning leader may add this broker's replica to the group now.

        The replica must be running for `assignment_epoch` or a later assignment, and must fit
        within the limit on replicas that catch up at once. After True, it is not deleted unless a
        still later assignment is completed without it.
        """
        found = self._image().group(group)
        running = group in self.replicas and group in self._engine.groups
        if not running or found is None or found[2].assignment_epoch < assignment_epoch:
            return False
        return self.catch_up.admits(group, self._reactor.now_us())

    def min_insync(self, image: MetadataImage, topic: str) -> int:
        """Return a topic's setting `min.insync.replicas`, also if it has no replica here."""
        return self.configs.of_topic(image, topic).min_insync_replicas

    @property
    def may_compact(self) -> bool:
        """Whether the feature level says that all brokers can read compacted files."""
        return self._image().feature_level >= COMPACTION

    @property
    def has_leader_clock(self) -> bool:
        """Whether the feature level allows the leader's clock in logs, and TIMES in sidecars."""
        return self._image().feature_level >= LEADER_CLOCK

    # --- the disk

    @property
    def disk(self) -> DiskGuard:
        return self._guard

    @property
    def files(self) -> FileCache:
        """The cache of open files that the logs of all replicas share."""
        return self._files

    def disk_usage(self) -> DiskUsage:
        """Raises OSError if the file system cannot be read."""
        return disk_usage(self._fs, self.replicas.values(), self.offline.values())

    def disk_space(self) -> DiskSpace:
        """Return the space on the fullest file system. Raises OSError if it cannot be read."""
        return self._guard.space()

    def watch_disk(self, changed: Callable[[], None]) -> None:
        """Call `changed` whenever `disk_nearly_full` or `disk.full` changes."""
        self._guard.on_low = changed

    @property
    def disk_nearly_full(self) -> bool:
        """Whether clients' writes are refused for lack of space."""
        return self._guard.low

    @property
    def is_deleting(self) -> bool:
        """Whether the files of removed replicas are still being deleted."""
        return bool(self._removing)

    @property
    def is_unmounted(self) -> bool:
        """Whether replicas are offline because their disk seemed unmounted at the start."""
        return bool(self._postponement.unmounted)

    def has_space(self, group: Group, message: Message, size: int) -> bool:
        """Return whether the disk can take the `size` bytes of a leader's message."""
        replica = self.replicas.get(group.id)
        has_joined = replica is not None and replica.creation.joined_after is not None
        is_new = has_joined and group.node.is_learner
        is_internal = replica is not None and replica.topic in INTERNAL_TOPICS
        has_dead_letters = (
            replica is not None and replica.config.errors_deadletterqueue_group_enable
        )
        return self._guard.takes_message(
            message, size, is_new=is_new, is_internal=is_internal, has_dead_letters=has_dead_letters
        )

    def erase_wal(self) -> None:
        """Soon overwrite the copies of all present records in the write-ahead log."""
        self._engine.erase_wal()

    def checkpoint(self, replica: PartitionReplica) -> None:
        """Sync a replica's files soon."""
        self._engine.checkpoint(replica.group_handle)

    # --- creation

    def create(self, group: int, wanted: PostponedReplica) -> bool:
        """Create a replica's files, and start its Raft group once the creation is durable.

        Return False if that has to be postponed, for example because the disk is full or not
        mounted.
        """
        creation, config, hard_state = wanted
        if obstacle := self._postponement.obstacle(creation):
            self.postpone(group, wanted, obstacle)
            return False
        try:
            partition_log = creation.open_log(
                self._fs, group, None, self.configs.of_log(config), self._files
            )
        except CorruptLog as error:
            self.found_offline(group, creation, str(error))
            return True
        except OSError as error:
            if not lacks_space(error):
                raise
            self.postpone(group, wanted, str(error))
            return False
        replica = self.new_replica(creation, partition_log, config)
        self._replicas[group] = replica
        self._engine.after_durable(lambda: self._created(group, replica, creation, hard_state))
        return True

    def new_replica(
        self, creation: Creation, partition_log: PartitionLog, config: TopicConfig
    ) -> PartitionReplica:
        """Return a replica on an open log. It does nothing until it is passed to `run`."""
        return PartitionReplica(
            creation,
            partition_log,
            config,
            self._reactor,
            self._insync,
            self._guard,
            self.arrival_clock,
            self._leadership,
            self._went_offline,
            acknowledges_early=self.configs.settings.acknowledges_early,
        )

    def _created(
        self, group: int, replica: PartitionReplica, creation: Creation, hard_state: HardState
    ) -> None:
        if self.replicas.get(group) is not replica:
            return  # deleted in the meantime
        self.run(group, replica, hard_state)
        # The first voter that is not draining campaigns at once, so that a new partition need not
        # wait for an election timeout.
        drains = self._engine.reachability.drains
        if next((v for v in creation.voters if not drains(v.node)), None) == self._me:
            replica.group_handle.campaign(self._reactor.now_us())

    def run(self, group: int, replica: PartitionReplica, hard_state: HardState) -> None:
        """Start the Raft group of a replica whose creation is durable."""
        replica.group_handle = self._engine.add_group(
            group, replica.log, replica, hard_state, joined_after=replica.creation.joined_after
        )
        self.catch_up.limit(replica.group_handle, replica.partition, replica.config)
        self._replicas[group] = replica
        self._by_partition[(replica.topic_id, replica.partition)] = replica
        self.on_running(replica)

    # --- postponed replicas

    def obstacle_at_start(self, creation: Creation) -> str | None:
        """Return why a recovered replica that has never stored anything has to wait, or None."""
        return self._postponement.obstacle_at_start(creation)

    def postpone(self, group: int, wanted: PostponedReplica, reason: str) -> None:
        """Keep a replica without files until the disk can take them."""
        if not self._postponed:
            self._postponement.report(wanted.creation, reason)
        self._postponed[group] = wanted

    def configure_postponed(self, group: int, config: TopicConfig) -> None:
        """Replace the settings with which the postponed replica of `group` will be created."""
        self._postponed[group] = self._postponed[group]._replace(config=config)

    def _create_postponed(self) -> None:
        """Create the postponed replicas in their order, until one has to wait again."""
        if not self._postponed:
            return
        waiting = list(self._postponed.items())
        for group, wanted in waiting:
            if not self.create(group, wanted):
                return
            del self._postponed[group]
        log.warning("postponed partitions created", made=len(waiting))

    # --- offline replicas

    def found_unmounted(self, groups: Iterable[int]) -> None:
        """Note that the disk of these replicas is missing. New ones wait until all are removed."""
        self._postponement.unmounted.update(groups)

    def found_offline(self, group: int, creation: Creation, reason: str) -> None:
        """Take a replica offline whose Raft group has not started."""
        path = creation.path(group)
        sync_files(self._files.fs, path)
        size = segments_bytes(self._fs, path)
        topic_id, topic, number, *_ = creation
        self._set_offline(OfflineReplica(group, topic, topic_id, number, path, size, reason))
        self._engine.add_offline(group, reason)

    def _went_offline(self, replica: PartitionReplica, reason: str) -> None:
        group, path = replica.group, replica.log.path
        del self._replicas[group], self._by_partition[(replica.topic_id, replica.partition)]
        self.former_traffic.add(replica.traffic)
        topic, topic_id, number = replica.topic, replica.topic_id, replica.partition
        size = replica.log.size_bytes
        self._set_offline(OfflineReplica(group, topic, topic_id, number, path, size, reason))

    def _set_offline(self, replica: OfflineReplica) -> None:
        self._offline[replica.group] = replica
        report(replica, self.configs.settings.directory)

    def replace_rewound(self, group: int) -> None:
        """Replace a replica that has entries which a restore from snapshots gave up.

        It must already be durably marked offline, and its successor begins empty.

        The files are deleted first. Until the write-ahead log records the new replica, each start
        repeats the replacement.
        """
        offline = self.offline.get(group)
        if offline is not None:
            self.remover.add_directory(offline.path, partial(self._restart, offline))

    def _restart(self, offline: OfflineReplica) -> None:
        """Create an empty replica in place of the rewound `offline`, whose files are deleted.

        It does not vote before it has received an entry from the present leader.
        """
        group, wal = offline.group, self._engine.wal
        if self.offline.get(group) is not offline:
            return  # deleted in the meantime
        del self._offline[group]
        creation = Creation.decode(wal.creation(group))._replace(joined_after=wal.term(group) - 1)
        hard_state = self._engine.restart_group(group, creation.encode())
        config = self.configs.of_topic(self._image(), creation.topic)
        if (found := self._image().group(group)) is not None:
            config = with_reachable_minimum(config, found[2])
        self.create(group, PostponedReplica(creation, config, hard_state))

    # --- removal

    def remove(self, group: int) -> None:
        """Remove this broker's replica of `group`, in whatever state, if it has one."""
        if not self.holds(group):
            return
        postponed = self._postponed.pop(group, None)
        if postponed is not None:
            self._engine.remove_group(group)
            self.delete_later(group, postponed.creation.path(group))
            return
        offline = self._offline.pop(group, None)
        if offline is not None:
            self._engine.remove_group(group)
            self.delete_later(group, offline.path)
            self._postponement.offline_removed(group)
            return
        replica = self._replicas.pop(group)
        self._by_partition.pop((replica.topic_id, replica.partition), None)
        self._engine.remove_group(group)
        replica.retire()
        self.former_traffic.add(replica.traffic)
        replica.log.close()
        self.delete_later(group, replica.log.path)

    def remove_again(self, replica: PartitionReplica) -> None:
        """Delete a removed replica's directory again: a running compaction may have added files."""
        group = replica.group
        if not self.holds(group):
            self.delete_later(group, replica.log.path)

    def delete_later(self, group: int, path: str) -> None:
        """Delete a replica's directory in the background, once its group's removal is durable.

        If the files went first, a crash would leave a known group without its files. The
        write-ahead log is erased also if the replica has only moved away: this broker would take no
        part in a later deletion or compaction.
        """
        self.erase_wal()
        self._removing[group] += 1
        done = partial(self._removed, group)
        self._engine.after_durable(partial(self.remover.add_directory, path, done))

    def _removed(self, group: int) -> None:
        self._removing[group] -= 1
        if not self._removing[group]:
            del self._removing[group]
        self.on_deleted(group)

    # --- leadership

    def _leadership(self, replica: PartitionReplica) -> None:
        image = self._image()
        found = image.group(replica.group)
        # A deleted partition has left the table of leaders, and must not get a row there again.
        if found is not None or replica.group >= image.next_group_id:
            if replica.is_leader:
                self._led(replica.group, replica.leader_epoch, True)
                self.preferred.elected(replica.group_handle)
            elif replica.group_handle.node.term == replica.leader_epoch:
                self._led(replica.group, replica.leader_epoch, False)
        self._on_leadership(replica)
        self.on_assignment(replica, None if found is None else found[2])

    def _running_groups(self) -> list[Group]:
        return [replica.group_handle for replica in self._by_partition.values()]

    def _preferred_replica(self, group: int) -> ReplicaId | None:
        found = self._image().group(group)
        return None if found is None else found[2].replicas[0]


def _log_replication(is_stopped: bool) -> None:
    log.warning("disk too full to replicate" if is_stopped else "disk has space to replicate again")
