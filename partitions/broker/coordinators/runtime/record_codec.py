"""Decodes the keys and values of coordinators' records, by the schemas in
`partitions/protocol/wire/schemas/coordinators`.

A key begins with an int16 for its type, and a value with one for its version. The schemas have
these as their first field, so `wire.encode_data` writes whole keys and values.
"""

from struct import error as StructError

from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.protocol.wire import MalformedFrame, Message
from partitions.protocol.wire.frames import data_decoder

_DAMAGE = (MalformedFrame, StructError, IndexError, UnicodeDecodeError)


def key_type(data: bytes) -> int:
    """Return the record type in a key's first two bytes. Raise BadRecord if the key is too
    short."""
    if len(data) < 2:
        raise BadRecord(f"a record of {len(data)} bytes cannot be read")
    return data[0] << 8 | data[1]


def read_key[M: Message](layout: type[M], data: bytes) -> M:
    """Decode a record's key with the schema `layout`. Raise BadRecord if it is malformed."""
    try:
        key: M = data_decoder(layout, 0)(data)[1]
    except _DAMAGE as error:
        raise BadRecord(f"a record of {len(data)} bytes cannot be read: {error}") from error
    return key


def read_value[M: Message](layout: type[M], data: bytes) -> M:
    """Decode a record's value in the version with which it begins. Raise BadRecord if it is
    malformed or from a newer release."""
    try:
        version = data[0] << 8 | data[1]
        if version > layout.SCHEMA.last:
            raise BadRecord(f"a value has version {version}: it was written by a newer release")
        value: M = data_decoder(layout, version)(data)[1]
    except _DAMAGE as error:
        raise BadRecord(f"a record of {len(data)} bytes cannot be read: {error}") from error
    return value
