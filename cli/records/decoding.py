"""Decodes keys and values by their registered schemas, for `quorate consume --decode`."""

from __future__ import annotations

from functools import cache
from typing import Final

from cli.records.rendering import Decoded
from cli.terminal.output import note
from partitions.records import Record
from partitions.records.unpacking import PartitionRecords
from partitions.registry.formats import InvalidData
from partitions.tools.admin.connecting import run
from partitions.tools.admin.queues.dead_letters import topic_of
from partitions.tools.admin.subjects import final_topic
from partitions.tools.errors import Failed
from partitions.tools.registry_client.client import RegistryClient
from partitions.tools.registry_client.connecting import registry_of
from partitions.tools.registry_client.serdes import (
    HEADERS,
    FramedField,
    RegistryDecoder,
    UnknownSchema,
    frame_of,
)
from partitions.tools.target import Target

WARNINGS_MAX: Final = 10


class Decoding:
    """Decodes keys and values with a schema registry, and counts the failures.

    Data without a schema id is left as it is. So is data that does not fit its schema, with a
    warning.
    """

    def __init__(self, target: Target) -> None:
        self._decoder = RegistryDecoder(RegistryClient(registry_of(target)))
        self._final_topic = cache(lambda topic: run(target, final_topic, topic))
        self._warned: set[tuple[str, str, object]] = set()
        self._has_warned_of_fields = False
        self._failed = 0

    def __call__(self, records: PartitionRecords, field: str) -> list[Decoded]:
        """Decode each record's "key" or "value", as `of_record` does."""
        topic, partition = records.topic, records.partition
        rows = range(len(records))
        return [self.of_record(topic, partition, records.record(row), field) for row in rows]

    def of_record(self, topic: str, partition: int, record: Record, field: str) -> Decoded:
        """Decode a record's "key" or "value" by its registered schema. Return it as JSON types with
        a description of the schema, or None if it has no schema or cannot be decoded."""
        if (frame := _frame(record, field)) is None:
            return None
        owner = self._owner(topic, record)
        try:
            found = self._decoder.decode(owner, field, frame)
        except InvalidData as error:
            # A key that is a serialized integer begins with a zero byte, like a schema id. So an
            # unknown schema in a key is not counted as a failure.
            is_number = field == "key" and isinstance(error, UnknownSchema)  # Those start with 0.
            self._failed += not is_number
            kind = (topic, field, is_number or frame.schema)
            if kind not in self._warned and len(self._warned) < WARNINGS_MAX:
                self._warned.add(kind)
                note(
                    f"quorate: warning: the {field} at offset {record.offset} of {topic} "
                    f"partition {partition} is printed as it is. {error}"
                )
            return None
        schema = self._decoder.schema(owner, field, frame.schema)
        if not self._has_warned_of_fields and schema.has_unknown_fields(frame.payload):
            self._has_warned_of_fields = True
            note(
                f"quorate: warning: the {field} at offset {record.offset} of {topic} partition "
                f"{partition} has Protobuf fields that schema {frame.schema} does not describe. "
                "Such fields are not printed; a copy without --decode keeps them"
            )
        return found.value, found.description

    def for_filter(self, topic: str, record: Record, field: str) -> tuple[object] | None:
        """Decode a key or value for a filter (`cli.records.filters.Decode`). Failures are silent,
        because only printed records get a warning."""
        if (frame := _frame(record, field)) is None:
            return None
        try:
            return (self._decoder.decode(self._owner(topic, record), field, frame).value,)
        except InvalidData:
            return None

    def _owner(self, topic: str, record: Record) -> str:
        return topic_of(record.headers) or self._final_topic(topic)

    def finish(self) -> None:
        """Raise Failed if any key or value could not be decoded."""
        if self._failed:
            what = "key or value" if self._failed == 1 else "keys or values"
            raise Failed(f"{self._failed} {what} could not be decoded")


def _frame(record: Record, field: str) -> FramedField | None:
    data = record.key if field == "key" else record.value
    return None if data is None else frame_of(data, dict(record.headers).get(HEADERS[field]))
