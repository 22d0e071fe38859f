"""Checks the batches of a Produce request in steps, if they are too much work for one.

Meanwhile the request's connection handles no further request, so its batches keep their order. A
large batch is decompressed on a thread. A broker does that for one batch at a time, and finishes
its scan before the next begins, which bounds the memory.
"""

import sys
from collections import deque
from collections.abc import Callable
from functools import partial

from partitions.broker.api.data.record_checks import LargeBatch
from raftlog.seams import Reactor
from raftlog.tasks import Call, sleep


class DeferredBatches:
    """Runs the steps of all of a broker's Produce requests that have deferred batches."""

    def __init__(self, memory_bytes: int = sys.maxsize) -> None:
        self._memory_bytes = memory_bytes
        self._is_busy = False
        self._waiting: deque[Callable[[None], None]] = deque()

    async def append_all(
        self, reactor: Reactor, is_open: Callable[[], bool], step: Callable[[], LargeBatch | None]
    ) -> None:
        """Call `step` as long as the request `is_open`. It appends some batches, and returns the
        next one's scan if that has to be made first."""
        await sleep(reactor, 0)
        while is_open():
            large = step()
            if large is not None:
                await self._scan(reactor, is_open, large)
            else:
                await sleep(reactor, 0)

    async def _scan(self, reactor: Reactor, is_open: Callable[[], bool], large: LargeBatch) -> None:
        if self._is_busy:
            await Call[None](self._waiting.append)
        self._is_busy = True
        try:
            if is_open():
                decompress = partial(large.decompress, self._memory_bytes)
                await Call[None](partial(_offload, reactor, decompress))
            while is_open() and not large.is_done:
                large.step()
                await sleep(reactor, 0)
        finally:
            if self._waiting:
                reactor.call_soon(partial(self._waiting.popleft(), None))
            else:
                self._is_busy = False


def _offload(
    reactor: Reactor, job: Callable[[], None], done: Callable[[Exception | None], None]
) -> None:
    def ended(error: BaseException | None) -> None:
        if error is not None and not isinstance(error, Exception):
            raise error
        done(error)

    reactor.offload_read(job, ended)
