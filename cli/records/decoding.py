"""Decodes keys and values by their registered schemas, for `quorate consume --decode`."""

from functools import cache, lru_cache, partial
from typing import Final

from cli.records.documents import CannotJudge
from cli.records.rendering import Decoded
from cli.terminal.output import note
from partitions.clients.registry.formats import InvalidData
from partitions.clients.tools.admin.connecting import run
from partitions.clients.tools.admin.queues.dead_letters import topic_of
from partitions.clients.tools.admin.subjects import final_topic
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.registry_client.client import RegistryClient
from partitions.clients.tools.registry_client.connecting import registry_of
from partitions.clients.tools.registry_client.serdes import (
    HEADERS,
    SCHEMAS_KEPT_MAX,
    FramedField,
    RegistryDecoder,
    UnknownSchema,
    frame_of,
)
from partitions.clients.tools.target import Target
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import Headers, PartitionRecords

WARNINGS_MAX: Final = 10
FILTERED_BYTES_MAX: Final = 16 * 1024 * 1024
"""A filter decodes no larger key or value. Each of its bytes can become several objects."""


class Decoding:
    """Decodes keys and values with a schema registry, and counts the failures.

    Data without a schema id is left as it is. So is data that does not fit its schema, with a
    warning.
    """

    def __init__(self, target: Target) -> None:
        decoder = RegistryDecoder(RegistryClient(registry_of(target)))
        self._for_schema = lru_cache(SCHEMAS_KEPT_MAX)(decoder.for_schema)
        self._final_topic = cache(lambda topic: run(target, final_topic, topic))
        self._warned: set[tuple[str, str, object]] = set()
        self._has_warned_of_fields = False
        self._failed = 0

    def __call__(self, records: PartitionRecords, field: str) -> list[Decoded]:
        """Decode each record's "key" or "value", as `of_record` does."""
        decode = partial(self._decoded, records.topic, records.partition, field)
        column = records.keys if field == "key" else records.values
        return list(map(decode, records.offsets, column, records.headers, strict=False))

    def of_record(self, topic: str, partition: int, record: Record, field: str) -> Decoded:
        """Decode a record's "key" or "value" by its registered schema. Return it as JSON types with
        a description of the schema, or None if it has no schema or cannot be decoded."""
        data = record.key if field == "key" else record.value
        return self._decoded(topic, partition, field, record.offset, data, record.headers)

    def _decoded(
        self,
        topic: str,
        partition: int,
        field: str,
        offset: int,
        data: bytes | None,
        headers: Headers,
    ) -> Decoded:
        if (frame := _frame(field, data, headers)) is None:
            return None
        named, payload = frame
        try:
            decoder = self._for_schema(self._owner(topic, headers), field, named)
            value, name = decoder.decode(payload)
        except InvalidData as error:
            # A key that is a serialized integer begins with a zero byte, like a schema id. So an
            # unknown schema in a key is not counted as a failure.
            is_number = field == "key" and isinstance(error, UnknownSchema)  # Those start with 0.
            self._failed += not is_number
            kind = (topic, field, is_number or named)
            if kind not in self._warned and len(self._warned) < WARNINGS_MAX:
                self._warned.add(kind)
                note(
                    f"quorate: warning: the {field} at offset {offset} of {topic} "
                    f"partition {partition} is printed as it is. {error}"
                )
            return None
        if not self._has_warned_of_fields and decoder.schema.has_unknown_fields(payload):
            self._has_warned_of_fields = True
            note(
                f"quorate: warning: the {field} at offset {offset} of {topic} partition "
                f"{partition} has Protobuf fields that schema {named} does not describe. "
                "Such fields are not printed; a copy without --decode keeps them"
            )
        return value, decoder.description(name)

    def for_filter(self, topic: str, record: Record, field: str) -> tuple[object] | None:
        """Decode a key or value for a filter (`cli.records.filters.Decode`). Failures are silent,
        because only printed records get a warning."""
        data = record.key if field == "key" else record.value
        if (frame := _frame(field, data, record.headers)) is None:
            return None
        if len(frame.payload) > FILTERED_BYTES_MAX:
            raise CannotJudge
        try:
            decoder = self._for_schema(self._owner(topic, record.headers), field, frame.schema)
            return (decoder.decode(frame.payload).value,)
        except InvalidData:
            return None

    def _owner(self, topic: str, headers: Headers) -> str:
        return (headers and topic_of(headers)) or self._final_topic(topic)

    def finish(self) -> None:
        """Raise Failed if any key or value could not be decoded."""
        if self._failed:
            what = "key or value" if self._failed == 1 else "keys or values"
            raise Failed(f"{self._failed} {what} could not be decoded")


def _frame(field: str, data: bytes | None, headers: Headers) -> FramedField | None:
    if data is None:
        return None
    return frame_of(data, dict(headers).get(HEADERS[field]) if headers else None)
