"""Stops a child process when its parent exits, which closes the pipe on the child's stdin."""

import os
import signal
import threading

END_OF_INPUT = b"\x04"
"""A parent sends this if closing the pipe may not be enough, because it has forked."""


def stop_with_stdin() -> None:
    """Send SIGTERM to this process once its standard input reaches EOF, as when the parent
    exits."""
    threading.Thread(target=_terminate_at_end, daemon=True).start()


def _terminate_at_end() -> None:
    while (data := os.read(0, 4096)) and END_OF_INPUT not in data:
        pass
    os.kill(os.getpid(), signal.SIGTERM)
