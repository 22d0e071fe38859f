"""Run a user's command for `quorate meta lock` or `quorate queue work`, and stop it and all its
descendants before the distributed lock or the message's lock expires.

Descendants are found by a *marker*: a unique number that child processes inherit (on Linux, as an
otherwise unused resource limit). `quorate jepsen` finds a node's processes in the same way. A
process group would not do: a separate group would take the terminal from the command, and
`timeout`, `setsid` and shells leave their group.
"""

import os
import secrets
import selectors
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import count
from math import inf
from typing import Any, Final

from cli.supervision.terminal import TerminalLoan
from jepsen.hosts.process_reaper import Reaper
from jepsen.hosts.process_tree import ProcessTree, marking
from raftlog import system

TERMINATE_AT: Final = 0.2
KILL_AT: Final = 0.05
"""A command gets SIGKILL when only this fraction of its lock's duration is left before the lock
expires. It gets SIGTERM earlier, at the fraction `TERMINATE_AT`."""
LOOK_S: Final = 0.025
FEW_THREADS: Final = 64
"""Up to this many threads can each wait for a command's exit on a pidfd. With more threads, they
only poll their commands, and less often the more there are."""
_HARMLESS: Final = "CHLD CONT INFO PIPE STOP TSTP TTIN TTOU URG WINCH XFSZ"
_BEYOND_HELP: Final = "BUS FPE ILL KILL SEGV SYS TRAP"
_NO_PROCESS: Final = 2**31 - 1


def _new_marker() -> int:
    return (1 << 61) + secrets.randbits(60)


class ProcessMarkers:
    """Makes sure that users' commands are killed even if this process is killed.

    It gives each command a marker (a unique number that the command's processes inherit), and runs
    one helper process, the reaper, that kills the marked processes when this process exits. Several
    threads may share an instance.
    """

    def __init__(self) -> None:
        self._base = _new_marker()
        self._reaper = Reaper(self._base)
        self._numbers = count()
        self._running: set[int] = set()
        self._lock = threading.Lock()

    @contextmanager
    def reaped(self) -> Iterator[int]:
        """Yield a new marker (a number that one command's processes inherit) for the duration of a
        `with` block.

        The marked processes are killed if the block raises an exception, or if this process dies
        during it.
        """
        number = _NO_PROCESS - next(self._numbers) % 2**30  # No group has it: the marker counts.
        self._tell(self._running.add, number)
        try:
            yield self._base + number
        except BaseException:
            ProcessTree(number, self._base + number).kill()
            self._tell(self._running.remove, number)
            raise
        self._tell(self._running.remove, number)

    def _tell(self, change: Callable[[int], None], number: int) -> None:
        with self._lock, suppress(BrokenPipeError):  # A service manager signals the reaper too.
            change(number)
            self._reaper.keep(self._running)

    def close(self) -> None:
        """Stop the helper process that watches over the users' commands, and kill the commands that
        still run."""
        self._reaper.close()


@contextmanager
def reaped_marker() -> Iterator[int]:
    """Yield a marker (a number that one command's processes inherit) for the duration of a `with`
    block.

    The marked processes are killed if the block raises an exception or this process dies. Each call
    starts a helper process for that, so use `ProcessMarkers` to run many commands.
    """
    with closing(ProcessMarkers()) as markers, markers.reaped() as marker:
        yield marker


@contextmanager
def on_ending_signals(callback: Callable[[int], None]) -> Iterator[None]:
    """During a `with` block, call `callback` with the signal's number when a signal arrives that
    would otherwise terminate this process.

    Signals that are ignored, such as SIGHUP under `nohup`, stay ignored, except for SIGINT and
    SIGTERM.
    """
    others = {getattr(signal, f"SIG{name}", 0) for name in f"{_HARMLESS} {_BEYOND_HELP}".split()}
    with ExitStack() as stack:
        for number in signal.valid_signals() - others:
            before = signal.getsignal(number)
            if before is signal.SIG_DFL or number in (signal.SIGINT, signal.SIGTERM):
                signal.signal(number, lambda received, frame: callback(received))
                stack.callback(signal.signal, number, before)
        yield


class UserCommand:
    """Runs a user's command under an expiring lock, such as a lease in the key-value store.

    It stops the command on request, or before the lock expires.

    One thread must keep calling `is_over` or `wait`, which send the signals. If the command exits
    by itself, any processes that it leaves running are left alone, since its job may be to start a
    service.
    """

    def __init__(
        self,
        command: Sequence[str],
        lock_left: Callable[[], float],
        should_stop: Callable[[], bool],
        grace_s: float,
        marker: int = 0,
        is_urgent: Callable[[], bool] = lambda: False,
        **options: Any,
    ) -> None:
        """Start the command, passing `options` to Popen. Raises OSError if it cannot be started.

        `lock_left` returns the fraction of the lock's duration that remains before it expires. Once
        `should_stop()` is true, the command's processes get SIGTERM, and SIGKILL `grace_s` seconds
        later. While the lock is valid and `is_urgent()` is false, those seconds only begin when the
        command's main process has exited.
        """
        self._lock_left = lock_left
        self._should_stop = should_stop
        self._grace_s = grace_s
        self._is_urgent = is_urgent
        self._kill_at_s = inf
        self._was_told = False
        marker = marker or _new_marker()
        with marking(marker):
            self.process: subprocess.Popen[bytes] = subprocess.Popen(command, **options)
        self._tree = ProcessTree(self.process.pid, marker)
        self._tree.include(self.process.pid)
        has_group = options.get("process_group") == 0
        self._poll = TerminalLoan(self.process).poll if has_group else self.process.poll
        self.has_lost_lock = False

    def is_over(self) -> bool:
        """Send any signal that is due, and return whether the command has finished.

        A command that had to be stopped has only finished when all its descendants have exited too.
        """
        code, now_s = self._poll(), time.monotonic()
        should_stop = self._should_stop() or (code or 0) < 0 or self.has_lost_lock
        if code is not None and (not should_stop or self._tree.state() == "down"):
            return True
        # The command must be dead before its lock expires and somebody else acquires it. With a
        # lock of 10 s that is not renewed, it gets SIGTERM after 8 s, and SIGKILL by 9.5 s.
        left = self._lock_left()
        self.has_lost_lock |= left <= TERMINATE_AT
        if left <= KILL_AT or now_s >= self._kill_at_s:
            self._tree.kill()
            return self._poll() is not None
        if not self._was_told and (should_stop or self.has_lost_lock):
            self._was_told = True
            self._tree.terminate()
        if self._was_told and (code is not None or self.has_lost_lock or self._is_urgent()):
            self._kill_at_s = min(self._kill_at_s, now_s + self._grace_s)
        return False

    def wait(self) -> int:
        """Wait until the command has finished, and return its exit code or negated signal
        number."""
        while not self.is_over():
            self._pause()
        return self.process.wait()

    def _pause(self) -> None:
        runs, crowd = self.process.returncode is None, threading.active_count() / FEW_THREADS
        ended = system.exit_descriptor(self.process.pid) if runs and crowd <= 1 else None
        if ended is None:
            time.sleep(LOOK_S * max(1, crowd))
            return
        try:
            with selectors.PollSelector() as selector:
                selector.register(ended, selectors.EVENT_READ)
                selector.select(LOOK_S)
        finally:
            os.close(ended)
