"""Lets the poller (the task that reads all sockets) wait for input by itself, while trio has
nothing else to do.

One iteration of trio's scheduler costs as much as handling a small message, and each message or
completed sync would take one. So a loop of our own stays in the poller between inputs. It returns
to trio as soon as a task is woken, one of trio's own descriptors is ready, or trio's next deadline
has come. No task waits longer than it would otherwise.

A loop that belongs to a user's program must not do that. An exception from the program's signal
handler would surface in the poller, a system task, which trio reports as an internal error. The
instrument would also slow down each of the program's task switches.

Trio does not publish the descriptor on which it waits. If a release of trio has it elsewhere, the
poller returns to trio for every wait, which is only slower.
"""

import select
from time import monotonic
from typing import Final

from trio.lowlevel import Task

from raftlog.host.loop_watch import LoopWatch

STAY_MAX_S: Final = 0.2
"""The task that polls the sockets lets trio's scheduler run at least this often, so that trio
notices a deadline that a callback has set on a cancel scope."""


class DirectWait:
    """Lets the task that reads all sockets block on them directly, without returning to trio's
    scheduler, while no other task has work.

    It is registered as a trio instrument, and so learns of trio's deadlines and woken tasks.
    """

    def __init__(self, task: Task, own: int, of_trio: int, watch: LoopWatch | None) -> None:
        """Prepare for `task`, which reads all sockets, to wait on two epoll descriptors at once:
        its `own`, and that of trio's loop.

        Each wait is reported to `watch`, if there is one, which measures how long the event loop
        goes without polling.
        """
        self._task = task
        self._only_own = [(own, select.POLLIN)]
        self._poll = select.poll()
        for descriptor in (own, of_trio):
            self._poll.register(descriptor, select.POLLIN)
        self._watch = watch
        self._until = 0.0

    def before_io_wait(self, timeout: float) -> None:
        self._until = monotonic() + min(timeout, STAY_MAX_S)

    def task_scheduled(self, task: Task) -> None:
        if task is not self._task:
            self._until = 0.0  # also after it has run: it may have set an earlier deadline

    def wait(self) -> bool:
        """Block until a watched socket is readable and return True, or return False if trio has
        other work to do."""
        left_s = self._until - monotonic()
        if left_s <= 0:
            return False
        watch = self._watch
        if watch is not None:
            watch.before_io_wait(left_s)
        ready = self._poll.poll(1000 * left_s)
        if watch is not None:
            watch.after_io_wait(left_s)
        return ready == self._only_own


def descriptor_of_trio(task: Task) -> int | None:
    """Return the epoll descriptor of the trio loop that runs `task`, or None if it is not found."""
    try:
        return int(getattr(task._runner.io_manager, "_epoll").fileno())  # noqa: B009
    except AttributeError:
        return None
