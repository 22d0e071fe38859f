"""Keeps the values from which a program's replicated objects began.

Until there is a snapshot, a start applies the whole log to what the constructors have set. If a new
release sets other values, the acknowledged state would change. So they are recorded twice:

- A file in the member's directory has each attribute's value from the first start with it. That
  also covers directories of earlier releases, and attributes that a later release adds.
- The log has the values before the first call, for members that join later.

A member whose program has changed a value that the log lacks takes a snapshot for those members.

A snapshot may lack an attribute because a method has deleted it, or because a later release has
added it. The file tells the two apart.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from crc32c import crc32c

from metadata.store.snapshots import CRC_BYTES
from metadata.syncobj import state_file, values
from raftlog.cbor_schema import Bytes, Int, tuple_of
from raftlog.disk.fs import OsFileSystem, replace_file
from raftlog.disk.properties import FILE_NAME as PROPERTIES
from raftlog.disk.properties import DirectoryLock
from raftlog.errors import CorruptLog
from raftlog.host.forks import keep_from_children

FILE_NAME: Final = "initial-values"
PART: Final = tuple_of(
    checksum=Int(0), number=Int(0), count=Int(1), content=Bytes(state_file.PART_BYTES)
)
"""One part of the record in the log. Several members may send theirs at once, and the checksum of
the whole record tells them apart."""

InitialValues = dict[str, dict[str, bytes]]
"""By object and attribute, each encoded."""


class Recorded(NamedTuple):
    """The initial values in a member's directory."""

    first: InitialValues
    """Those of each object's first start."""
    added: InitialValues
    """Those of attributes that later releases have added to the objects."""


def encoded(states: Mapping[str, Mapping[str, Any]]) -> InitialValues:
    """Encode the attributes of each object."""
    return {
        name: {attribute: values.encode(value) for attribute, value in state.items()}
        for name, state in states.items()
    }


def recorded_in(directory: str, own: InitialValues, *, sync: bool) -> Recorded:
    """Add the attributes that a member's directory does not have yet, and return all that it has.

    Raises Misconfigured if the directory is in use, OSError and CorruptLog.
    """
    fs = OsFileSystem(directory, sync=sync)
    with keep_from_children(DirectoryLock(fs.root)):
        # A directory that belongs to no member yet has acknowledged nothing.
        known = _read(fs) if fs.exists(PROPERTIES) and fs.exists(FILE_NAME) else Recorded({}, {})
        merged = Recorded(own | known.first, dict(known.added))
        for name, state in own.items():
            added = {each: state[each] for each in state if each not in merged.first[name]}
            merged.added[name] = added | known.added.get(name, {})
        if merged != known:
            replace_file(fs, FILE_NAME, state_file.encode(0, merged._asdict()))
    return merged


def _read(fs: OsFileSystem) -> Recorded:
    path = fs.root / FILE_NAME
    try:
        return Recorded(**state_file.decode(path.read_bytes())[1])
    except (TypeError, ValueError) as error:
        raise CorruptLog(
            f"{path} is damaged. Copy it from another member, or delete it and start the release "
            "of your program that has the first initial values"
        ) from error


def parts_of(own: InitialValues) -> list[tuple[int, int, int, bytes]]:
    """Split the record for the log into parts of the shape PART."""
    file = state_file.encode(0, own)
    checksum, parts = crc32c(file[:-CRC_BYTES]), state_file.parts_of(file)
    return [(checksum, number, len(parts), part) for number, part in enumerate(parts)]


class PartialRecords:
    """Collects the parts of records from the log."""

    def __init__(self) -> None:
        self._parts: dict[int, dict[int, bytes]] = {}

    def add(self, part: object) -> InitialValues | None:
        """Return the record that this part completes, if any. Raises ValueError and SchemaError."""
        checksum, number, count, content = PART.unpack(part)
        parts = self._parts.setdefault(checksum, {})
        parts[number] = content
        if len(parts) < count:
            return None
        del self._parts[checksum]
        return state_file.decode(b"".join([parts[each] for each in sorted(parts)]))[1]
