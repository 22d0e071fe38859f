"""Applies the console's record filter to librdkafka's messages, for `quorate consume`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from cli.records.filters import InvalidPattern, RecordFilter
from cli.records.rendering import HeaderReader
from cli.terminal.output import note
from partitions.records import Record
from partitions.tools.errors import Invalid
from partitions.tools.registry_client.serdes import frame_of

if TYPE_CHECKING:
    from confluent_kafka import Message

    from cli.records.decoding import Decoding


class MessageFilter:
    """Decides whether `quorate consume` prints a message, by its text and its fields."""

    def __init__(
        self,
        text: str,
        fields: Sequence[str],
        *,
        regex: bool,
        headers: HeaderReader,
        decoding: Decoding | None,
    ) -> None:
        """Compile the filter. Raises Invalid if the text or a condition is invalid."""
        self._headers, self._decoding = headers, decoding
        self._topic, self._has_warned = "", False
        try:
            self._filter = RecordFilter(text, fields=fields, regex=regex, decode=self._decode)
        except InvalidPattern as error:
            raise Invalid(str(error)) from None

    def __call__(self, message: Message) -> bool:
        self._topic = message.topic() or ""
        headers = tuple(self._headers(message))
        return self._filter.wants(Record(key=message.key(), value=message.value(), headers=headers))

    def _decode(self, record: Record, field: str) -> tuple[object] | None:
        if self._decoding is not None:
            return self._decoding.for_filter(self._topic, record, field)
        if not self._has_warned and field == "value" and frame_of(record.value or b""):
            self._has_warned = True
            note("quorate: warning: values seem to have a schema: --decode searches their fields")
        return None
