"""The simulation's state machine: a list that only grows, and a digest of how it grew.

An append-only list is the strictest register there is: the length of what a read saw orders it
against every write and every other read, so linearizability is checked by comparing integers.
"""

from array import array
from collections.abc import Iterator
from struct import Struct
from zlib import crc32

from raftlog.types import LogPosition

OPERATION = Struct(">QB")
"""The header of a command: the id of its operation, and the number of items it adds."""
_DIGEST = Struct(">I")
SLICE = 50
"""The number of items in each piece of a snapshot."""


class SimMachine:
    """The state machine that simulations replicate: an append-only list. Item n of `operations` is
    the id of the client operation that wrote offset n."""

    __slots__ = ("digest", "operations")

    def __init__(self) -> None:
        self.digest = 0
        """A CRC-32 chained over every applied command, so that replicas can be compared."""
        self.operations = array("Q")

    def apply(self, command: bytes, position: LogPosition) -> int:
        """Append the items that `command` writes to the replicated list, and return the offset of
        the first."""
        operation, span = OPERATION.unpack_from(command)
        base = len(self.operations)
        self.digest = crc32(command, self.digest)
        self.operations.extend([operation] * span)
        return base

    def snapshot(self) -> Iterator[bytes]:
        """Yield a snapshot: the checksum of all applied commands, and then the replicated list in
        pieces. No copy is needed, because existing items never change."""
        operations, count = self.operations, len(self.operations)
        yield _DIGEST.pack(self.digest)
        for at in range(0, count, SLICE):
            yield operations[at : min(at + SLICE, count)].tobytes()

    def restore(self, snapshot: bytes) -> None:
        """Replace the state by a snapshot."""
        (self.digest,) = _DIGEST.unpack_from(snapshot)
        self.operations = array("Q")
        self.operations.frombytes(snapshot[_DIGEST.size :])
