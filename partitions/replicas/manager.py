"""Creates and removes this broker's replicas to match the metadata image.

A partition whose assignment contains this broker's (node, directory) gets a replica. Peers cannot
create or remove replicas. A replica is in one of four states:

| State     | Kept in                        | Meaning                                      |
|-----------|--------------------------------|----------------------------------------------|
| postponed | `postponed`                    | its files wait for disk space                |
| created   | `replicas`                     | it has files; its creation is not durable    |
| running   | `replicas` and `_by_partition` | its Raft group runs                          |
| offline   | `offline`                      | its files are damaged or out of reach        |

The write-ahead log decides which replicas exist. A Raft group starts only when its creation is
durable there, and its files are deleted only when its removal is. So a crash in between leaves at
most an orphaned directory, which the next start removes.
"""

from __future__ import annotations

import errno
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import cache, lru_cache, partial
from typing import NamedTuple

import structlog

from metadata.cluster.feature_levels import COMPACTION, LARGE_DATA, LEADER_CLOCK
from metadata.cluster.image import ImageDelta, MetadataImage, Partition, Topic
from metadata.cluster.records import ConfigResourceType
from metadata.quorum.groups import STATE_DIRECTORIES
from metadata.settings import BrokerLayers, TopicConfig, topic_config
from metadata.settings.kinds import DELAY_TOPIC
from metadata.settings.tiering import restored_offsets
from partitions.internal_topics import INTERNAL_TOPICS
from partitions.object_stores.seam import ObjectStore
from partitions.replicas.catch_up import CatchUp, CatchUpSettings
from partitions.replicas.creation import (
    PARTITIONS_DIRECTORY,
    Creation,
    CreationTurns,
    PostponedReplica,
    lacks_space,
    was_never_written,
)
from partitions.replicas.directories import orphans, sync_files
from partitions.replicas.disk_usage import disk_usage, segments_bytes
from partitions.replicas.full_disk import REPLICA_BYTES, DiskGuard, DiskSpace
from partitions.replicas.interface import DiskUsage
from partitions.replicas.min_insync import LAG_TIME_US, InsyncGate, Isr, with_reachable_minimum
from partitions.replicas.mount import mark_mounted
from partitions.replicas.offline import OfflineReplica, report
from partitions.replicas.preferred_leaders import PreferredLeaders
from partitions.replicas.reopening import PartitionReopener
from partitions.replicas.replica import PartitionReplica
from partitions.replicas.sweep import Sweep
from partitions.replicas.traffic import ReplicaTraffic
from partitions.storage import FileCache, FileLimits, LogConfig, PartitionLog, rolling
from partitions.storage.readers.pool import ReadLimits, ReadPool
from partitions.storage.remote.reader import RemoteLimits, RemoteReader
from partitions.storage.tables.cache import CACHE_BYTES, TableCache
from raftlog.core import members_of
from raftlog.engine import Engine, Group
from raftlog.engine.opening import Known
from raftlog.errors import CorruptLog, OfflineCause, OfflineReason, cause_of
from raftlog.messages import Message
from raftlog.seams import FileSystem
from raftlog.types import NO_HARD_STATE, Entry, HardState, ReplicaId
from raftlog.wal.wal import RecoveredGroup

TERM_STEP = 100
STEPPED_TERMS = 2_000_000
"""Less than the jump of terms that `is_later_history` takes for a forced recovery."""
log = structlog.get_logger()

_UNMOUNTED = (
    "the disk of the partitions seems not to be mounted, and would hide this replica later. Mount "
    "it and restart. If it is lost, remove the offline replicas with `quorate broker re-replicate`"
)
_NEARLY_FULL = "the disk is nearly full (log.dirs.free.bytes.min)"
_FEW_INODES = "the disk has too few free inodes (`df -i`)"
LOG_CONFIGS_KEPT = 256
"""Cached so that partitions with equal settings share one `LogConfig`."""


