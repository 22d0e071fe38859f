"""Reads as a member of a consumer group, and commits only printed records."""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from cli.terminal.output import note
from partitions.clients.kafka.read_ends import ReadEnds
from partitions.clients.tools.admin.topic_partitions import TopicAndPartition
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.librdkafka.messages import arrived, fetched_watermarks
from partitions.clients.tools.librdkafka.offset_resets import OffsetResets
from partitions.clients.tools.notices import SILENT_S, waiting
from partitions.clients.tools.target import DEFAULT_PATIENCE_S, Target

if TYPE_CHECKING:
    from confluent_kafka import Consumer, KafkaError, Message, TopicPartition

COMMIT_S = 1.0
COMMITTED_S = 5.0
"""The longest wait for the offsets that the group has committed."""
RECORDS_PER_POLL = 1000
_EARLIEST = ("earliest", "smallest", "beginning")

Search = Callable[[dict[TopicAndPartition, int], dict[TopicAndPartition, range]], ReadEnds]
"""A function of this type looks for final records after a read's ends, without waiting for them."""


@dataclass(slots=True)
class _Progress:
    """How far this member has got in one partition. A field is None until it is known.

    An offset moves through three stages: `yielded`, `printed` and `committed`. So a crash may
    print records twice, but skips none.
    """

    yielded: int | None = None
    """The offset after the last record that `batches` has handed out, or the partition's end if
    that may be committed too."""
    printed: int | None = None
    """What `yielded` was when the caller last finished a batch."""
    committed: int | None = None
    """The last offset whose commit the coordinator has confirmed."""
    expected: int | None = None
    """The offset after the last record or end that librdkafka has delivered."""

    end: int | None = None
    """The offset reached, while the partition is read to its last stable offset or to
    `high_watermark`."""
    high_watermark: int | None = None
    """The high watermark when this member began to read. It is lowered to the last stable offset if
    no final record lies in between."""
    awaited: int | None = None
    """The offset of a final record that a transaction has held back."""

    def unread_offsets(self) -> range:
        """Return the offsets below `high_watermark` that an open transaction has cut off."""
        if self.end is None or self.high_watermark is None:
            return range(0)
        return range(self.end, self.high_watermark)

    def forget_end(self) -> None:
        self.end = None
        self.high_watermark = None
        self.awaited = None


