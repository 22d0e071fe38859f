"""Remembers the refused batches of idempotent producers, so that a later batch cannot take their
place.

A client has several batches of a partition in flight. For example:

1. The batch with the sequence numbers 0 to 9 is refused, because this broker does not lead yet.
2. The broker becomes the leader (or the missing topic is created again).
3. The batch 10 to 19 arrives. A partition that does not know the producer would accept it, since a
   producer may begin at any sequence number.
4. librdkafka then reports 0 to 9 as written, because their successor was. An acknowledged write
   would be lost.

So the batch that directly follows a refused one on the same connection is refused too, until the
refused one is sent again.

If the first error is retriable, the second batch also gets a retriable error, and not
OUT_OF_ORDER_SEQUENCE_NUMBER. That error makes librdkafka start a new epoch and resend all that it
has in flight, so batches with an unknown outcome would be written twice.
"""

from collections import OrderedDict

from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import BatchHeader

KEPT_MAX = 10_000
"""At most this many refusals are remembered, and the oldest are dropped. A refusal matters only for
seconds, while the client has requests in flight that it sent before it knew of the refusal."""
_OUT_OF_ORDER = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
_SEQUENCE_MASK = 0x7FFF_FFFF

Origin = tuple[int, str, int]
"""A batch's origin is its connection id, topic name and partition. The topic's id is not used,
since the topic may be created again."""


class RefusedBatches:
    """The last refused batch of each producer, for each connection and partition of a broker."""

    def __init__(self) -> None:
        self._last: OrderedDict[tuple[Origin, int], tuple[int, int, ErrorCode]] = OrderedDict()
        """By origin and producer id: the next batch's epoch and base sequence, and its error."""

    def __len__(self) -> int:
        return len(self._last)

    def note(self, origin: Origin, header: BatchHeader, error: ErrorCode) -> None:
        """Remember a batch that failed or has an unknown outcome, to refuse the next one too.

        Only idempotent producers' batches are remembered.
        """
        if header.producer_id < 0 or header.base_sequence < 0:
            return
        following = (header.last_sequence + 1) & _SEQUENCE_MASK
        next_error = ErrorCode.LEADER_NOT_AVAILABLE if error.retriable else _OUT_OF_ORDER
        self._last[origin, header.producer_id] = (header.producer_epoch, following, next_error)
        self._last.move_to_end((origin, header.producer_id))
        if len(self._last) > KEPT_MAX:
            self._last.popitem(last=False)

    def error_after(self, origin: Origin, header: BatchHeader) -> ErrorCode | None:
        """Return the error code for a batch whose sequence number directly follows that of its
        producer's last refused batch, since it must be refused too.

        For any other batch, return None, and forget that producer's refused batch.
        """
        last = self._last.get((origin, header.producer_id))
        if last is None:
            return None
        if last[:2] == (header.producer_epoch, header.base_sequence):
            return last[2]
        del self._last[origin, header.producer_id]
        return None
