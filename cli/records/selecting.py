"""Applies the console's record filter to the records of `quorate consume`."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from cli.records.filters import InvalidPattern, RecordFilter
from cli.terminal.output import note
from partitions.clients.tools.errors import Invalid
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import NeededFields, PartitionRecords

if TYPE_CHECKING:
    from cli.records.decoding import Decoding


class MessageFilter:
    """Decides which records `quorate consume` prints, by their text and their fields."""

    def __init__(
        self, text: str, fields: Sequence[str], *, regex: bool, decoding: Decoding | None
    ) -> None:
        """Compile the filter. Raises Invalid if the text or a condition is invalid."""
        self._decoding = decoding
        self._topic, self._may_warn = "", decoding is None
        decode = None if decoding is None else self._decode
        try:
            self._filter = RecordFilter(text, fields=fields, regex=regex, decode=decode)
        except InvalidPattern as error:
            raise Invalid(str(error)) from None
        self.needed = NeededFields(timestamps=False, headers=bool(text or decoding))

    def select(self, records: PartitionRecords) -> PartitionRecords:
        """Return the records that match."""
        self._topic = records.topic
        if self._may_warn:
            self._warn_of_schemas(records)
        return self._filter.select(records)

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
