"""Applies entries and loads snapshots in time slices, so that a state of gigabytes does not block
the event loop.

The Raft group continues meanwhile: it stores entries, votes, and this replica may be elected.
`MachineReplica` holds back whatever needs the state until it is complete.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, Protocol, runtime_checkable

from raftlog.disk.segment_log import SegmentLog
from raftlog.engine.engine import Engine
from raftlog.engine.group import Group
from raftlog.engine.snapshot_transfer import SNAPSHOT_CHUNK_BYTES
from raftlog.engine.snapshots import PAUSE_US, SnapshotScheduler
from raftlog.errors import CorruptLog, ReadFailed, WouldBlock
from raftlog.thresholds import threshold
from raftlog.types import Entry

SLICE_US: Final = 8_000
SLICE_STEPS = threshold(16, tiny=(1,))
"""A state machine that applies entries in short steps yields to the event loop after this many
steps, even if its time slice (`SLICE_US`) is not used up. Otherwise it would never yield in
simulations, whose clock stands still."""
READ_BYTES = threshold(256 * 1024, tiny=(512,))
CHUNKS_AHEAD = threshold(8, tiny=(1,))
"""While a snapshot is being loaded, this many of its chunks are read ahead, because the state
machine's `step` pulls chunks as it needs them and cannot wait for the disk."""


@runtime_checkable
class StepwiseMachine(Protocol):
    """A `StateMachine` also implements this interface if applying a command or loading a snapshot
    may take too long for one iteration of the event loop. That work is then done in short steps,
    and a snapshot is never in memory as a whole."""

    in_steps: bool
    """The `MachineReplica` that runs this state machine sets this to true. From then on, `apply`
    may return before a command is finished, and leave the rest to `step`."""

    def step(self) -> bool:
        """Continue, for a millisecond or two, what `apply` or `begin_restore` has left unfinished.
        Returns False if nothing was left. ValueError if a snapshot cannot be read."""

    def begin_restore(self, chunks: Iterator[bytes]) -> None:
        """Drop the state and any unfinished work, and begin to load the snapshot in `chunks`. Calls
        of `step` do the loading."""


class Stepper:
    """Feeds committed entries and snapshots to one state machine that works in short steps
    (`StepwiseMachine`), and yields to the event loop after each time slice."""

    def __init__(
        self,
        machine: StepwiseMachine,
        snapshots: SnapshotScheduler,
        execute: Callable[[Entry], None],
        on_reached: Callable[[int], None],
    ) -> None:
        """`execute(entry)` starts applying an entry to the state machine. `on_reached(index)` is
        called with the last applied index, but only at moments when no entry or snapshot is half
        done."""
        self.working = 0
        """The index of the entry or snapshot that the state machine is in the middle of, or 0."""
        self._machine = machine
        machine.in_steps = True
        self._snapshots = snapshots
        self._execute = execute
        self._on_reached = on_reached
        self._applied = self._commit = self._installed = 0
        self._entries: deque[Entry] = deque()
        """Committed entries that were read from the log, and wait to be applied."""
        self._ahead: deque[bytes] = deque()
        self._cursor: int | None = None
        """The next chunk of the snapshot being loaded starts at this byte. It is None if nothing is
        left to read."""
        self._scheduled = False
        self._log: SegmentLog
        self._engine: Engine
        self._group: Group

    def adopt(self, log: SegmentLog) -> Iterator[None]:
        """Restore the state machine from the snapshot of `log`. This is a generator, which yields
        after each short step so that other work can run."""
        self._log = log
        self._applied = self._commit = log.snapshot().position.index
        if self._applied:
            self._machine.begin_restore(self._chunks())
            while self._machine.step():
                yield

    def start(self, engine: Engine, group: Group) -> None:
        """Attach the stepper to the engine and the group, which is now running."""
        self._engine, self._group = engine, group

    def committed(self, index: int) -> None:
        """Apply the entries up to `index`: as many now as one time slice allows, and the rest
        later."""
        self._commit = max(self._commit, index)
        if not self._scheduled:
            self._slice()

    def installed(self) -> None:
        """Start loading the leader's snapshot, which has just replaced the log."""
        self._entries.clear()
        self.working = self._log.snapshot().position.index
        self._installed = self.working
        self._machine.begin_restore(self._chunks())
        self.committed(self.working)

    def _chunks(self) -> Iterator[bytes]:
        self._ahead.clear()
        self._cursor = 0
        return iter(self._next_chunk, None)

    def _next_chunk(self) -> bytes | None:
        self._read_chunks(1)
        return self._ahead.popleft() if self._ahead else None

    def _read_chunks(self, count: int) -> None:
        while self._cursor is not None and len(self._ahead) < count:
            _, chunk, done = self._log.read_snapshot(self._cursor, SNAPSHOT_CHUNK_BYTES)
            self._cursor = None if done else self._cursor + len(chunk)
            self._ahead.append(chunk)

    def _has_input(self) -> bool:
        """Read the log entries or snapshot chunks that the state machine needs next, and return
        True. If they must come from the disk, return False; the work then resumes when that read
        has finished."""
        try:
            with self._log.nowait():
                if self.working:
                    self._read_chunks(CHUNKS_AHEAD)
                else:
                    self._entries += self._log.read(self._applied + 1, self._commit + 1, READ_BYTES)
        except WouldBlock as error:
            self._scheduled = True
            error.wait(self._has_read)
            return False
        return True

    def _has_read(self, error: ReadFailed | None) -> None:
        reactor = self._engine.reactor
        pause_us = 0 if error is None else self._engine.timing.heartbeat_us
        reactor.call_at(reactor.now_us() + pause_us, self._continue)

    def _slice(self) -> None:
        reactor = self._engine.reactor
        until_us, steps, resumed = reactor.now_us() + SLICE_US, 0, self.working
        pause_us = 1
        while self._applied < self._commit:
            lacks_input = self._cursor is not None if self.working else not self._entries
            if lacks_input and not self._has_input():
                break
            if not self.working:
                if self._snapshots.lags:
                    pause_us = PAUSE_US
                    break
                self._begin_entry()
            if self._step():
                steps += 1
            else:
                self._applied, self.working = self.working, 0
                if steps or resumed:
                    break  # the next entry may be as long: let those who wait have this state
            if steps >= SLICE_STEPS or reactor.now_us() >= until_us:
                break
        if self._applied < self._commit and not self._scheduled:
            self._scheduled = True
            reactor.call_at(reactor.now_us() + pause_us, self._continue)
        if not self.working:
            self._on_reached(self._applied)

    def _step(self) -> bool:
        try:
            return self._machine.step()
        except ValueError as error:
            if self.working != self._installed:
                raise
            raise CorruptLog(f"the leader's snapshot cannot be used: {error}") from error

    def _begin_entry(self) -> None:
        self._cursor = None  # a machine need not read a snapshot to its end
        entry = self._entries.popleft()
        self.working = entry.index
        self._execute(entry)

    def _continue(self) -> None:
        self._scheduled = False
        if not self._engine.runs(self._group):
            return
        try:
            self._slice()
        except CorruptLog as error:
            self._group.take_offline(str(error))