class ReplicaSettings(NamedTuple):
    """The broker settings that replicas use."""

    directory: str = "log.dirs"
    """The data directory's name, for messages."""
    free_bytes_min: int = 0
    """Clients' writes are refused when the data directory's disk has fewer free bytes than this
    (`log.dirs.free.bytes.min`)."""
    producer_expiration_ms: int = 24 * 3600 * 1000
    rebalance_interval_us: int = 0
    """How often leaderships are transferred to preferred replicas; 0 for never."""
    catch_up: CatchUpSettings = CatchUpSettings()
    table_cache_bytes: int = CACHE_BYTES
    reads: ReadLimits = ReadLimits()
    remote: RemoteLimits = RemoteLimits()
    lag_max_us: int = LAG_TIME_US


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
        is_current: Callable[[], bool],
        led: Callable[[int, int, bool], None],
        on_leadership: Callable[[PartitionReplica], None],
        fail: Callable[[str], None],
        first_term: int = 0,
        staggers_terms: bool = False,
    ) -> None:
        """Set up the manager, with these callbacks into the broker:

        - `led(group, term, leads)` is called for every leadership that is confirmed here, and when
          one ends without a successor.
        - `on_leadership(replica)` is called when a leadership is confirmed here, and when it is
          lost.
        - `is_current()` tells whether the image includes everything that was committed before this
          process started.
        - `fail(reason)` ends the broker.

        New Raft groups begin with `first_term`, or a later one. With `staggers_terms`, each begins
        above the earlier groups: librdkafka ignores a recreated topic with a lower leader epoch.
        """
        self._first_term = first_term
        self._term_step = TERM_STEP if staggers_terms else 0
        self._engine = engine
        self._fs = fs
        reactor = self._reactor = engine.reactor
        me = self._me = engine.me
        self._file_limits = file_limits
        self._segment_bytes_max = file_limits.segment_bytes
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
        self._settings = settings
        self._guard = DiskGuard(
            fs, reactor, settings.directory, settings.free_bytes_min, _log_replication, fail
        )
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
        self._layers = layers
        self._led = led
        self._on_leadership = on_leadership
        self._opened: dict[int, PartitionReplica] = {}
        """During the start, the recovered replicas whose Raft group is not running yet."""
        self._logged: Callable[[str], TopicConfig] | None = None
        self._starting_configs: dict[str, tuple[TopicConfig, TopicConfig, LogConfig]] = {}
        """During the start, each topic's two inputs of `_starting_log_config`, and its result."""
        self._unmounted: set[int] = set()
        """The replicas that are offline because the disk of the partitions is missing."""
        self._were_offline: set[int] = set()
        self.replicas: dict[int, PartitionReplica] = {}
        self._by_partition: dict[tuple[bytes, int], PartitionReplica] = {}
        self.offline: dict[int, OfflineReplica] = {}
        """By Raft group; these are not in `replicas`."""
        self.postponed: dict[int, PostponedReplica] = {}
        """Replicas whose files wait for disk space, by Raft group."""
        self.on_assignment: Callable[[PartitionReplica, Partition | None], None] = (
            lambda replica, partition: None
        )
        """Called when the assignment of a partition led here changes, and when a leadership is
        gained or lost."""
        self.on_delay_replica: Callable[[PartitionReplica], None] = lambda replica: None
        """Called for each running replica of a delay topic, possibly more than once."""
        self._is_current, self._was_current = is_current, False
        self._removing: Counter[int] = Counter()
        """The pending deletions of each Raft group's directory. Its replica cannot be created again
        until they are done."""
        self._turns = CreationTurns(engine, reactor, self._consider_again)
        self._retention = Sweep(reactor, "retention", self._retain)
        self._guard.on_space = self._make_up
        self.former_traffic = ReplicaTraffic()
        """The traffic of deleted and offline replicas, so that the broker's totals never fall."""

    def replica(self, topic_id: bytes, partition: int) -> PartitionReplica | None:
        """Return this broker's running replica of a partition, or None if it has none."""
        return self._by_partition.get((topic_id, partition))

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

    def unheard(self, groups: Iterable[int], now_us: int) -> set[int]:
        """Return those of the led `groups` that may have elected another leader unnoticed.

        Their followers have been silent for long enough.
        """
        reach, running = self._engine.reachability, self.replicas
        if reach.hears_all(now_us):
            return set()
        return reach.unheard([running[it].group_handle for it in groups if it in running], now_us)

    def disk_usage(self) -> DiskUsage:
        """Raises OSError if the file system cannot be read."""
        return disk_usage(self._fs, self.replicas.values(), self.offline.values())

    def disk_space(self) -> DiskSpace:
        """Return the space on the fullest file system. Raises OSError if it cannot be read."""
        return self._guard.space()

    @property
    def offline_version(self) -> int:
        """A counter that changes whenever a result of `is_offline` or `is_connected` changes."""
        return self._engine.reachability.version

    def prepare(self) -> None:
        """Durably create the folder that holds the partitions' directories."""
        self._fs.mkdir(PARTITIONS_DIRECTORY)
        self._fs.sync_directory("")

    def start_timers(self) -> None:
        """Start to check the disk, and to transfer leaderships to preferred replicas if enabled."""
        self._guard.start()
        self.preferred.start()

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
        return bool(self._unmounted)

    @property
    def disk(self) -> DiskGuard:
        return self._guard

    def has_space(self, group: Group, message: Message, size: int) -> bool:
        """Return whether the disk can take the `size` bytes of a leader's message."""
        replica = self.replicas.get(group.id)
        has_joined = replica is not None and replica.creation.joined_after is not None
        is_new = has_joined and group.node.is_learner
        is_internal = replica is not None and replica.topic in INTERNAL_TOPICS
        return self._guard.takes_message(message, size, is_new=is_new, is_internal=is_internal)

    @property
    def files(self) -> FileCache:
        """The cache of open files that the logs of all replicas share."""
        return self._files

    def is_running(self, replica: PartitionReplica) -> bool:
        """Return whether the replica's Raft group has started, and is not deleted or offline."""
        return self._by_partition.get((replica.topic_id, replica.partition)) is replica

    def is_steady(self, replica: PartitionReplica) -> bool:
        """Return whether the replica runs, and no snapshot is about to replace its files."""
        return self.is_running(replica) and replica.group_handle.pause.is_running

    def running(self) -> list[PartitionReplica]:
        """Return the replicas whose Raft group is running."""
        return list(self._by_partition.values())

    def _running_groups(self) -> list[Group]:
        return [replica.group_handle for replica in self._by_partition.values()]

    # --- start

    @contextmanager
    def starting(self, logged: Callable[[str], TopicConfig]) -> Iterator[None]:
        """Enclose the opening of the partitions' logs and the replay of the write-ahead log.

        `logged(topic)` returns a topic's settings as far as the metadata log has been replayed; see
        `metadata.cluster.logged_settings`.
        """
        self._logged = logged
        yield
        self._logged = None
        self._starting_configs.clear()

    def _starting_log_config(self, topic: str, config: TopicConfig) -> LogConfig:
        """Return a topic's log settings for the start, until `reconcile` replaces them.

        They are those of `config`, which is from the applied cluster metadata. Only the sizes of
        segments and indexes come from later entries of the metadata log, as far as it has been
        replayed.
        """
        assert self._logged is not None
        logged = self._logged(topic)
        known = self._starting_configs.get(topic)
        if known is None or known[0] is not config or known[1] is not logged:
            made = _with_layout(self._log_config(config), self._log_config(logged))
            known = self._starting_configs[topic] = config, logged, made
        return known[2]

    def keeps(self, group: int) -> bool:
        return group not in STATE_DIRECTORIES

    def reopener(self, known: Known) -> PartitionReopener:
        self._were_offline.update([group for group, each in known.items() if each.offline])
        return PartitionReopener(
            self._fs,
            known,
            lambda topic: self._starting_log_config(topic, self._config(self._image(), topic)),
        )

    def open(self, engine: Engine, known: Known) -> dict[int, PartitionLog]:
        """Open the log of every partition that the write-ahead log knows, by Raft group.

        Replicas that are offline or have to be postponed are left out.
        """
        image, directories = self._image(), self.reopener(known)
        self._unmounted = set(known if directories.is_unmounted else ())
        if not directories.is_unmounted:
            mark_mounted(self._fs)
        config_of = cache(partial(self._config, image))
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
                self._postpone(
                    group, PostponedReplica(creation, config, each.hard_state), str(error)
                )
            if reason:
                self._found_offline(group, creation, reason)
        return {group: replica.log for group, replica in self._opened.items()}

    def replay(self, group: int, entries: list[Entry]) -> None:
        """Append entries from the write-ahead log; go offline if they do not continue the log."""
        if group in self.offline:
            return
        replica = self._opened[group]
        replica.log.config = self._starting_log_config(replica.topic, replica.config)
        try:
            replica.log.append(entries)
        except CorruptLog as error:
            self.lost(group, str(error))

    def lost(self, group: int, reason: str) -> None:
        """Take a replica offline at the start: the replay cannot restore all its entries."""
        if group not in self.offline:
            replica = self._opened[group]
            replica.log.close()
            self._found_offline(group, replica.creation, reason)

    def _found_offline(self, group: int, creation: Creation, reason: str) -> None:
        path = creation.path(group)
        sync_files(self._files.fs, path)
        size = segments_bytes(self._fs, path)
        topic_id, topic, number, *_ = creation
        self._set_offline(OfflineReplica(group, topic, topic_id, number, path, size, reason))
        self._engine.add_offline(group, reason)

    def _set_offline(self, replica: OfflineReplica) -> None:
        self.offline[replica.group] = replica
        report(replica, self._settings.directory)

    def _open(
        self, group: int, creation: Creation, recovered: RecoveredGroup, config: TopicConfig
    ) -> PartitionReplica:
        if was_never_written(recovered):
            if self._guard.low:
                self._guard.check()
            is_internal = creation.topic in INTERNAL_TOPICS
            if self._guard.full and not (is_internal and self._guard.takes_internal(REPLICA_BYTES)):
                raise OSError(errno.ENOSPC, _NEARLY_FULL)
            if not self._guard.has_inodes_for_replica(is_internal=is_internal):
                raise OSError(errno.ENOSPC, _FEW_INODES)
        log_config = self._starting_log_config(creation.topic, config)
        partition_log = creation.open_log(self._fs, group, recovered, log_config, self._files)
        return self._add(creation, partition_log, config)

    def start(self, engine: Engine, known: Known) -> None:
        opened, self._opened = self._opened, {}
        for group, each in known.items():
            if cause_of(each.offline) is OfflineCause.REWOUND:
                self.replace_rewound(group)
        now_us, now_ms = self._reactor.now_us(), self._reactor.wall_ms()
        for group, replica in opened.items():
            if group in self.offline:
                continue
            replica.log.config = self._starting_log_config(replica.topic, replica.config)
            self._run(group, replica, known[group].hard_state)
            if (newest_ms := replica.log.segments[-1].max_timestamp) >= 0:
                replica.group_handle.written_us = now_us - 1000 * max(0, now_ms - newest_ms)
            if group in self._were_offline:
                log.info(
                    "offline replica is back", topic=replica.topic, partition=replica.partition
                )

    def remove_orphans(self, known: Iterable[int]) -> None:
        """Remove directories of groups whose creation or removal was interrupted by a crash."""
        for group, path in orphans(self._files.fs, known):
            log.info("removing an orphaned partition directory", name=path.rpartition("/")[2])
            self._delete_later(group, path)

    @property
    def may_compact(self) -> bool:
        """Whether the feature level says that all brokers can read compacted files."""
        return self._image().feature_level >= COMPACTION

    @property
    def has_leader_clock(self) -> bool:
        """Whether the feature level allows the leader's clock in logs, and TIMES in sidecars."""
        return self._image().feature_level >= LEADER_CLOCK

    # --- image

    def image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        """Create, remove and reconfigure replicas after a change of the cluster's metadata."""
        # Nothing was created while the image was outdated, so compare everything once.
        if self._is_current() and not self._was_current:
            self._was_current = True
            self.reconcile(image)
            return
        for topic in delta.topics_deleted:
            for partition in topic.partitions:
                self._remove(partition.group)
        for change in delta.partitions_assigned:
            self._consider(image, change.topic, change.number, change.after)
        changed = {
            each.name for each in delta.configs_changed if each.type is ConfigResourceType.TOPIC
        }
        for name in sorted(changed | {change.topic.name for change in delta.partitions_assigned}):
            self._configure(image, name)

    def reconfigure(self, image: MetadataImage, settings: ReplicaSettings) -> None:
        """Apply changed broker settings, also to every topic, whose defaults they include."""
        self._settings = settings
        self._files.tables.limit_bytes = settings.table_cache_bytes
        self._guard.set_minimum(settings.free_bytes_min)
        self.preferred.set_interval(settings.rebalance_interval_us)
        self.catch_up.configure(settings.catch_up)
        self.readers.limits = self._file_limits.bound(settings.reads)
        self.remote.limits = settings.remote
        for topic in image.topics.values():
            self._configure(image, topic.name)

    def reconcile(self, image: MetadataImage) -> None:
        """Bring all replicas in line with `image`, after a start or after missed changes."""
        held = [*self.replicas, *self.offline, *self.postponed]
        # Group ids only grow. One below `next_group_id` that the image lacks was deleted. A higher
        # one is newer than this image, so its replica must be kept.
        for group in [g for g in held if g < image.next_group_id and not image.group(g)]:
            self._remove(group)
        for topic in image.topics.values():
            for number, partition in enumerate(topic.partitions):
                self._consider(image, topic, number, partition)
            self._configure(image, topic.name)

    def _consider(
        self, image: MetadataImage, topic: Topic, number: int, partition: Partition
    ) -> None:
        group = partition.group
        if group in self.replicas or group in self.offline or group in self.postponed:
            self._check_topic(group, topic)
            self._reassigned(group, partition)
            return
        # A replica that a leader has added exists before the reassignment is complete, and is kept.
        # So one that a complete assignment has, and this disk lacks, has never promised anything.
        is_initial_voter = self._me in (partition.former or partition.replicas)
        if not self._was_current or not (is_initial_voter or self._me in partition.replicas):
            return  # an outdated image may have a replica that was deleted before the restart
        if group in self._removing or not self._turns.admits(group):
            return
        config = with_reachable_minimum(self._config(image, topic.name), partition)
        creation = Creation(topic.topic_id, topic.name, number, partition.initial_voters)
        for offsets in restored_offsets(config.remote_log_restore_offsets)[number : number + 1]:
            creation = creation._replace(restored=offsets)
        if not is_initial_voter:
            creation = creation._replace(voters=(), joined_after=partition.settled_term)
        # A replica that joins may replace a deleted one of this broker, whose votes are forgotten.
        # It starts in the term after the last completed reassignment, with that term's vote spent.
        first_vote = HardState(partition.settled_term + 1, self._me)
        first_term = max(partition.first_term, self._first_term)
        first_term += group * self._term_step % STEPPED_TERMS
        hard_state = HardState(first_term, None) if is_initial_voter else first_vote
        wanted = PostponedReplica(creation, config, hard_state)
        wal = self._engine.wal
        wal.stage_create(group, creation.encode())
        if hard_state != NO_HARD_STATE:
            wal.stage_hard_state(group, hard_state)
        if not wal.last_round:
            # The first entry of an observer's log: existing partition directories show whether the
            # log was lost or is new.
            wal.write_round()
            wal.sync_job()()
        if self.postponed:  # they come first
            self._postpone(group, wanted, "earlier replicas wait for the disk")
        else:
            self._create(group, wanted)

    def _check_topic(self, group: int, topic: Topic) -> None:
        """Stop the replica of `group` if it belongs to another topic than the metadata says.

        That only happens if the metadata was rolled back, as by restoring disks without the
        recovery command, and has reused the group's id. The replica of the forgotten topic keeps
        its files, but must not serve the new one.
        """
        replica, postponed = self.replicas.get(group), self.postponed.get(group)
        if postponed is not None and postponed.creation.topic_id != topic.topic_id:
            self._delete(group)
        elif (
            replica is not None and replica.topic_id != topic.topic_id and self.is_running(replica)
        ):
            text = (
                f"it belongs to a topic that the metadata has forgotten, and its group now to "
                f"{topic.name}. Were the brokers restored from snapshots without `quorate cluster "
                "recover --restored-as`?"
            )
            replica.group_handle.take_offline(OfflineReason(text, OfflineCause.DIVERGED))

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
        del self.offline[group]
        creation = Creation.decode(wal.creation(group))._replace(joined_after=wal.term(group) - 1)
        hard_state = self._engine.restart_group(group, creation.encode())
        config = self._config(self._image(), creation.topic)
        if (found := self._image().group(group)) is not None:
            config = with_reachable_minimum(config, found[2])
        self._create(group, PostponedReplica(creation, config, hard_state))

    def _reassigned(self, group: int, partition: Partition) -> None:
        """React to a possible change in the assignment of a partition with a replica here."""
        replica = self.replicas.get(group)
        # The replica is deleted only when the reassignment is complete (`former` is empty). Until
        # then, the Raft group may still need its log and its vote.
        if self._me not in partition.replicas and not partition.former:
            if self._was_current:  # or the replica may have been assigned again since
                self._remove(group)
        elif replica is not None and replica.is_leader:
            self.on_assignment(replica, partition)
        elif group in self.offline and self._was_current and self._me in partition.adding:
            if self._engine.wal.term(group) <= partition.settled_term:
                self._remove(group)  # it was removed while it was offline; make a new one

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

    def _preferred_replica(self, group: int) -> ReplicaId | None:
        found = self._image().group(group)
        return None if found is None else found[2].replicas[0]

    def _create(self, group: int, wanted: PostponedReplica) -> bool:
        """Create a replica's files, and start its Raft group once the creation is durable.

        Return False if that has to be postponed, for example because the disk is full or not
        mounted.
        """
        creation, config, hard_state = wanted
        if self.is_unmounted:
            self._postpone(group, wanted, _UNMOUNTED)
            return False
        is_internal = creation.topic in INTERNAL_TOPICS
        if not self._guard.has_inodes_for_replica(is_internal=is_internal):
            self._postpone(group, wanted, _FEW_INODES)
            return False
        takes = self._guard.takes_internal if is_internal else self._guard.takes_replicated
        if not takes(REPLICA_BYTES):
            self._postpone(group, wanted, _NEARLY_FULL)
            return False
        try:
            partition_log = creation.open_log(
                self._fs, group, None, self._log_config(config), self._files
            )
        except CorruptLog as error:
            self._found_offline(group, creation, str(error))
            return True
        except OSError as error:
            if not lacks_space(error):
                raise
            self._postpone(group, wanted, str(error))
            return False
        replica = self._add(creation, partition_log, config)
        self.replicas[group] = replica
        self._engine.after_durable(lambda: self._created(group, replica, creation, hard_state))
        return True

    def _postpone(self, group: int, wanted: PostponedReplica, reason: str) -> None:
        if not self.postponed:
            log.error(
                "no disk space for new partitions on this broker",
                directory=self._settings.directory,
                topic=wanted.creation.topic,
                partition=wanted.creation.partition,
                reason=reason,
                action="They are created when there is space; their other replicas run meanwhile",
            )
        self.postponed[group] = wanted

    def _make_up(self) -> None:
        """Create postponed replicas while there is disk space."""
        if not self.postponed:
            return
        waiting = list(self.postponed.items())
        for group, wanted in waiting:
            if not self._create(group, wanted):
                return
            del self.postponed[group]
        log.warning("postponed partitions created", made=len(waiting))

    def _created(
        self, group: int, replica: PartitionReplica, creation: Creation, hard_state: HardState
    ) -> None:
        if self.replicas.get(group) is not replica:
            return  # deleted in the meantime
        self._run(group, replica, hard_state)
        # The first voter that is not draining campaigns at once, so that a new partition need not
        # wait for an election timeout.
        drains = self._engine.reachability.drains
        if next((v for v in creation.voters if not drains(v.node)), None) == self._me:
            replica.group_handle.campaign(self._reactor.now_us())

    def _run(self, group: int, replica: PartitionReplica, hard_state: HardState) -> None:
        replica.group_handle = self._engine.add_group(
            group, replica.log, replica, hard_state, joined_after=replica.creation.joined_after
        )
        self.catch_up.limit(replica.group_handle, replica.partition, replica.config)
        self._register(group, replica)
        self._open_delay_topic(replica)

    def _open_delay_topic(self, replica: PartitionReplica) -> None:
        """Start to index and deliver the replica's records, if it belongs to a delay topic.

        Nothing happens until this broker's metadata has caught up. Outdated metadata may name a
        former target topic, or a former delay topic of the same name.
        """
        if replica.config.kind is DELAY_TOPIC and self._was_current:
            self.on_delay_replica(replica)

    def _remove(self, group: int) -> None:
        if group in self.replicas or group in self.offline or group in self.postponed:
            self._delete(group)

    def _removed(self, group: int) -> None:
        """Note that a directory is deleted; create the replica anew if it was assigned again."""
        self._removing[group] -= 1
        if not self._removing[group]:
            del self._removing[group]
        self._consider_again(group)

    def _consider_again(self, group: int) -> None:
        image = self._image()
        found = image.group(group)
        if found is not None:
            self._consider(image, *found)

    def _delete(self, group: int) -> None:
        postponed = self.postponed.pop(group, None)
        if postponed is not None:
            self._engine.remove_group(group)
            self._delete_later(group, postponed.creation.path(group))
            return
        offline = self.offline.pop(group, None)
        if offline is not None:
            self._engine.remove_group(group)
            self._delete_later(group, offline.path)
            if self._unmounted == {group}:  # Nothing on the missing disk is needed any more.
                mark_mounted(self._fs)
            self._unmounted.discard(group)
            return
        replica = self.replicas.pop(group)
        self._by_partition.pop((replica.topic_id, replica.partition), None)
        self._engine.remove_group(group)
        replica.retire()
        self.former_traffic.add(replica.traffic)
        replica.log.close()
        self._delete_later(group, replica.log.path)

    def _delete_later(self, group: int, path: str) -> None:
        """Delete a replica's directory in the background, once its group's removal is durable.

        If the files went first, a crash would leave a known group without its files.
        """
        self._removing[group] += 1
        done = partial(self._removed, group)
        self._engine.after_durable(partial(self.remover.add_directory, path, done))

    def checkpoint(self, replica: PartitionReplica) -> None:
        """Sync a replica's files soon."""
        self._engine.checkpoint(replica.group_handle)

    def remove_again(self, replica: PartitionReplica) -> None:
        """Delete a removed replica's directory again: a running compaction may have added files."""
        group = replica.group
        if not (group in self.replicas or group in self.offline or group in self.postponed):
            self._delete_later(group, replica.log.path)

    def _configure(self, image: MetadataImage, topic: str) -> None:
        known = image.topic(topic)
        if known is None:
            return
        of_topic = self._config(image, topic)
        log_config = self._log_config(of_topic)
        for partition in known.partitions:
            config = with_reachable_minimum(of_topic, partition)
            postponed = self.postponed.get(partition.group)
            if postponed is not None:
                self.postponed[partition.group] = postponed._replace(config=config)
            replica = self.replicas.get(partition.group)
            if replica is None:
                continue
            replica.log.config = log_config
            if replica.config != config:
                replica.configure(config)
                if partition.group in self._engine.groups:
                    self.catch_up.limit(replica.group_handle, replica.partition, config)
            if partition.group in self._engine.groups:
                self._open_delay_topic(replica)

    # --- helpers

    def min_insync(self, image: MetadataImage, topic: str) -> int:
        """Return a topic's setting `min.insync.replicas`, also if it has no replica here."""
        return self._config(image, topic).min_insync_replicas

    def _config(self, image: MetadataImage, topic: str) -> TopicConfig:
        return topic_config(image.topic_config(topic), self._layers(), topic)

    def _log_config(self, config: TopicConfig) -> LogConfig:
        return _log_config(config, self._settings.producer_expiration_ms, self._segment_bytes_max)

    def _add(
        self, creation: Creation, partition_log: PartitionLog, config: TopicConfig
    ) -> PartitionReplica:
        return PartitionReplica(
            creation,
            partition_log,
            config,
            self._reactor,
            self._insync,
            self._guard,
            self._leadership,
            self._went_offline,
        )

    def _leadership(self, replica: PartitionReplica) -> None:
        if replica.is_leader:
            self._led(replica.group, replica.leader_epoch, True)
            self.preferred.elected(replica.group_handle)
        elif replica.group_handle.node.term == replica.leader_epoch:
            self._led(replica.group, replica.leader_epoch, False)
        found = self._image().group(replica.group)
        self._on_leadership(replica)
        self.on_assignment(replica, None if found is None else found[2])

    def _went_offline(self, replica: PartitionReplica, reason: str) -> None:
        group, path = replica.group, replica.log.path
        del self.replicas[group], self._by_partition[(replica.topic_id, replica.partition)]
        self.former_traffic.add(replica.traffic)
        topic, topic_id, number = replica.topic, replica.topic_id, replica.partition
        size = replica.log.size_bytes
        self._set_offline(OfflineReplica(group, topic, topic_id, number, path, size, reason))

    def _register(self, group: int, replica: PartitionReplica) -> None:
        self.replicas[group] = replica
        self._by_partition[(replica.topic_id, replica.partition)] = replica

    # --- retention

    def enforce_retention(self) -> None:
        """Propose a new log start for every partition led here that exceeds its retention.

        A follower with a full disk cannot receive such a proposal, because it comes after records
        that the follower refuses. So that broker applies retention to its replicas itself, or it
        would never have free space again. The expired segments are removed at once, since an idle
        partition would not reach the sync that normally removes them.
        """
        self._retention.begin(self._by_partition.values())

    def _retain(self, replica: PartitionReplica) -> None:
        if not self.is_running(replica):
            return
        if replica.is_leader or self._guard.full:
            target = replica.log.retention_target(self._reactor.wall_ms(), replica.high_watermark)
            if target is not None:
                target = min(target, replica.kept_from())
            if target is not None and target > replica.log_start_offset:
                replica.trim_to(target)
                if self._guard.full:
                    replica.trim_here(target)
        replica.release_snapshot()
        if replica.log.has_garbage:
            self._engine.checkpoint(replica.group_handle)


def _log_replication(is_stopped: bool) -> None:
    log.warning("disk too full to replicate" if is_stopped else "disk has space to replicate again")


@lru_cache(maxsize=LOG_CONFIGS_KEPT)
def _log_config(
    config: TopicConfig, producer_expiration_ms: int, segment_bytes_max: int
) -> LogConfig:
    return replace(
        rolling.log_config(config),
        segment_bytes=min(config.segment_bytes, segment_bytes_max),
        producer_expiration_ms=producer_expiration_ms,
    )


@lru_cache(maxsize=LOG_CONFIGS_KEPT)
def _with_layout(config: LogConfig, other: LogConfig) -> LogConfig:
    return replace(
        config,
        segment_bytes=other.segment_bytes,
        segment_ms=other.segment_ms,
        index_interval_bytes=other.index_interval_bytes,
    )


__all__ = ["Creation", "ReplicaManager", "ReplicaSettings"]
