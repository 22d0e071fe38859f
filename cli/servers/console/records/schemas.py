"""Decode and encode keys and values with the schema registry, authenticated as the page's user."""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

import trio

from cli.records import readable
from cli.records.documents import CannotJudge
from cli.servers.console.records.chunks import FoundRecord, RecordField
from cli.servers.console.routes import ViewRefused
from cli.servers.console.visit import Visit
from cli.terminal import exact_json
from partitions.clients.registry.formats import InvalidData
from partitions.clients.registry.formats.schema import Warn
from partitions.clients.tools.admin import subjects
from partitions.clients.tools.admin.queues.dead_letters import topic_of
from partitions.clients.tools.errors import Denied, Failed, NotFound
from partitions.clients.tools.registry_client.client import RegistryClient
from partitions.clients.tools.registry_client.connecting import RegistryAccess, registry_of
from partitions.clients.tools.registry_client.encoding import (
    DoesNotFit,
    EncodedField,
    RegistryEncoder,
)
from partitions.clients.tools.registry_client.serdes import (
    HEADERS,
    DecodedField,
    FramedField,
    RegistryDecoder,
    UnknownSchema,
    frame_of,
)
from partitions.protocol.records import Record

KEPT_S: Final = 60.0
"""A user's schemas are cached this long. Then they are fetched, and so authorized, again."""
DECODED_BYTES_MAX: Final = 2 * 1024 * 1024
_NUMBER: Final = re.compile(rb"-?[0-9][0-9.eE+-]*")
_NAMES: Final = {"AVRO": "Avro", "PROTOBUF": "Protobuf", "JSON": "JSON Schema"}


class BySchema(NamedTuple):
    """A key or value decoded to JSON. An empty `kind` means that it was not decoded."""

    kind: str = ""
    json: bytes = b""
    note: str | None = None


async def by_schema(
    visit: Visit, topic: str, field: str, data: RecordField, header: bytes | None
) -> BySchema:
    """Decode a key or a value by its schema, or return a note on why that is impossible.

    `header` is the value of the record header that may name the schema.
    """
    frame = frame_of(data.data, header)
    if frame is None:
        return BySchema()
    if data.size > DECODED_BYTES_MAX:
        return BySchema(note="It is too large to be decoded here: use `quorate consume --decode`.")
    if not data.is_whole:
        return BySchema(note="It is too large to be decoded in a list: open the record.")
    try:
        decoder, topic = await _decoder(visit), await final_topic(visit, topic)
        return await trio.to_thread.run_sync(
            _decoded, decoder, topic, field, frame, abandon_on_cancel=True
        )
    except InvalidData as error:
        is_number = field == "key" and isinstance(error, UnknownSchema)  # Those start with 0.
        return BySchema(note=None if is_number else str(error))
    except Failed as error:
        return BySchema(note=f"It may have schema {frame.schema}: {error.reason.rstrip('.')}.")


async def final_topic(visit: Visit, topic: str) -> str:
    """Return the topic whose schemas apply, which for a delay topic is its target."""
    return await visit.shared(
        ("final topic", topic), partial(subjects.final_topic, visit.client, topic)
    )


async def client_of(visit: Visit) -> RegistryClient:
    """Return a registry client for the visit's user. Raises Invalid if no registry is known.

    If users log in, registry credentials in the console's own settings are never used.
    """

    async def make() -> RegistryAccess:
        # It reads files.
        registry = await trio.to_thread.run_sync(lambda: registry_of(visit.target.renewed()))
        if (authenticator := visit.user.authenticator) is not None:
            return replace(registry, authorization=None, kafka_authenticator=lambda: authenticator)
        return registry

    return RegistryClient(await visit.shared("registry", make, KEPT_S))


async def _decoder(visit: Visit) -> RegistryDecoder:
    async def make() -> RegistryDecoder:
        return RegistryDecoder(await client_of(visit))

    return await visit.shared("schemas", make, KEPT_S)


class TopicDecoder:
    """Decodes the records of one search or download by their schemas, in a worker thread."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._decoder: RegistryDecoder | Failed = Failed("no registry was asked")
        self.failure: Failed | None = None
        """The registry's failure, if one kept a record that names a schema from being decoded."""

    async def connect(self, visit: Visit) -> None:
        """Prepare the decoder. Nothing is sent to the registry until a record names a schema."""
        try:
            self._decoder = await _decoder(visit)
            self._topic = await final_topic(visit, self._topic)
        except Failed as error:
            self._decoder = error

    def decode(
        self, field: str, data: bytes, header: bytes | None, origin: str = ""
    ) -> DecodedField | None:
        """Decode a key or value, or return None if it has no schema, does not fit it, or is too
        large.

        For a dead letter, `origin` is the topic that the record came from.
        """
        frame = frame_of(data, header) if len(data) <= DECODED_BYTES_MAX else None
        if frame is None:
            return None
        failure = self._decoder
        if isinstance(failure, RegistryDecoder):
            try:
                return failure.decode(origin or self._topic, field, frame)
            except InvalidData:
                return None
            except Failed as error:
                failure = error
        # A serialized integer often starts with a zero byte too, and only seems to name a schema.
        if readable.integer(data) is None:
            self.failure = failure
        return None

    def __call__(self, record: Record, field: str) -> tuple[object] | None:
        """Decode a record's "key" or "value" by its schema, so that a search filter can match its
        fields.

        Return the JSON value in a tuple of one, or None if it is null or cannot be decoded. Raises
        CannotJudge.
        """
        data = record.key if field == "key" else record.value
        header = dict(record.headers).get(HEADERS[field]) if record.headers else None
        if data is not None and len(data) > DECODED_BYTES_MAX and frame_of(data, header):
            raise CannotJudge
        found = None if data is None else self.decode(field, data, header, topic_of(record.headers))
        return None if found is None else (found.value,)


