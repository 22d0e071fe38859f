"""A client in its own process, for libraries that may block all Python threads.

confluent-kafka blocks all other threads while it adds a group's offsets to a transaction, and never
returns if a broker is paused at that time. In a separate process, this blocks nobody else, and a
signal ends it.
"""

import os
import signal
import subprocess
import sys
from ast import literal_eval
from contextlib import suppress
from pkgutil import resolve_name
from typing import Any, Final

from jepsen.clients.client import Failed, Unknown
from raftlog import launcher

START_S: Final = 15
"""The child process that runs a test client gets this many seconds to import the client's class,
and as many to create the client."""
LIMIT_S: Final = 15
CLOSED_S: Final = 5
PAUSED_S: Final = 30
_PAUSE: Final = f'kill -STOP "$1"; sleep {PAUSED_S}; kill -CONT "$1"'


class SubprocessClient:
    """A `Client` that runs another client in a child process. They exchange lines of Python
    literals."""

    def __init__(self, client: str, *arguments: str, limit_s: int = LIMIT_S) -> None:
        """Start a child process that runs the test client `client`, given as `module:class`. Each
        operation may take `limit_s` seconds.

        The `arguments` for the class may hold a password, so they are sent to the child's standard
        input, not put on its command line.
        """
        self._process = subprocess.Popen(
            launcher.command(__name__, str(limit_s), client),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,  # Ctrl-C only reaches the run, which closes this client
        )
        self._unsent = f"{arguments!r}\n"
        self._pause: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The id of the child process that runs the client."""
        return self._process.pid

    @property
    def is_running(self) -> bool:
        """Whether the child process has not exited yet. A paused process counts as running."""
        return self._process.poll() is None

    def kill(self) -> None:
        """Kill the child process with SIGKILL."""
        self._process.kill()

    def pause(self) -> None:
        """Stop the child process with SIGSTOP until `resume`.

        A helper shell resumes it after a fixed time at the latest, in case the test runner is
        killed meanwhile.
        """
        self._pause = subprocess.Popen(
            ["sh", "-c", _PAUSE, "sh", str(self.pid)],
            stderr=subprocess.DEVNULL,  # the client may have ended
            start_new_session=True,
        )

    def resume(self) -> None:
        """Let a paused process run again."""
        if self._pause is not None:
            os.killpg(self._pause.pid, signal.SIGKILL)
            self._pause.wait()
            self._pause = None
            self._process.send_signal(signal.SIGCONT)

    def invoke(self, f: str, value: Any) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        line = ""
        with suppress(BrokenPipeError):
            self._process.stdin.write(f"{self._unsent}{(f, value)!r}\n")
            self._unsent = ""
            self._process.stdin.flush()
            line = self._process.stdout.readline()
        if not line:
            raise Unknown("the client's process has exited")
        error, result = literal_eval(line)
        if error:
            raise (Failed if error == Failed.__name__ else Unknown)(result)
        return result

    def close(self) -> None:
        """Close the child's standard input, and wait for it to exit."""
        self._process.communicate(self._unsent)


def main(limit_s: str, client_class: str) -> None:
    """Create the test client `client_class` in this child process, and execute the operations that
    arrive on standard input. SIGALRM ends the process if one takes more than `limit_s` seconds,
    even if Python is blocked."""
    signal.alarm(START_S)
    create = resolve_name(client_class)
    signal.alarm(0)
    arguments = literal_eval(sys.stdin.readline() or "None")
    if arguments is None:  # the run has ended
        return
    signal.alarm(START_S)
    client = create(*arguments)
    signal.alarm(0)
    for line in sys.stdin:
        signal.alarm(int(limit_s))
        try:
            answer = "", client.invoke(*literal_eval(line))
        except (Failed, Unknown) as error:
            answer = type(error).__name__, str(error)
        sys.stdout.write(f"{answer!r}\n")
        sys.stdout.flush()
        signal.alarm(0)
    signal.alarm(CLOSED_S)
    client.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
