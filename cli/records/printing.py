"""Filters, counts and prints the records that a command has read."""

import sys
from typing import Protocol

from cli.records.rendering import Printer
from cli.terminal.interrupts import Interrupts
from cli.terminal.progress import ReachabilityReporter
from partitions.clients.tools.notices import ProgressReporter
from partitions.protocol.records.unpacking import NeededFields, PartitionRecords
from raftlog.system import reader_left


class OutputFilter(Protocol):
    """Decides which records are printed."""

    @property
    def needed(self) -> NeededFields:
        """Return the fields that the filter looks at."""

    def select(self, records: PartitionRecords) -> PartitionRecords:
        """Return the records to print."""


class RecordOutput:
    """Prints the records that a filter selects to stdout, up to `count` of them."""

    def __init__(
        self,
        printer: Printer,
        wants: OutputFilter | None = None,
        count: int | None = None,
        *,
        reports: bool = True,
    ) -> None:
        """With `reports`, progress is shown from time to time, unless stdout is a terminal."""
        self._printer, self._wants = printer, wants
        self.count = count
        self.shown = 0
        self.needed = printer.needed if wants is None else printer.needed.union(wants.needed)
        reports = reports and not sys.stdout.isatty()
        self._progress = ProgressReporter("records") if reports else None

    @property
    def is_full(self) -> bool:
        """Return whether `count` records are printed."""
        return self.shown == self.count

    def write(self, records: PartitionRecords) -> int:
        """Print those of the records that are wanted, and return their number."""
        if self._wants is not None:
            records = self._wants.select(records)
        if self.count is not None:
            records = records.cut(0, self.count - self.shown)
        if records:
            sys.stdout.buffer.write(self._printer.render(records))
            sys.stdout.buffer.flush()
        self.shown += len(records)
        if self._progress is not None:
            self._progress.look(self.shown)
        return len(records)


def watch(interrupts: Interrupts, there: ReachabilityReporter) -> None:
    """Check for Ctrl-C, for a closed stdout (BrokenPipeError), and for reachable brokers. A reader
    calls this often, also while no records come."""
    interrupts.check()
    if reader_left(sys.stdout.buffer.fileno()):
        raise BrokenPipeError
    there.look()
