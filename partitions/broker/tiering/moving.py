"""Checks that an object store at a new URL has every remote segment of this broker's replicas,
before the cluster switches to that URL.

The check may take longer than the operator's request may wait. It then goes on in the background,
and the operator's next request picks up its progress.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from partitions.broker.storage.remote.segments import RemoteList, RemoteSegment
from partitions.broker.tiering.checks import compare_page, fault_of
from partitions.object_stores.seam import ObjectStore, ObjectStoreError
from raftlog.seams import Reactor
from raftlog.tasks import run

AT_ONCE: Final = 4
"""Before tiered storage switches to a new URL, a broker verifies that its remote segments are
there. It checks this many partitions at the same time."""
KEPT_US: Final = 15 * 60 * 1_000_000
"""If the check of an object store at a new URL outlasts the request that started it, a repeated
request may reuse its result for this long after it has ended."""


class MoveCheck:
    """Checks that the object store at a new URL has the remote segments of this broker's logs. Its
    messages have no subject, because the caller puts "broker N" before them."""

    def __init__(self, reactor: Reactor, present: ObjectStore, new: ObjectStore) -> None:
        self._reactor = reactor
        self._present = present
        self._new = new
        self._compared: dict[str, int] = {}
        """By partition folder, the offset below which all segments were found at the new URL."""
        self._is_long = self._has_advanced = False
        self._ended_us: int | None = None
        self._workers = self._partitions_left = 0
        self._doubts: list[str] = []
        """Messages about objects that the new URL lacks, while it is checked whether the present
        one lacks them too."""
        self._problem = ""
        self._done: Callable[[str], None] = lambda problem: None

    @property
    def is_outdated(self) -> bool:
        """Whether the check of the new object store has ended, and a further request must start a
        new one. Only a check that outlasted its request may be reused, for KEPT_US."""
        if self._workers or self._ended_us is None:
            return False
        return not self._is_long or self._reactor.now_us() > self._ended_us + KEPT_US

    def compare(self, logs: Iterable[RemoteList], done: Callable[[str], None]) -> None:
        """Start checking that the new object store has all segments in `logs`, or join the check
        that is running. At its end, only the latest caller's `done` is called: with a description
        of the problem, or with "" if nothing is missing."""
        self._done, self._has_advanced = done, False
        if not self._workers:
            named = [each for each in logs if each]
            self._workers, self._partitions_left = AT_ONCE, len(named)
            self._problem, self._doubts, waiting = "", [], iter(named)
            for _ in range(AT_ONCE):
                run(self._compare_all(waiting), self._ended, ObjectStoreError)

    def postpone(self) -> str:
        """Let the check of the new object store go on in the background, because the operator's
        request cannot wait any longer. Return a message for the operator with the progress or the
        problem so far, or "" if there was no progress since the request began."""
        self._is_long = True
        if self._problem or self._doubts:
            return self._problem or self._doubts[0]
        if not (self._workers and self._has_advanced):
            return ""
        return (
            f"has yet to check the objects of {self._partitions_left} partition(s) there, "
            "and goes on: repeat the command"
        )

    async def _compare_all(self, waiting: Iterator[RemoteList]) -> None:
        for named in waiting:
            await self._compare(named)
            self._partitions_left -= 1

    async def _compare(self, named: RemoteList) -> None:
        folder = named[0].prefix
        while not self._problem and (
            first := next(named.since(self._compared.get(folder, 0)), None)
        ):
            doubtful, end = await compare_page(self._new, named, first)
            for segment in doubtful:
                if fault := await fault_of(self._new, segment):
                    doubt = (
                        f"finds that {fault}. Stop the uploads, and copy every object with its key"
                    )
                    self._doubts.append(doubt)
                    if not await self._is_lost(segment):
                        self._problem = doubt
                        return
                    self._doubts.remove(doubt)
            self._compared[folder], self._has_advanced = end, True

    async def _is_lost(self, segment: RemoteSegment) -> bool:
        """Return whether a segment that the new object store lacks is missing or damaged in the
        present store too. Switching to the new store then loses nothing."""
        try:
            return bool(await fault_of(self._present, segment))
        except ObjectStoreError:
            return False

    def _ended(self, error: ObjectStoreError | None) -> None:
        if error is not None:
            self._problem = self._problem or f"cannot read: {error}"
        self._workers -= 1
        if not self._workers:
            self._ended_us = self._reactor.now_us()
            self._done(self._problem)