def headers_of(found: FoundRecord) -> list[tuple[str, bytes | None]]:
    """Return a record's headers, as far as they were read."""
    return [
        (name.data.decode(errors="surrogateescape"), None if value is None else value.data)
        for name, value in found.headers
    ]


def header_of(found: FoundRecord, field: str) -> bytes | None:
    """Return the value of the header that may name the schema of the record's "key" or "value"."""
    headers = {name.data: value.data for name, value in found.headers if value is not None}
    return headers.get(HEADERS[field].encode())


class NotEncoded(ViewRefused):
    """A key or value from a form cannot be encoded with its schema."""

    def __init__(self, reason: str, status: int = 400) -> None:
        super().__init__(f"Nothing was sent: {reason}", status)
        self.reason = reason


class FormField(NamedTuple):
    """A key or value from the form, as it is sent."""

    data: bytes
    remarks: Sequence[str] = ()
    """Sentences that tell the user how it was encoded."""
    headers: tuple[tuple[str, bytes], ...] = ()


async def encoded(
    visit: Visit, topic: str, field: str, text: bytes, recent: Sequence[FoundRecord]
) -> FormField | None:
    """Encode JSON as a "key" or "value" of the topic, or return None if that has no schema.

    The type is the one that the form names, or else that of the newest record in `recent`. The
    schema is the subject's newest version with that type. Without a subject, it is that record's.
    """
    type_name = visit.text(f"{field}_type").strip()
    warnings: list[str] = []
    given = [(each, getattr(each, field)) for each in recent if getattr(each, field) is not None]
    frame = frame_of(given[0][1].data, header_of(given[0][0], field)) if given else None
    is_number = bool(given) and readable.integer(given[0][1].data) is not None
    try:
        client = await client_of(visit)
        work = partial(_encoded, client, topic, field, text, frame, type_name, warnings.append)
        found = await trio.to_thread.run_sync(work, abandon_on_cancel=True)
    except Failed as error:
        is_plain = is_number or (frame is None and bool(given))
        if is_plain or (frame is None and not visit.target.registry.named):
            return None
        raise NotEncoded(
            f"the {field} may need a schema, and {error.reason.rstrip('.')}. To take it as it is, "
            "choose Text.",
            503,
        ) from None
    except ValueError as error:
        raise NotEncoded(error.reason if isinstance(error, DoesNotFit) else str(error)) from None
    if found is None:
        return None
    as_type = f", as {found.type_name}" if found.type_name else ""
    remarks = [
        f"The {field} has the {_NAMES[found.entry.type]} schema {found.entry.id}{as_type}.",
        *warnings,
    ]
    if field == "key" and frame is not None and header_of(given[0][0], field):
        # With a prefix, it would be another key than that of the topic's records.
        return FormField(found.payload, remarks, ((HEADERS[field], found.header),))
    return FormField(found.prefixed, remarks)


def _encoded(
    client: RegistryClient,
    topic: str,
    field: str,
    text: bytes,
    newest: FramedField | None,
    type_name: str,
    warn: Warn,
) -> EncodedField | None:
    entry = None
    with suppress(NotFound):
        entry = client.version(f"{topic}-{field}")
    has_subject = entry is not None
    if entry is None and newest is not None:
        with suppress(NotFound):
            wanted = newest.schema
            entry = client.by_id(wanted) if isinstance(wanted, int) else client.by_guid(str(wanted))
    if entry is None:
        return None
    if entry.id is None:
        raise Failed("the registry returned no id for the schema of the topic's newest record")
    choice = "latest" if has_subject else f"id:{entry.id}"
    encoder = RegistryEncoder(client, topic, field, choice, None, warn)
    encode = partial(_with_type, client, encoder, entry.type, topic, field, newest, type_name)
    try:
        return encode(_as_json(text))
    except ValueError:
        # Digits are a number in JSON, but the schema may want a string.
        if _NUMBER.fullmatch(text):
            with suppress(ValueError):
                return encode(b'"%b"' % text)
        raise


def _with_type(
    client: RegistryClient,
    encoder: RegistryEncoder,
    schema_type: str,
    topic: str,
    field: str,
    newest: FramedField | None,
    type_name: str,
    text: bytes,
) -> EncodedField:
    """Encode JSON as the type `type_name`, or else as that of the `newest` record."""
    if type_name:
        found = encoder.encode(text, None, type_name)
        if found.type_name != type_name:
            raise ValueError(f"schema {found.entry.id} has no type with the full name {type_name}.")
        return found
    recent_type = None
    if newest is not None:
        with suppress(InvalidData, Denied):
            schema = RegistryDecoder(client).schema(topic, field, newest.schema)
            if schema.schema_type == schema_type:
                recent_type = schema.type_name(newest.payload)
    try:
        return encoder.encode(text, None, recent_type)
    except ValueError:
        # The recent type is a guess, and the latest version may be meant. But a .proto file's first
        # message would be a worse guess.
        if recent_type is None or schema_type == "PROTOBUF":
            raise
    return encoder.encode(text)


def _as_json(text: bytes) -> bytes:
    """Return the text as JSON. A bare word that is not valid JSON is quoted as a string."""
    try:
        json.loads(text)
    except ValueError, RecursionError:
        if not text.lstrip().startswith((b"{", b"[", b'"')):
            return json.dumps(text.decode()).encode()
    return text


def _decoded(decoder: RegistryDecoder, topic: str, field: str, frame: FramedField) -> BySchema:
    found = decoder.decode(topic, field, frame)
    text = exact_json.dumps(found.value)
    kind = f"{_NAMES[found.type]} {str(found.schema)[:10]}"
    return BySchema(kind, text.encode(errors="backslashreplace"))
