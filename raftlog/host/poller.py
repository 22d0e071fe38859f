"""Serves all readable sockets of an event loop together, by callbacks instead of tasks.

A *pass* handles input and then flushes the result: one group commit of the write-ahead log, a sync,
and a send to each peer. Trio would wake a task for each readable socket, and each task would make a
pass of its own. Here the sockets stay registered with one epoll set (`ReadWatch`), whose descriptor
is all that trio waits for. Input that arrives at the same time shares a pass, and a busy loop reads
again without a task switch. `direct_wait` saves that switch between passes too.

Readable sockets take turns, so a peer's heartbeat would wait for a request of every client.
Therefore some descriptors have *priority*: the connections to peers, the timers that send
heartbeats, and the finished syncs that release acknowledgements and votes. They are also served out
of turn, between two clients. That happens on the loop itself, so a loop that hangs sends nothing,
and its process loses its leaderships. Without epoll, nothing has priority.

A producer would wait for a request of every client too, such as the joins of a large group. So
while more sockets are readable than share a pass, every second pass is for the *preferred* ones.
"""

import time
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from typing import Any, Final, cast

from trio import Cancelled
from trio.lowlevel import (
    Abort,
    RunVar,
    Task,
    add_instrument,
    current_task,
    reschedule,
    spawn_system_task,
    wait_readable,
    wait_task_rescheduled,
)

from raftlog.host.direct_wait import DirectWait, descriptor_of_trio
from raftlog.host.loop_watch import LoopWatch
from raftlog.system.readiness import ReadWatch

SHARED_MAX: Final = 32
SHARED_BYTES: Final = 256 * 1024
"""After receiving this many bytes, or reading SHARED_MAX sockets, the poller stops reading so that
the resulting WAL writes and outgoing messages can be flushed."""
TURN_S: Final = 0.002
"""After this many seconds of work, the poller lets other trio tasks run before it polls again."""
PRIORITY_MAX: Final = 256
"""If more descriptors with priority are readable, they take turns."""
PRIORITY_INTERVAL_S: Final = 0.01
"""Descriptors with priority wait for clients this long, and then for the one that is being served.
It is a tenth of the default heartbeat interval, and long enough for many clients to share a
pass."""


class _Reader:
    """A suspended task, with the callback that the poller runs when the task's descriptor is
    readable."""

    __slots__ = ("error", "has_priority", "is_preferred", "read", "task")

    def __init__(self, read: Callable[[], bool], task: Task, has_priority: bool) -> None:
        self.has_priority = has_priority
        self.is_preferred = False
        self.read = read
        self.task = task
        self.error: BaseException | None = None


