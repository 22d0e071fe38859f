"""Encodes and decodes the Kafka wire protocol, without I/O.

- `schemas/` has a data file for every API, generated from kio's classes, and `schema` loads them.
- `messages` makes one class per struct, for all versions. `stubs/` declares them for type checkers.
- `decoding` and `encoding` compile one flat function each way, when an API and version is first
  used. `source` and `varints` help them.
- `frames` decodes requests and encodes responses, and `client` does the reverse for a client.
- `apikeys` lists the APIs, and `permissions` what each requires. `errorcodes` finds the error codes
  in a response, and `errors` has the exceptions.

Input is treated as hostile. Any error in a frame raises MalformedFrame and nothing else. Every
length is checked against the bytes that remain before anything is allocated for it, and a request
may hold `REQUEST_ELEMENTS_MAX` array elements in all. Otherwise, what Kafka accepts is accepted.
Output comes from our own handlers, so an invalid value is a bug, and raises struct.error, TypeError
or ValueError.

Field names are snake_case without the unit: `throttle_time` and `max_wait` are in milliseconds.
Times are int milliseconds, error codes are ints, and uuids are 16 raw bytes (zero for none).
`records` is a memoryview into the frame, so copy what must outlive the request. Arrays default to
`()`. Absent tagged structs are None.

Every struct is `wire.<schema>.<Struct>`, such as `wire.metadata.MetadataRequest`, both in
annotations and as its constructor. A schema's classes are built when it is first named at run time.
A request knows its `API_KEY` and the class of its `RESPONSE`. Struct names that are ambiguous
within an API are prefixed: `RequestPartitionData`, `ResponsePartitionData`.

Start reading at `frames.decode_request`.
"""

from typing import TYPE_CHECKING

from partitions.protocol.wire.apikeys import ApiKey as ApiKey
from partitions.protocol.wire.client import FRAME_BYTES_MAX as FRAME_BYTES_MAX
from partitions.protocol.wire.client import Frames as Frames
from partitions.protocol.wire.client import WireClient as WireClient
from partitions.protocol.wire.decoding import REQUEST_ELEMENTS_MAX as REQUEST_ELEMENTS_MAX
from partitions.protocol.wire.decoding import STRING_BYTES_MAX as STRING_BYTES_MAX
from partitions.protocol.wire.errorcodes import error_finder as error_finder
from partitions.protocol.wire.errors import MalformedFrame as MalformedFrame
from partitions.protocol.wire.errors import TooManyElements as TooManyElements
from partitions.protocol.wire.errors import UnsupportedApi as UnsupportedApi
from partitions.protocol.wire.frames import RequestHeader as RequestHeader
from partitions.protocol.wire.frames import decode_data as decode_data
from partitions.protocol.wire.frames import decode_request as decode_request
from partitions.protocol.wire.frames import decode_response as decode_response
from partitions.protocol.wire.frames import encode_data as encode_data
from partitions.protocol.wire.frames import encode_request as encode_request
from partitions.protocol.wire.frames import encode_response as encode_response
from partitions.protocol.wire.frames import peek_header as peek_header
from partitions.protocol.wire.frames import stand_in as stand_in
from partitions.protocol.wire.frames import supports as supports
from partitions.protocol.wire.frames import version_range as version_range
from partitions.protocol.wire.messages import Message as Message
from partitions.protocol.wire.messages import Request as Request
from partitions.protocol.wire.messages import Response as Response
from partitions.protocol.wire.messages import message_classes

if TYPE_CHECKING:
    from partitions.protocol.wire.stubs import *  # noqa: F403
else:

    def __getattr__(name: str) -> object:
        try:
            classes = globals()[name] = message_classes(name)
        except FileNotFoundError:
            raise AttributeError(f"{__name__} has neither a name nor a schema {name!r}") from None
        return classes
