"""Applies the console's record filter to the records of `quorate consume`."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cli.records.filters import InvalidPattern, RecordFilter
from cli.terminal.output import note
from partitions.clients.copy.findings import CopyOutcome, FindingKind, finding
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.outcomes import failure_of
from partitions.clients.tools.words import noun_for
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import NeededFields, PartitionRecords

if TYPE_CHECKING:
    from cli.records.decoding import Decoding

NAMED_RECORDS_MAX: Final = 100


class MessageFilter:
    """Decides which records `quorate consume` prints, by their text and their fields."""

    def __init__(
        self,
        text: str,
        fields: Sequence[str],
        *,
        regex: bool,
        decoding: Decoding | None,
        count: int | None,
    ) -> None:
        """Compile the filter for a command that stops after `count` matches. Raises Invalid if the
        text or a condition is invalid."""
        self._missing, self._too_large = count, 0
        self._decoding = decoding
        self._topic, self._may_warn = "", decoding is None
        decode = None if decoding is None else self._decode
        try:
            self._filter = RecordFilter(text, fields=fields, regex=regex, decode=decode)
        except InvalidPattern as error:
            raise Invalid(str(error)) from None
        self.needed = NeededFields(timestamps=False, headers=bool(text or decoding))

    def select(self, records: PartitionRecords) -> PartitionRecords:
        """Return the records that match, and name those that are too large to judge."""
        self._topic = records.topic
        if self._may_warn:
            self._warn_of_schemas(records)
        found, too_large = self._filter.select(records)
        if self._missing is not None:
            if len(found) >= self._missing > 0:  # Nobody has asked for the records after the last.
                too_large = [each for each in too_large if each < found.offsets[self._missing - 1]]
            self._missing -= len(found)
        for offset in too_large:
            self._too_large += 1
            if self._too_large <= NAMED_RECORDS_MAX:
                note(
                    f"quorate: warning: the record at offset {offset} of {records.topic} partition "
                    f"{records.partition} is too large for the filter, and is not printed"
                )
        return found

    def finish(self) -> None:
        """Raise Differs if any record was too large to judge."""
        if count := self._too_large:
            kind, records = FindingKind.READ_UNFILTERED, noun_for(count, "record")
            raise failure_of(
                [finding(CopyOutcome.READ_UNFILTERED, kind, count=count, records=records)]
            )

    def _decode(self, record: Record, field: str) -> tuple[object] | None:
        assert self._decoding is not None
        return self._decoding.for_filter(self._topic, record, field)

    def _warn_of_schemas(self, records: PartitionRecords) -> None:
        if not min(filter(None, records.values), default=b"").startswith(b"\0"):
            return
        from partitions.clients.tools.registry_client.serdes import frame_of  # It slows the start.

        if any(map(frame_of, filter(None, records.values))):
            self._may_warn = False
            note("quorate: warning: values seem to have a schema: --decode searches their fields")
