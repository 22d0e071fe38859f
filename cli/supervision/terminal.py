"""Lend the terminal to commands in process groups of their own, as a shell does for its jobs.

The kernel stops a process group that reads the terminal from the background. Only then does a
command get the terminal, which it keeps until it exits. So prompts come one at a time, and Ctrl-C
reaches no other command.
"""

import os
import signal
import subprocess
import threading
from contextlib import suppress
from typing import Final

_moving: Final = threading.Lock()


class TerminalLoan:
    """Lends the terminal to a background child that tries to use it, as for a password prompt.

    The child must be the leader of its own process group.
    """

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self._is_wanted = self._is_lent = False

    def poll(self) -> int | None:
        """Poll the child like `Popen.poll`, and lend it the terminal or take that back as needed.

        While the child has the terminal, Ctrl-C and Ctrl-Z reach only the child, so they are passed
        on to this process.
        """
        process, stop = self._process, self._stop_signal()
        self._is_wanted |= stop in (signal.SIGTTIN, signal.SIGTTOU)
        if self._is_lent and (stop == signal.SIGTSTP or process.returncode is not None):
            _move(process.pid, os.getpgrp())
            self._is_lent, self._is_wanted = False, True
            if stop:
                os.killpg(os.getpgrp(), stop)
            elif process.returncode in (-signal.SIGINT, 128 + signal.SIGINT):
                os.kill(os.getpid(), signal.SIGINT)
        elif self._is_wanted and process.returncode is None and _move(os.getpgrp(), process.pid):
            self._is_lent, self._is_wanted = True, False
            os.killpg(process.pid, signal.SIGCONT)
        return process.returncode

    def _stop_signal(self) -> int:
        """Return the signal that has stopped the child since the last call, or 0."""
        if self._process.poll() is None:
            with suppress(ChildProcessError):
                pid, status = os.waitpid(self._process.pid, os.WNOHANG | os.WUNTRACED)
                if os.WIFSTOPPED(status):
                    return os.WSTOPSIG(status)
                if pid:
                    self._process.returncode = os.waitstatus_to_exitcode(status)
        return 0


def _move(owner: int, group: int) -> bool:
    """Make `group` the terminal's foreground process group, but only if `owner` is that now. Return
    whether it was changed."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTTOU])
    try:
        with _moving, suppress(OSError), open(os.ctermid(), "rb", buffering=0) as terminal:
            if os.tcgetpgrp(terminal.fileno()) == owner:
                os.tcsetpgrp(terminal.fileno(), group)
                return True
        return False
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
