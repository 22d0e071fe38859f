"""Converts frames to messages and back. The rest of the broker and its tests call these functions.

Codecs are compiled the first time an API and version is used, which takes one to a few
milliseconds, and are then cached. Unused versions cost nothing.
"""

import struct
from collections.abc import Callable
from functools import cache
from typing import Any, NamedTuple

from partitions.protocol.wire.decoding import compile_decoder
from partitions.protocol.wire.encoding import compile_encoder
from partitions.protocol.wire.errors import MalformedFrame, UnsupportedApi
from partitions.protocol.wire.messages import Message, Request, Response, message_classes
from partitions.protocol.wire.schema import WireSchema, load_index, load_schema
from raftlog.types import Buffer

HEADER_BYTES_MIN = 8
"""Every request begins with API key, version (int16 each) and correlation id (int32)."""

_HEAD = struct.Struct(">hhi").unpack_from
_CORRELATION = struct.Struct(">i").unpack_from
_INDEX = load_index()

_Codec = Callable[..., Any]
_request_decoders: dict[tuple[int, int], _Codec] = {}
_response_encoders: dict[tuple[int, int], _Codec] = {}
_request_encoders: dict[tuple[int, int], _Codec] = {}
_response_decoders: dict[tuple[type[Response], int], _Codec] = {}


class RequestHeader(NamedTuple):
    """A request header of version 1 or 2, without its tagged fields, which are unused."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None


def version_range(api_key: int) -> tuple[int, int]:
    """Return an API's first and last version that have a schema. An unknown key raises KeyError."""
    api = _INDEX[api_key]
    return api.first, api.last


def supports(api_key: int, version: int) -> bool:
    """Return whether there is a schema for this API and version."""
    api = _INDEX.get(api_key)
    return api is not None and api.first <= version <= api.last


def stand_in(api_key: int, version: int) -> Request[Response] | None:
    """Return an empty request that stands in for an undecodable one, so that it can be refused.

    Return None if the response has no top-level error code, but only one for each item.
    """
    schema = _schema(api_key)
    if all(field.name != "error_code" for field in schema.fields(schema.response, version)):
        return None
    request: Request[Response] = getattr(message_classes(schema.name), schema.request)()
    return request


def peek_header(frame: Buffer) -> tuple[int, int, int]:
    """Return a request frame's API key, version and correlation id, or raise MalformedFrame."""
    if len(frame) < HEADER_BYTES_MIN:
        raise MalformedFrame(f"a request of {len(frame)} bytes has no header")
    key, version, correlation_id = _HEAD(frame)
    return key, version, correlation_id


def decode_request(frame: Buffer) -> tuple[RequestHeader, Request[Response]]:
    """Decode a whole request frame, without its size prefix.

    `records` values are memoryviews of the frame. Raises MalformedFrame, or UnsupportedApi
    when the header names no schema.
    """
    key, version, correlation_id = peek_header(frame)
    decode = _request_decoders.get((key, version))
    if decode is None:
        if not supports(key, version):
            raise UnsupportedApi(key, version, correlation_id)
        schema = _schema(key)
        decode = _decoder(schema, schema.request, version, "request")
        _request_decoders[key, version] = decode
    client_id, body = _decoded(decode, frame, key, version)
    return RequestHeader(key, version, correlation_id, client_id), body


def encode_response(
    api_key: int, version: int, correlation_id: int, body: Response
) -> list[Buffer]:
    """Encode a response with its size prefix.

    `records` values may be one buffer or a list of buffers; large ones are returned as they
    are, not copied. Raises KeyError for an unknown API, ValueError for an unknown version.
    """
    encode = _response_encoders.get((api_key, version))
    if encode is None:
        schema = _schema(api_key)
        encode = _encoder(schema, schema.response, version, "response")
        _response_encoders[api_key, version] = encode
    buffers: list[Buffer] = encode(correlation_id, body)
    return buffers


def encode_request(
    api_key: int, version: int, correlation_id: int, client_id: str | None, body: Request[Response]
) -> list[Buffer]:
    """Encode a request with its size prefix (what a client sends)."""
    encode = _request_encoders.get((api_key, version))
    if encode is None:
        schema = _schema(api_key)
        encode = _encoder(schema, schema.request, version, "request")
        _request_encoders[api_key, version] = encode
    buffers: list[Buffer] = encode(correlation_id, client_id, body)
    return buffers


def decode_response[R: Response](kind: type[R], version: int, frame: Buffer) -> tuple[int, R]:
    """Decode a response frame, given without its size prefix, into its correlation id and body."""
    if len(frame) < 4:
        raise MalformedFrame(f"a response of {len(frame)} bytes has no correlation id")
    decode = _response_decoders.get((kind, version))
    if decode is None:
        decode = _response_decoders[kind, version] = _decoder(
            kind.SCHEMA, kind.__name__, version, "response"
        )
    _, body = _decoded(decode, frame, kind.API_KEY, version)
    return _CORRELATION(frame)[0], body


def encode_data(message: Message, version: int) -> bytes:
    """Encode a struct that is embedded in bytes or stored in a log, such as an assignment.

    The caller writes the version number before it, if the format has one.
    """
    data: bytes = _data_encoder(type(message), version)(message)
    return data


def decode_data[M: Message](kind: type[M], version: int, buffer: Buffer) -> M:
    """Decode an embedded or stored struct from the start of `buffer`, or raise MalformedFrame."""
    message: M = _decoded(data_decoder(kind, version), buffer, kind.SCHEMA.name, version)[1]
    return message


_data_encoder: Callable[..., _Codec] = cache(
    lambda kind, version: _encoder(kind.SCHEMA, kind.__name__, version, "data")
)
data_decoder: Callable[..., _Codec] = cache(
    lambda kind, version: _decoder(kind.SCHEMA, kind.__name__, version, "data")
)
"""Returns the cached decoder of an embedded or stored struct, given its class and version.

Loops over many structs can call that function directly, instead of `decode_data`. `compile_decoder`
describes it.
"""


def _decoded(decode: _Codec, frame: Buffer, schema: int | str, version: int) -> Any:
    """Run a compiled decoder, and turn any error from invalid bytes into MalformedFrame."""
    kind: type[MalformedFrame] = MalformedFrame
    try:
        return decode(frame)
    except MalformedFrame as error:
        kind, reason = type(error), str(error)
    except struct.error, IndexError:
        reason = "the frame ends too early"
    except UnicodeDecodeError as error:
        reason = f"a string is not UTF-8: {error.reason} at byte {error.start} of it"
    name = schema if isinstance(schema, str) else _INDEX[schema].name
    raise kind(f"{name} v{version}: {reason}")


def _schema(api_key: int) -> WireSchema:
    return load_schema(_INDEX[api_key].name)


def _check_version(schema: WireSchema, version: int) -> None:
    if not schema.first <= version <= schema.last:
        raise ValueError(f"{schema.name} has versions {schema.first}-{schema.last}, not {version}")


def _decoder(schema: WireSchema, struct_name: str, version: int, prefix: str) -> _Codec:
    _check_version(schema, version)
    return compile_decoder(schema, message_classes(schema.name), version, struct_name, prefix)


def _encoder(schema: WireSchema, struct_name: str, version: int, prefix: str) -> _Codec:
    _check_version(schema, version)
    return compile_encoder(schema, version, struct_name, prefix)
