"""Keys and values by their schema. The registry is asked as the user who looks at them."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Final, NamedTuple

import trio

from cli.errors import Failed
from cli.schemas.client import RegistryClient
from cli.schemas.connecting import registry_of
from cli.schemas.serdes import Decoder, Frame, UnknownSchema, frame_of
from cli.servers.console.records.chunks import Field
from cli.servers.console.visit import Visit
from partitions.registry.formats import InvalidData

KEPT_S: Final = 60.0
"""A user's schemas are asked for again after this time, and so is the right to them."""
DECODED_BYTES_MAX: Final = 2 * 1024 * 1024
_NAMES: Final = {"AVRO": "Avro", "PROTOBUF": "Protobuf", "JSON": "JSON Schema"}


class BySchema(NamedTuple):
    """Without a `kind`, it is to be shown as if it had no schema."""

    kind: str = ""
    json: bytes = b""
    note: str | None = None


async def by_schema(
    visit: Visit, topic: str, field: str, data: Field, header: bytes | None
) -> BySchema:
    """`header` is the value of the record's header that may name the schema."""
    frame = frame_of(data.data, header)
    if frame is None:
        return BySchema()
    if data.size > DECODED_BYTES_MAX:
        return BySchema(note="It is too large to be decoded here: use `quorate consume --decode`.")
    if not data.is_whole:
        return BySchema(note="It is too large to be decoded in a list: open the record.")
    try:
        decoder = await visit.shared("schemas", lambda: _decoder(visit), KEPT_S)
        return await trio.to_thread.run_sync(
            _decoded, decoder, topic, field, frame, abandon_on_cancel=True
        )
    except InvalidData as error:
        is_number = field == "key" and isinstance(error, UnknownSchema)  # Those start with 0.
        return BySchema(note=None if is_number else str(error))
    except Failed as error:
        return BySchema(note=f"It may have schema {frame.schema}: {error.message.rstrip('.')}.")


async def _decoder(visit: Visit) -> Decoder:
    """Where users log in, no login among the console's own settings is used."""
    registry = await trio.to_thread.run_sync(registry_of, visit.target)  # It reads certificates.
    if (login := visit.user.login) is not None:
        registry = replace(registry, authorization=None, kafka_login=lambda: login)
    return Decoder(RegistryClient(registry))


def _decoded(decoder: Decoder, topic: str, field: str, frame: Frame) -> BySchema:
    found = decoder.decode(topic, field, frame)
    text = json.dumps(found.value, ensure_ascii=False)
    kind = f"{_NAMES[found.type]} {str(found.schema)[:10]}"
    return BySchema(kind, text.encode(errors="backslashreplace"))