class GroupReader:
    """Consumes in a group, and commits a record only after it was printed."""

    search: Search
    """The caller sets this for a read with an end."""

    def __init__(
        self,
        group: str,
        topics: tuple[str, ...],
        start: str,
        count: int | None,
        until_end: bool,
        commit: bool,
        patience_s: float = DEFAULT_PATIENCE_S,
    ) -> None:
        """`start` is a value of `auto.offset.reset`, and applies to partitions without a committed
        offset. The user's client settings must not override it."""
        self.group = group
        self.topics = topics
        self.overtaken: set[TopicAndPartition] = set()
        """The partitions in which records were deleted after this member had begun to read."""
        self._start = start
        self._left = count
        self.until_end = until_end
        self._commits = commit
        self._assigned: set[TopicAndPartition] | None = None
        self._progress: defaultdict[TopicAndPartition, _Progress] = defaultdict(_Progress)
        """A partition is here from its first record or end until it is revoked."""
        self._patience_s = patience_s
        self._patience_ends: float | None = None
        self._sent: dict[TopicAndPartition, int] = {}
        """The printed offsets at the last asynchronous commit, whose result is unknown."""
        self._inherited: dict[TopicAndPartition, TopicPartition] | None = None
        """The coordinator's response to `_inherited_commits`."""
        self._resets = OffsetResets()
        self._when = time.monotonic()

    def settings(self) -> dict[str, Any]:
        """Return the librdkafka settings of the consumer, which turn automatic commits off."""
        return {
            "group.id": self.group,
            "auto.offset.reset": self._start,
            "enable.auto.commit": False,
            "enable.auto.offset.store": False,
            "enable.partition.eof": True,
            "logger": self._resets,
            "on_commit": self._on_commit,
        }

    def has_joined(self) -> bool:
        """Return whether the group has given this member an assignment, even an empty one."""
        return self._assigned is not None

    def unread(self) -> set[TopicAndPartition]:
        """Return the assigned partitions in which a read with an end has not reached it."""
        if not self.until_end or self._assigned is None:
            return set()
        return self._assigned - {
            partition for partition, progress in self._progress.items() if progress.end is not None
        }

    def batches(
        self, client: Consumer, is_record: Callable[[Message], bool]
    ) -> Iterator[list[Message]]:
        """Subscribe to the topics, and yield lists of records as they arrive. If the user has
        limited the number of records to print, no more are consumed than are still needed."""
        client.subscribe([*self.topics], on_assign=self._assign, on_revoke=self._revoke)
        began = time.monotonic()
        told = False
        while not self._done():
            wanted = RECORDS_PER_POLL
            if self._left is not None:
                wanted = min(wanted, self._left)
            batch = []
            for event in arrived(client, wanted):
                partition = (event.topic() or "", event.partition() or 0)
                offset = event.offset() or 0
                if is_record(event):
                    progress = self._progress[partition]
                    if progress.expected != offset:
                        self._check_gap(client, partition, offset)
                    batch.append(event)
                    progress.end = None
                    progress.yielded = progress.expected = offset + 1
                elif event.error() is not None and self._is_end(event):
                    self._check_gap(client, partition, offset)
                    self._reach_end(client, partition, offset)
            self._end_at_high_watermarks(client)
            if self._left is not None:
                self._left -= len(batch)
            if self._assigned is None and not told and time.monotonic() - began > SILENT_S:
                told = True
                note(f"quorate: waiting for group {self.group!r} to assign partitions")
            yield batch
            if self._commits and time.monotonic() - self._when > COMMIT_S:
                self._commit_some(client)

    def skipped(self, count: int) -> None:
        """Record that the user's filter has rejected `count` records. They do not count towards
        `--count`, but their offsets are committed like those of printed records."""
        if self._left is not None:
            self._left += count

    def printed_all(self) -> None:
        """Record that all records handed to the caller so far have been printed, so that their
        offsets may be committed."""
        for progress in self._progress.values():
            progress.printed = progress.yielded

    def commit_printed(self, client: Consumer, target: Target) -> None:
        """Commit the offsets of all printed records, and wait for the result. Raises Failed."""
        from confluent_kafka import KafkaException

        partitions = self._topic_partitions()
        if not partitions or not self._commits:
            return
        doing = f"the last records were printed; committing them in group {self.group!r}"
        try:
            with waiting(f"waiting for group {self.group!r} to commit the printed records"):
                results = client.commit(offsets=partitions, asynchronous=False)
        except KafkaException as error:
            clients.fail(error.args[0], target, doing)
        for each in results or ():
            if each.error is not None:
                clients.fail(each.error, target, f"{doing}, partition {each.partition}")
        for progress in self._progress.values():
            progress.committed = progress.printed

    def _commit_some(self, client: Consumer) -> None:
        """Commit the offsets of the printed records without waiting for the result. If that fails,
        the next commit includes these offsets again."""
        partitions = self._topic_partitions()
        self._when = time.monotonic()
        printed = self._printed_offsets()
        if partitions and printed != self._sent:
            self._sent = printed
            client.commit(offsets=partitions, asynchronous=True)

    def _on_commit(self, error: KafkaError | None, partitions: list[TopicPartition]) -> None:
        if error is None:
            for each in partitions:
                progress = self._progress.get((each.topic, each.partition))
                if each.error is None and progress is not None and progress.printed is not None:
                    progress.committed = each.offset

    def _printed_offsets(self) -> dict[TopicAndPartition, int]:
        return {
            partition: progress.printed
            for partition, progress in self._progress.items()
            if progress.printed is not None
        }

    def _topic_partitions(self) -> list[TopicPartition]:
        """Return the offsets of printed records that are not known to be committed."""
        from confluent_kafka import TopicPartition

        return [
            TopicPartition(*partition, offset)
            for partition, offset in sorted(self._printed_offsets().items())
            if self._progress[partition].committed != offset
        ]

    def _done(self) -> bool:
        if self._left == 0:
            return True
        if not self.until_end or self._assigned is None or self.unread():
            return False
        if self._patience_ends is None and self._cut_short():
            # The records up to a high watermark may just be on their way, so poll once more.
            self._patience_ends = time.monotonic() + self._patience_s
            return False
        return not self.held_back() or time.monotonic() > (self._patience_ends or 0)

    def held_back(self) -> dict[TopicAndPartition, int]:
        """Return the offsets from which a read with an end still lacks final records."""
        if not self.until_end:
            return {}
        ends = {}
        for partition, end in self._cut_short().items():
            awaited = self._progress[partition].awaited
            if awaited is None or end > awaited:
                ends[partition] = end
        if ends:
            self._search_final_records(ends)
        return self._cut_short()

    def _search_final_records(self, ends: dict[TopicAndPartition, int]) -> None:
        """In each of these partitions, await a final record after the end, or lower the high
        watermark if there is none."""
        wanted = {partition: self._progress[partition].unread_offsets() for partition in ends}
        found = self.search(ends, wanted)
        for partition, stable_offset in found.ends.items():
            progress = self._progress[partition]
            if partition in found.held_back:
                progress.awaited = found.held_back[partition]
            else:
                progress.high_watermark = min(wanted[partition].stop, stable_offset)

    def _cut_short(self) -> dict[TopicAndPartition, int]:
        """Return the ends that are below their high watermarks."""
        return {
            partition: unread.start
            for partition, progress in self._progress.items()
            if (unread := progress.unread_offsets())
        }

    def _end_at_high_watermarks(self, client: Consumer) -> None:
        """Note the end of each partition that is read to its first high watermark. Busy partitions
        may never all be at their present ends."""
        for partition, progress in self._progress.items():
            if progress.yielded is None and progress.end is None:
                continue
            if progress.high_watermark is None:
                _, progress.high_watermark = fetched_watermarks(client, partition)
            if progress.end is None and progress.yielded is not None:
                is_known = progress.high_watermark >= 0
                if is_known and progress.yielded >= progress.high_watermark:
                    progress.end = progress.yielded

    def _reach_end(self, client: Consumer, partition: TopicAndPartition, end: int) -> None:
        """Note a partition's end, and pass the offsets before it that have nothing to print.

        Transaction markers and aborted records would otherwise remain as the group's lag. A reader
        that may have jumped to the end commits nothing, so `--from-beginning` still works later.
        Nor does one that has read no record, if its commit would erase an application's metadata.
        """
        progress = self._progress[partition]
        progress.end = progress.expected = end
        passed = end if progress.yielded is None else progress.yielded
        if progress.yielded is None and self._commits and end:
            commit = self._inherited_commits(client).get(partition)
            # Binary metadata looks empty if its first byte is zero. Empty metadata is None.
            if commit is not None and commit.metadata is None:
                passed = commit.offset
        # librdkafka only applies `auto.offset.reset` if its position is not in the log.
        log_start, _ = fetched_watermarks(client, partition)
        is_in_log = log_start >= 0 and passed >= log_start
        may_have_jumped = self._start.lower() not in _EARLIEST and not is_in_log
        if end > passed and not may_have_jumped:
            progress.yielded = end

    def _check_gap(self, client: Consumer, partition: TopicAndPartition, offset: int) -> None:
        """Warn if the consumer has come to `offset` past records that are deleted.

        librdkafka jumps over those with a reset. Markers and compaction leave gaps too, which lie
        before the log's start if the records around them were deleted after they were fetched.
        """
        if not self._resets.has_any:
            return
        log_start, _ = fetched_watermarks(client, partition)
        progress = self._progress[partition]
        expected = progress.expected
        if expected is None and log_start > 0:
            commit = self._inherited_commits(client).get(partition)
            expected = None if commit is None else commit.offset
        if expected is None or expected < 0 or expected >= min(offset, log_start):
            return
        if progress.expected is not None:
            self.overtaken.add(partition)
        note(
            f"quorate: warning: records of {partition[0]} partition {partition[1]} were deleted "
            f"before they could be read: the offsets {expected} to {offset - 1} are skipped"
        )

    def _inherited_commits(self, client: Consumer) -> dict[TopicAndPartition, TopicPartition]:
        """Return the group's committed offsets, which are asked for once in each assignment.

        An offset is negative if there is no commit, and missing if the coordinator has not told it.
        """
        from confluent_kafka import KafkaException, TopicPartition

        if self._inherited is None:
            self._inherited = {}
            asked = [TopicPartition(*partition) for partition in self._assigned or ()]
            with suppress(KafkaException):
                found = client.committed(asked, timeout=COMMITTED_S) if asked else []
                self._inherited = {(x.topic, x.partition): x for x in found if not x.error}
        return self._inherited

    def _is_end(self, event: Message) -> bool:
        from confluent_kafka import KafkaError

        error = event.error()
        return error is not None and error.code() == KafkaError._PARTITION_EOF

    def _assign(self, client: Consumer, partitions: list[TopicPartition]) -> None:
        """Add these partitions. In an incremental rebalance, the member keeps its others."""
        added = {(each.topic, each.partition) for each in partitions}
        self._assigned = added.union(self._assigned or ())
        for partition in added & self._progress.keys():
            self._progress[partition].forget_end()
        self._patience_ends = None
        self._inherited = None
        if not self._assigned:
            note(
                f"quorate: group {self.group!r} has more members than partitions: this member "
                "has none"
            )

    def _revoke(self, client: Consumer, partitions: list[TopicPartition]) -> None:
        """Commit the offsets of printed records before a rebalance gives these partitions to other
        members.

        A failed commit only prints a warning, because this is a librdkafka callback, which must not
        raise.
        """
        from confluent_kafka import KafkaException

        try:
            if self._commits and self._topic_partitions():
                client.commit(offsets=self._topic_partitions(), asynchronous=False)
        except KafkaException as error:
            note(
                f"quorate: the commit before a rebalance failed: {clients.describe(error)}; "
                "other members read some records again"
            )
        revoked = {(each.topic, each.partition) for each in partitions}
        for partition in revoked:
            self._progress.pop(partition, None)
        kept = (self._assigned or set()) - revoked
        self._assigned = kept or None  # A member without partitions awaits its next assignment.
