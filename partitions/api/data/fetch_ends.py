"""Answers consumers that have only batches without records left to read in a partition.

Such a consumer gets one empty batch at once, so that its position reaches the log's end. Some
clients cannot pass it, and would ask for it again without a pause. So when a connection asks again,
the batch does not end the long poll. It is still added to the response, because other clients ask
again after they have dropped a response, or after a seek.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

from partitions.records import ControlType, EndTxnMarker, build_end_txn_marker, parse_header, stamp
from partitions.records.header import NO_TIMESTAMP
from raftlog.types import Buffer

BARE_VERSION: Final = 11
"""From this version of Fetch on, a response may have nothing but an empty batch."""
REMEMBERED_MAX: Final = 50_000
"""A broker remembers this many pairs of a connection and a partition, as many as fetch sessions may
have partitions."""


def end_of_log(empty: Buffer, offset: int, version: int) -> bytes:
    """Return the batches for a Fetch of this `version` at `offset`, where only `empty` is left.

    Some clients of old versions cannot bear a response in which no batch has a record. kafka-go 0.4
    goes back to offset 1 and delivers all records again, and kafka-python 2.0.2 raises IndexError.
    So a marker of no producer comes first. It lies before `offset`, and every client drops what
    lies there, because a stored batch may begin before the requested offset too.
    """
    if version >= BARE_VERSION or not offset:
        return bytes(empty)
    commit = EndTxnMarker(ControlType.COMMIT, 0)
    marker = build_end_txn_marker(commit, producer_id=-1, producer_epoch=-1, timestamp=NO_TIMESTAMP)
    stamp(marker, offset - 1, parse_header(empty).leader_epoch)
    return b"".join([marker, empty])


class SentEnds:
    """Remembers which connections have been offered the empty batch at the end of a partition."""

    def __init__(self) -> None:
        self._ends: OrderedDict[tuple[int, int], int] = OrderedDict()
        """The offset after the batch, by connection and Raft group, the least recently asked for
        first."""

    def is_repeat(self, connection: int, group: int, end: int) -> bool:
        """Note that a connection asks for the empty batch before `end`; True if it has before."""
        before = self._ends.pop((connection, group), None)
        self._ends[connection, group] = end
        if len(self._ends) > REMEMBERED_MAX:
            self._ends.popitem(last=False)
        return before == end
