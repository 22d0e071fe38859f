"""Deliberate bugs in retention: it deletes what it must keep, or a hold never ends. Those that
concern the progress of queues are in `share_groups`."""

from collections.abc import Mapping, Sequence
from typing import Any

from jepsen.mutants.table import Patch, mutant
from metadata.cluster.decisions import configs, queues
from metadata.cluster.settings import retention
from partitions.broker.coordinators.groups.queue_index import QueueIndex
from partitions.broker.coordinators.groups.queue_retention import QueueRetention
from partitions.broker.replicas.arrival_clock import ArrivalClock
from partitions.broker.replicas.full_disk import DiskGuard
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.partition_retention import Hold, HoldReason, Limits
from partitions.broker.replicas.retention import RetentionSweep
from partitions.broker.storage.compaction import periods
from partitions.broker.storage.offset_ages import OffsetAges
from partitions.protocol.internal_topics import INTERNAL_TOPICS


@mutant()
def protect_queues_only_once_read(patch: Patch) -> None:
    """Plant a bug: a new queue is not recorded until its first worker comes."""
    alter = queues.alter_queue
    patch.setattr(queues, "follow_creation", lambda image, name, topic_id: [])
    patch.setattr(
        queues, "alter_queue", lambda image, group, added, removed: alter(image, group, (), removed)
    )


@mutant()
def keep_queues_without_dead_letters(patch: Patch) -> None:
    """Plant a bug: a queue holds back retention after its dead-letter topic is unset."""
    follow = queues.follow_settings

    def only_beginnings(*arguments: Any) -> list[Any]:
        return [record for record in follow(*arguments) if record.topics is not None]

    patch.setattr(configs, "follow_settings", only_beginnings)


@mutant()
def find_queues_by_name(patch: Patch) -> None:
    """Plant a bug: a group with dead letters holds back any topic that has its name."""
    recorded = QueueIndex.readers

    def guessed(self: QueueIndex, topic_id: bytes) -> list[str]:
        named = [each for each in self.groups() if self._image().topic_ids.get(each) == topic_id]
        return [*recorded(self, topic_id), *named]

    patch.setattr(QueueIndex, "readers", guessed)


@mutant()
def wait_for_any_coordinator(patch: Patch) -> None:
    """Plant a bug: while a coordinator is away, retention waits in the topics of no queue too."""
    ask = QueueRetention.ask

    def timid(self: QueueRetention, replica: Any, done: Any) -> None:
        image = self._image()
        running = {each.node for each in image.unfenced()}
        internal = [topic for topic in image.topics.values() if topic.name in INTERNAL_TOPICS]
        partitions = [partition for topic in internal for partition in topic.partitions]
        if any(running.isdisjoint(each.node for each in part.replicas) for part in partitions):
            done(Hold(HoldReason.COORDINATOR))
        else:
            ask(self, replica, done)

    patch.setattr(QueueRetention, "may_keep", lambda self, replica: self._is_enabled)
    patch.setattr(QueueRetention, "ask", timid)


@mutant()
def spare_jobs_from_own_retention(patch: Patch) -> None:
    """Plant a bug: a topic's own `retention.ms` deletes no unfinished message."""
    patch.setattr(Limits, "spares_queues", True)


@mutant()
def spare_jobs_from_the_size_limit(patch: Patch) -> None:
    """Plant a bug: `retention.bytes` deletes no unfinished message."""
    wanted = RetentionSweep._wanted

    def never_by_size(self: RetentionSweep, replica: Any, other: Any = None) -> int:
        return 0 if other and other.retention_ms < 0 else wanted(self, replica, other)

    patch.setattr(RetentionSweep, "_wanted", never_by_size)


@mutant()
def refuse_dead_letters_on_full_disks(patch: Patch) -> None:
    """Plant a bug: a leader refuses dead letters as soon as it refuses producers."""
    patch.setattr(DiskGuard, "take_dead_letters", DiskGuard.take)


@mutant()
def drop_dead_letters_on_full_followers(patch: Patch) -> None:
    """Plant a bug: a follower refuses dead letters as soon as it refuses other records."""
    takes = DiskGuard.takes_message

    def like_any(self: DiskGuard, message: Any, size: int, **kind: bool) -> bool:
        return takes(self, message, size, **kind | {"has_dead_letters": False})

    patch.setattr(DiskGuard, "takes_message", like_any)


@mutant()
def keep_the_empty_policy(patch: Patch) -> None:
    """Plant a bug: the empty `cleanup.policy` outlasts the disagreement of the brokers' files."""
    agree = retention.agree
    patch.setattr(
        retention, "agree", lambda agreed, files, **_: agree(agreed, files, has_all_files=False)
    )


@mutant()
def follow_the_shortest_file(patch: Patch) -> None:
    """Plant a bug: a shorter `log.retention.ms` applies although not all brokers' files name it."""
    agree, name = retention.agree, "log.retention.ms"

    def hasty(agreed: Any, files: Sequence[Mapping[str, str]], **more: bool) -> dict[str, str]:
        named = [int(file[name]) for file in files if int(file.get(name, -1)) >= 0]
        return agree(agreed, files, **more) | ({name: str(min(named))} if named else {})

    patch.setattr(retention, "agree", hasty)


@mutant()
def believe_a_clock_that_was_ahead(patch: Patch) -> None:
    """Plant a bug: records that have arrived in the future stay until then."""
    patch.setattr(OffsetAges, "end_at", lambda self, monotonic_ms: 0)


@mutant()
def believe_a_clock_that_is_behind(patch: Patch) -> None:
    """Plant a bug: arrivals count by a clock that was set back, so its correction ages them."""
    patch.setattr(ArrivalClock, "now_ms", lambda self: self._reactor.wall_ms())


@mutant()
def merge_old_records_with_new(patch: Patch) -> None:
    """Plant a bug: compaction merges files of any age, so a busy key keeps the others' records."""
    patch.setattr(periods, "boundaries", lambda sources, config: ())


@mutant()
def leave_erased_values_in_the_wal(patch: Patch) -> None:
    """Plant a bug: the write-ahead log keeps what a deletion or a compaction has removed."""
    patch.setattr(ReplicaManager, "erase_wal", lambda self: None)
