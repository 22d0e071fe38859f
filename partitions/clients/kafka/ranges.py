"""Defines the ranges of offsets and times that reads of records cover."""

from typing import Final, NamedTuple

from partitions.protocol.records.unpacking import ALL_TIMES

ENDLESS: Final = 2**63
"""The stop of a range of offsets that also has all future records."""


class TimeRange(NamedTuple):
    """Selects the records from `since_ms` on, and before `until_ms`.

    Timestamps need not rise with offsets. So each record's own timestamp decides, and a partition
    is searched to its end, unless `lateness_ms` says how late a record can be.
    """

    since_ms: int | None = None
    until_ms: int | None = None
    lateness_ms: int | None = None

    @property
    def timestamps(self) -> range:
        """Return the timestamps of the selected records."""
        return range(
            ALL_TIMES.start if self.since_ms is None else self.since_ms,
            ALL_TIMES.stop if self.until_ms is None else self.until_ms,
        )

    @property
    def is_bounded(self) -> bool:
        """Return whether any record can be outside of this range."""
        return self.since_ms is not None or self.until_ms is not None

    @property
    def stop_ms(self) -> int | None:
        """Return the timestamp at which the search of a partition stops, if there is one."""
        if self.until_ms is None or self.lateness_ms is None:
            return None
        return min(self.until_ms + self.lateness_ms, ALL_TIMES[-1])


ANY_TIME: Final = TimeRange()
