"""Reads the records that `quorate consume` selects, without a consumer group."""

from collections.abc import Iterator
from functools import partial

from cli.records.printing import RecordOutput, watch
from cli.records.ranges import (
    RESET_SETTINGS,
    Ranges,
    ReadPlan,
    RecordSelection,
    by_time,
    extended,
    last_records,
    ranges_of,
    released,
)
from cli.terminal.interrupts import Interrupts
from cli.terminal.output import note
from cli.terminal.progress import ReachabilityReporter
from metadata.input.text import hint
from partitions.clients.kafka import TopicPartition
from partitions.clients.kafka.offsets import EARLIEST, LATEST
from partitions.clients.kafka.ranges import ENDLESS
from partitions.clients.kafka.reader import LostOffsets
from partitions.clients.tools.admin.connecting import complete
from partitions.clients.tools.admin.open_transactions import held_back_failure
from partitions.clients.tools.admin.topic_partitions import (
    PartitionSelection,
    TopicAndPartition,
    existing,
)
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.reading.records import RecordReader, note_later_start, reading
from partitions.clients.tools.reading.settings import read_settings
from partitions.clients.tools.target import Target
from partitions.protocol.records.unpacking import NeededFields, PartitionRecords

SORTED_MAX = 1000
"""`--last` prints up to this many records in the order of their timestamps."""
_SYMBOLIC = {"earliest": EARLIEST, "latest": LATEST}
_TIMES = NeededFields(timestamps=True, keys=False, headers=False)


def consume_partitions(
    wanted: RecordSelection, out: RecordOutput, target: Target, idle_ms: int | None = None
) -> None:
    """Print the selected records. Raises Failed."""
    # An application's reset setting only applies if no exit code will say that nothing is missing.
    resets = [value.lower() for name, value in target.client_settings if name in RESET_SETTINGS]
    has_end = wanted.ends or out.count is not None or idle_ms is not None
    resumes = not has_end and bool(resets) and "error" not in resets
    with reading(target, read_settings(target, ends=wanted.ends)) as reader:
        selection = SelectionReader(reader, wanted, target.patience_s, resumes=resumes)
        there = ReachabilityReporter(reader.client.routes.in_turn())
        with Interrupts() as interrupts:
            reader.on_step = partial(watch, interrupts, there)
            reader.on_cluster_lost = there.suspect
            for records in selection.records(out.needed, idle_ms and idle_ms / 1000):
                out.write(records)
                if out.is_full:
                    break
    if selection.held_back:
        raise held_back_failure(selection.held_back)


class SelectionReader:
    """Reads a selection of records, and decides what it means if some are deleted meanwhile."""

    def __init__(
        self, reader: RecordReader, wanted: RecordSelection, patience_s: float, *, resumes: bool
    ) -> None:
        """Look up the selection's offsets. With `resumes`, a read that has been overtaken goes on
        with a warning. Raises Failed."""
        self._reader, self._wanted, self._patience_s = reader, wanted, patience_s
        self._resumes = resumes
        self._moved: set[TopicPartition] = set()
        self._untold: list[TopicPartition] = []
        self.held_back: dict[TopicAndPartition, int] = {}
        """The ends of the partitions that lack final records, if the selection counts from the end.
        That makes it wrong from its first record on, also if the caller reads only a part."""
        selections = [PartitionSelection(topic, wanted.partitions) for topic in wanted.topics]
        self._partitions = complete(existing(reader.client, selections))
        # Without a plan, a partition that has no leader holds up no other.
        needs_plan = wanted.ends or wanted.counts_from_end or wanted.since_ms is not None
        planned = self._partitions if needs_plan else []
        committed = reader.settings.fetch.committed
        self._plan = complete(ranges_of(reader.client, planned, wanted, committed=committed))

    def records(self, needed: NeededFields, idle_s: float | None) -> Iterator[PartitionRecords]:
        """Yield the records. Raises Differs at the end if open transactions hold some back."""
        wanted = self._wanted
        if not wanted.ends:
            yield from self._read(self._endless_ranges(), needed, idle_s)
            return
        plan = self._plan
        if not wanted.counts_from_end:
            # Read first and wait later, because --count or a closed pipe may end the read early.
            yield from self._read(plan.ranges, needed, idle_s)
            further, held_back = self._released(plan)
            yield from self._read(further, needed, idle_s, has_begun=True)
            if held_back:
                raise held_back_failure(held_back)
        else:
            further, self.held_back = self._released(plan)
            ranges = extended(plan, further, wanted)
            if wanted.last is not None:
                ranges = last_records(ranges, wanted.last, lambda some: self._read(some, _TIMES))
            if wanted.last is not None and wanted.last <= SORTED_MAX:
                yield from by_time(self._read(ranges, needed.union(_TIMES)))
            else:
                yield from self._read(ranges, needed, idle_s)

    def _endless_ranges(self) -> Ranges:
        offset = self._wanted.offset
        start = _SYMBOLIC[offset] if isinstance(offset, str) else offset
        planned = {each: offsets.start for each, offsets in self._plan.ranges.items()}
        return {each: range(planned.get(each, start), ENDLESS) for each in self._partitions}

    def _released(self, plan: ReadPlan) -> tuple[Ranges, dict[TopicAndPartition, int]]:
        reader = self._reader
        return complete(
            released(reader.client, plan, self._wanted, self._patience_s, reader.on_step)
        )

    def _read(
        self,
        ranges: Ranges,
        needed: NeededFields,
        idle_s: float | None = None,
        *,
        has_begun: bool = False,
    ) -> Iterator[PartitionRecords]:
        for found in self._reader.read(ranges, needed, self._wanted.times, idle_s):
            if isinstance(found, LostOffsets):
                self._on_lost(found, has_begun or found.has_begun)
            else:
                self._tell_moved()
                yield found
        self._tell_moved()

    def _on_lost(self, lost: LostOffsets, has_begun: bool) -> None:
        topic, number = lost.partition
        if lost.is_deleted and not has_begun and not self._wanted.names_offset:
            if lost.partition not in self._moved:
                self._moved.add(lost.partition)
                self._untold.append(lost.partition)
            return
        cause = (
            f"its records before offset {lost.resumed} are deleted"
            if lost.is_deleted
            else f"it ends at offset {lost.resumed}, or was truncated there"
        )
        text = f"{topic} partition {number} does not have the offset {lost.position}: {cause}"
        if not (self._resumes and has_begun):
            listing = hint("quorate topic describe", topic, options="--offsets")
            raise Failed(text, f"{listing} shows the valid range")
        note(f"quorate: warning: {text}; going on from there")

    def _tell_moved(self) -> None:
        if self._untold:
            note_later_start(self._untold)
            self._untold = []
