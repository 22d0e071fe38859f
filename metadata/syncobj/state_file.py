"""The file format in which `migration` exports a program's state, and `initial_values` keeps it."""

from collections.abc import Mapping
from typing import Any, Final

from crc32c import crc32c

from metadata.store.snapshots import CRC_BYTES, unsealed
from metadata.syncobj import values

MAGIC: Final = b"quorate objects 1\n"
PART_BYTES: Final = 512 * 1024
"""A state is sent through the log in parts of this size."""


def encode(version: int, states: Mapping[str, Mapping[str, Any]]) -> bytes:
    """Encode the version of the methods in use, and the attributes of each object."""
    content = MAGIC + values.encode([version, dict(states)])
    return content + crc32c(content).to_bytes(CRC_BYTES, "big")


def decode(file: bytes) -> tuple[int, dict[str, dict[str, Any]]]:
    """Return a state file's code version and objects' attributes. Raise ValueError if damaged."""
    version, states = values.decode_own(unsealed(MAGIC, file))
    return version, states


def parts_of(file: bytes) -> list[bytes]:
    """Split a file for the log."""
    return [file[at : at + PART_BYTES] for at in range(0, len(file), PART_BYTES)]
