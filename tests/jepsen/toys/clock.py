"""Virtual time for the toys and their clients. It costs a tenth of what trio's would."""

import heapq
import itertools
import types

import trio

STEP_S = 0.05
"""The toys run for this long at a time, and then the nemesis, which is on trio's clock."""


class Clock:
    def __init__(self):
        self.now = 0.0
        self._due = []
        self._order = itertools.count()

    @types.coroutine
    def sleep(self, seconds):
        yield seconds

    def start(self, coroutine):
        heapq.heappush(self._due, (self.now, next(self._order), coroutine))

    def advance(self, seconds):
        """Run all coroutines that are due within this time."""
        until, due = self.now + seconds, self._due
        while due and due[0][0] <= until:
            self.now, _, coroutine = heapq.heappop(due)
            try:
                sleep_s = coroutine.send(None)
            except StopIteration:
                continue
            heapq.heappush(due, (self.now + sleep_s, next(self._order), coroutine))
        self.now = until

    async def follow_trio(self):
        while True:
            await trio.sleep(STEP_S)
            self.advance(STEP_S)

    async def finish(self, coroutine):
        """Run a coroutine on this clock, and return its result to the calling task of trio."""
        results, has_ended = [], trio.Event()

        async def run():
            results.append(await coroutine)
            has_ended.set()

        self.start(run())
        await has_ended.wait()
        return results[0]

    def close(self):
        for _, _, coroutine in self._due:
            coroutine.close()