class Poller:
    """Runs the read callbacks of all readable descriptors of one trio loop. Get it from
    `current`."""

    def __init__(self) -> None:
        self._watch = ReadWatch()
        self._readers: dict[int, _Reader] = {}
        self._priority = ReadWatch()
        """The descriptors with priority, which are in `_watch` too."""
        self._priority_due_s = 0.0
        self._preferred = ReadWatch()
        """The preferred descriptors, which are in `_watch` too."""
        self._ends: list[Callable[[], None]] = []
        self._has_woken_task = False
        self.is_sharing = False
        """True while the poller runs a socket's read callback. Work that is passed to `after_input`
        meanwhile waits until the other readable sockets have been read too, so that one flush
        serves them all."""
        self.is_crowded = False
        """True while more sockets are readable than share a pass, which makes trio's turns long."""
        self.shared_bytes = 0
        """Received since the poller last flushed the resulting work. The callbacks add to it."""
        self._direct: DirectWait | None = None
        self._task = spawn_system_task(self._run, name="poller", context=copy_context())

    def wait_directly(self, watch: LoopWatch | None = None) -> bool:
        """From now on block on the sockets directly while trio has no other work, which saves an
        iteration of trio's scheduler. Each wait is reported to `watch`, which measures the event
        loop's stalls.

        Only the code that has started the loop may call this, once. Return False if this system or
        this release of trio does not allow it.
        """
        own, of_trio = self._watch.descriptor, descriptor_of_trio(self._task)
        if own is None or of_trio is None:
            return False
        self._direct = DirectWait(self._task, own, of_trio, watch)
        add_instrument(cast(Any, self._direct))
        return True

    async def serve(
        self,
        descriptor: int,
        read: Callable[[], bool],
        *,
        has_priority: bool = False,
        is_preferred: bool = False,
    ) -> None:
        """Call `read` whenever the descriptor is readable, until it returns False or raises."""
        if self._watch.descriptor is None:
            await wait_readable(descriptor)
            while read():
                await wait_readable(descriptor)
            return
        reader = _Reader(read, current_task(), has_priority)
        self._watch.add(descriptor)
        try:
            self._readers[descriptor] = reader
            if has_priority:
                self._priority.add(descriptor)
            if is_preferred:
                self.prefer(descriptor)
            await wait_task_rescheduled(partial(self._abort, descriptor, reader))
        finally:
            if self._readers.get(descriptor) is reader:  # interrupted before it fell asleep
                self._forget(descriptor)
            if reader.error is not None:  # also if `read` has cancelled its task before
                raise reader.error

    def prefer(self, descriptor: int) -> None:
        """Prefer a descriptor for the rest of its call of `serve`, if it is in one."""
        reader = self._readers.get(descriptor)
        if reader is not None and not reader.is_preferred:
            self._preferred.add(descriptor)
            reader.is_preferred = True

    def after_input(self, end: Callable[[], None]) -> None:
        """Call `end` once, after the poller has read the sockets that are readable now. Outside a
        read callback, call it at once.

        `end` must not raise.
        """
        if not self.is_sharing:
            end()
        elif end not in self._ends:
            self._ends.append(end)

    def serve_priority_if_due(self) -> bool:
        """Serve the descriptors with priority if clients have had their time; return whether so.

        A task calls this before it works for a client, because trio runs all tasks that are ready
        before it returns to the poller. A read callback must not call it.
        """
        if time.monotonic() < self._priority_due_s:
            return False
        for descriptor, _ in self._priority.readable(PRIORITY_MAX):
            self._read(descriptor)
        self._end_pass()
        # Counted from the end, so that clients get their time however busy the peers are.
        self._priority_due_s = time.monotonic() + PRIORITY_INTERVAL_S
        return True

    def _abort(self, descriptor: int, reader: _Reader, _raise_cancel: object) -> Abort:
        try:
            self._forget(descriptor)
        except BaseException as error:  # It would keep trio from cancelling the other tasks.
            reader.error = error
        return Abort.SUCCEEDED

    def _forget(self, descriptor: int) -> None:
        reader = self._readers.pop(descriptor, None)
        if reader is not None:
            self._watch.remove(descriptor)
            if reader.has_priority:
                self._priority.remove(descriptor)
            if reader.is_preferred:
                self._preferred.remove(descriptor)

    async def _run(self) -> None:
        """Serve the readable descriptors until the trio loop exits."""
        descriptor = self._watch.descriptor
        interruption: BaseException | None = None
        try:
            while descriptor is not None:
                try:
                    if interruption is not None:
                        self._fail_all(interruption)
                        interruption = None
                    await self._read_forever(descriptor)
                except Cancelled, GeneratorExit:
                    raise
                except BaseException as error:
                    if not self._readers:
                        raise
                    interruption = error
        finally:
            self._readers.clear()
            self._watch.close()
            self._priority.close()
            self._preferred.close()

    async def _read_forever(self, descriptor: int) -> None:
        while True:
            await wait_readable(descriptor)
            until = time.monotonic() + TURN_S
            while self._read_all():
                has_input = self._direct is not None and self._direct.wait()
                if not has_input and time.monotonic() >= until:
                    break

    def _fail_all(self, error: BaseException) -> None:
        """Raise an exception that has interrupted the poller itself in the tasks that it serves.

        It is usually a signal handler's, and trio would report it as an internal error if it ended
        a system task. Every task gets it, because the work of any may have been dropped.
        """
        self.is_sharing = False
        self._ends = []
        self.shared_bytes = 0
        for descriptor, reader in list(self._readers.items()):
            reader.error = error
            self._forget(descriptor)
            reschedule(reader.task)

    def _read_all(self) -> bool:
        """Serve each readable descriptor once. Return False if none was, or if a task was woken."""
        readable = self._watch.readable(SHARED_MAX)
        self.is_crowded = len(readable) == SHARED_MAX
        if not readable:
            return False
        self._has_woken_task = False
        if len(readable) == 1:
            self._read(readable[0][0])
        else:
            self._read_several(readable)
            if self.is_crowded:
                self._end_pass()
                self._read_several(self._preferred.readable(SHARED_MAX))
        if self._ends or self.shared_bytes:
            self._end_pass()
        return not self._has_woken_task

    def _read_several(self, readable: list[tuple[int, int]]) -> None:
        served_priority = False
        for descriptor, _ in readable:
            reader = self._readers.get(descriptor)
            if reader is None or (reader.has_priority and served_priority):
                continue  # it may no longer be readable
            if not reader.has_priority and self.serve_priority_if_due():
                served_priority = True
            self._read(descriptor)

    def _read(self, descriptor: int) -> None:
        """Run the callback that reads a readable descriptor. If the callback returns False or
        raises, wake the task that registered it."""
        reader = self._readers.get(descriptor)
        if reader is None:
            return  # an earlier callback has closed it
        goes_on = False
        self.is_sharing = True
        try:
            goes_on = reader.task.context.run(reader.read)
        except BaseException as error:
            reader.error = error
        finally:
            self.is_sharing = False
        if not goes_on:
            self._has_woken_task = True
            if descriptor in self._readers:
                self._forget(descriptor)
                reschedule(reader.task)
        if self.shared_bytes >= SHARED_BYTES:
            self._end_pass()

    def _end_pass(self) -> None:
        ends, self._ends = self._ends, []
        for end in ends:
            end()
        self.shared_bytes = 0


_CURRENT: Final[RunVar[Poller]] = RunVar("poller")


def current() -> Poller:
    """Return the poller of the running trio loop, and start it at the first call."""
    try:
        return _CURRENT.get()
    except LookupError:
        poller = Poller()
        _CURRENT.set(poller)
        return poller
