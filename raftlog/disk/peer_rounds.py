"""Stores the number of the last durable WAL group commit that each peer has reported.

With these numbers, a node still recognizes a stale copy of a peer's directory after its own restart
(`raftlog.engine.network.identities`). The numbers only rise, so an outdated record is still true.
The file is therefore overwritten in place, and a damaged record is skipped. It is synced, so that a
snapshot of the running disk has it, unless the write-ahead log has the numbers too. Earlier
releases ignore the file.
"""

from collections.abc import Mapping
from contextlib import closing, suppress
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from raftlog.disk.fs import sync_or_truncate
from raftlog.disk.known_peers import ENTRIES_MAX
from raftlog.errors import DiskFailed
from raftlog.seams import FileSystem

FILE_NAME: Final = "peer-rounds"
_FIELDS: Final = Struct("<Q16sqQ")
_CRC_BYTES: Final = 4
_RECORD_BYTES: Final = _FIELDS.size + _CRC_BYTES


class PeerRound(NamedTuple):
    """The number of the last durable WAL group commit (`round`) that a peer has reported, and which
    of its processes (`incarnation`) did so."""

    directory: bytes
    incarnation: int
    round: int


def read_rounds(fs: FileSystem) -> dict[int, PeerRound]:
    """Return, by node id, the last durable WAL group commit that each peer has reported. Damaged or
    unreadable records are skipped."""
    rounds: dict[int, PeerRound] = {}
    with suppress(OSError), closing(fs.open(FILE_NAME)) as file:
        data = file.pread(min(file.size(), ENTRIES_MAX * _RECORD_BYTES), 0)
        for position in range(0, len(data) - _RECORD_BYTES + 1, _RECORD_BYTES):
            node, *fields = _FIELDS.unpack_from(data, position)
            if data.startswith(_encode(node, found := PeerRound(*fields)), position):
                rounds.setdefault(node, found)
    return rounds


def write_rounds(fs: FileSystem, rounds: Mapping[int, PeerRound], *, sync: bool = False) -> None:
    """Store the last durable WAL group commit that each peer has reported. This overwrites the file
    in place, and blocks.

    Raises OSError, and DiskFailed after a failed sync.
    """
    with closing(fs.open(FILE_NAME, create=True)) as file:
        size = file.size()
        file.pwrite([b"".join([_encode(*each) for each in rounds.items()])], 0)
        try:
            if sync:
                sync_or_truncate(file, size)
            if sync and not size:
                fs.sync_directory("")
        except OSError as error:
            raise DiskFailed(f"{FILE_NAME}: {error}") from error


def forget_rounds(fs: FileSystem) -> None:
    """Durably forget how far each peer's WAL had got, so that no peer's directory is refused as an
    older copy of itself."""
    if fs.exists(FILE_NAME):
        fs.unlink(FILE_NAME)
        fs.sync_directory("")


def _encode(node: int, known: PeerRound) -> bytes:
    fields = _FIELDS.pack(node, *known)
    return fields + crc32c(fields).to_bytes(_CRC_BYTES, "little")
