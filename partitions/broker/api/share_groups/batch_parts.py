"""Reassembles batches that were sent in parts, because they are too large for one call between
brokers."""

from collections.abc import Hashable
from functools import partial
from typing import NamedTuple

from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.seams import Reactor, Timer


class _Begun(NamedTuple):
    size: int
    data: bytearray
    timer: Timer


class BatchParts:
    """Reassembles batches that another broker sends in parts, as they are too large for one RPC."""

    def __init__(self, reactor: Reactor, bytes_max: int, timeout_us: int) -> None:
        """Buffer at most `bytes_max` bytes of incomplete batches.

        A batch is dropped if its next part does not arrive within `timeout_us`.
        """
        self._reactor = reactor
        self._bytes_max = bytes_max
        self._timeout_us = timeout_us
        self._begun: dict[Hashable, _Begun] = {}

    def add(self, name: Hashable, size: int, position: int, part: bytes) -> bytes | None:
        """Store `part`, the bytes at `position` of a batch of `size` bytes that is sent in parts
        and identified by `name`. Return the whole batch if it is now complete, and otherwise None.

        Raise KafkaError if a part is missing or the buffer is full; the sender must then start
        over.
        """
        before = self._forget(name)
        data = before.data if before is not None and position else bytearray()
        if len(data) != position or position + len(part) > size:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "a part of the batch is missing")
        if size + sum([each.size for each in self._begun.values()]) > self._bytes_max:
            raise KafkaError(
                ErrorCode.REQUEST_TIMED_OUT,
                "this batch cannot be accepted now: other large batches are being received",
            )
        data += part
        if len(data) == size:
            return bytes(data)
        due_us = self._reactor.now_us() + self._timeout_us
        timer = self._reactor.call_at(due_us, partial(self._expire, name))
        self._begun[name] = _Begun(size, data, timer)
        return None

    def _forget(self, name: Hashable) -> _Begun | None:
        begun = self._begun.pop(name, None)
        if begun is not None:
            begun.timer.cancel()
        return begun

    def _expire(self, name: Hashable) -> None:
        del self._begun[name]
