"""Starts `quorate` processes by forking one that has imported their modules already.

Imports are nine tenths of a broker's start. So a supervisor first forks a *fork server*, which
imports once, never has a thread, and forks a process for each request. That process is like one
from `subprocess`: a child of the supervisor, with its own session, command line, input and output.
The server ends with the supervisor.
"""

import gc
import io
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Lock
from typing import IO, Final, Protocol

from raftlog import launcher, system
from raftlog.launcher.run import prefer_own_modules

ANSWER_S: Final = 30.0
"""How long the server may take for a request, with its imports. After that it is given up."""
POLL_S: Final = 0.005
REQUEST_BYTES_MAX: Final = 64 * 1024
TITLE: Final = "quorate: fork server"


class ChildProcess(Protocol):
    """What supervisors use of `subprocess.Popen`."""

    pid: int

    @property
    def stdin(self) -> IO[bytes] | None: ...

    def poll(self) -> int | None: ...

    def wait(self, timeout: float | None = None) -> int: ...

    def send_signal(self, sig: int) -> None: ...


class ForkedProcess:
    """A `ChildProcess` that was forked. Several threads may use it."""

    def __init__(self, pid: int, stdin: IO[bytes] | None = None) -> None:
        self.pid = pid
        self.stdin = stdin
        self._status: int | None = None
        self._lock = Lock()

    def poll(self) -> int | None:
        """Return the exit code or the negated signal number, or None while the process runs."""
        with self._lock:
            if self._status is None:
                try:
                    ended, status = os.waitpid(self.pid, os.WNOHANG)
                except ChildProcessError:  # SIGCHLD is ignored, so the status is lost
                    ended, status = self.pid, 0
                self._status = os.waitstatus_to_exitcode(status) if ended else None
            return self._status

    def wait(self, timeout: float | None = None) -> int:
        """Return what `poll` does once the process has ended. Raises subprocess.TimeoutExpired."""
        began = time.monotonic()
        while (status := self.poll()) is None:
            if timeout is not None and time.monotonic() - began > timeout:
                raise subprocess.TimeoutExpired(f"process {self.pid}", timeout)
            time.sleep(POLL_S)
        return status

    def send_signal(self, sig: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, sig)


class ForkServer:
    """A supervisor's handle on its fork server. Until `launch`, it starts no process."""

    def __init__(self) -> None:
        self._server: tuple[ForkedProcess, socket.socket] | None = None
        self._lock = Lock()

    @property
    def is_running(self) -> bool:
        return self._server is not None

    def launch(self, preload: Callable[[], None]) -> None:
        """Fork the server, which calls `preload`, if this system and this process allow that.

        Like `os.fork`, this also returns in each process that `start` creates, with its arguments
        in `sys.argv`. So call it first in a process of our own, and then run the command line.
        """
        if None in (sys.stdin, sys.stdout, sys.stderr) or not system.can_fork():
            return
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            try:
                pid = os.fork()
            except OSError:  # a limit on processes
                ours.close()
                return
            if pid:
                self._server = ForkedProcess(pid), ours
                return
            try:
                ours.close()
                _detach()
                preload()
                gc.freeze()  # or each collection in a child would copy the shared pages
                _serve(theirs)
            except BaseException:  # An ordinary start follows, and shows the error.
                os._exit(1)

    def start(
        self, command: Sequence[str], log: Path, directory: Path | None = None
    ) -> ForkedProcess | None:
        """Fork a process that runs `command` in `directory`, and appends its output to `log`. Its
        input is a pipe, and it must end when that closes.

        Return None if the caller has to start the process in the ordinary way: the command is not
        from `launcher.quorate`, or there is no server, or the server has failed.
        """
        program = launcher.quorate()
        with self._lock, ExitStack() as stack:
            if self._server is None or list(command[: len(program)]) != program:
                return None
            request = json.dumps([list(command[len(program) :]), str(directory or "")])
            output = stack.enter_context(log.open("ab"))
            read_end, write_end = os.pipe()
            stack.callback(os.close, read_end)
            stdin = io.FileIO(write_end, "w")
            if pid := _ask(self._server[1], request.encode(), read_end, output.fileno()):
                return ForkedProcess(pid, stdin)
            stdin.close()
            self.close()
            return None

    def close(self) -> None:
        """End the server. The processes that it has forked go on."""
        server, self._server = self._server, None
        if server is not None:
            process, connection = server
            connection.close()
            process.send_signal(signal.SIGKILL)
            with suppress(subprocess.TimeoutExpired):
                process.wait(ANSWER_S)


def _ask(server: socket.socket, request: bytes, stdin: int, output: int) -> int | None:
    """Have the server fork a process, adopt it, and return its id."""
    ours, theirs = socket.socketpair()
    with ours, suppress(OSError, ValueError), system.adopting_orphans():
        with theirs:
            socket.send_fds(server, [request], [stdin, output, theirs.fileno()])
        ours.settimeout(ANSWER_S)
        with ours.makefile("rb") as answer:
            return int(answer.read())  # to its end, which the server sends after the adoption
    return None


def _detach() -> None:
    """Let go of the supervisor's terminal and pipes."""
    os.setsid()
    nothing = os.open(os.devnull, os.O_RDWR)
    for stream in (0, 1, 2):
        os.dup2(nothing, stream)
    os.close(nothing)
    system.close_inherited()
    system.set_command_line([TITLE])
    prefer_own_modules()


def _serve(supervisor: socket.socket) -> None:
    """Fork a process for each request. This returns only in those processes."""
    while system.can_fork():
        request, descriptors, _, _ = socket.recv_fds(supervisor, REQUEST_BYTES_MAX, 3)
        if not request:
            break
        # The process in between exits at once, so that the supervisor adopts its child.
        if not (between := os.fork()):
            if os.fork():
                os._exit(0)
            _become(*json.loads(request), *descriptors)
            return
        with suppress(ChildProcessError):  # SIGCHLD is ignored
            os.waitpid(between, 0)
        for descriptor in descriptors:
            os.close(descriptor)
    os._exit(0)


def _become(arguments: list[str], directory: str, stdin: int, output: int, answer: int) -> None:
    """Give this process what `subprocess` would give a new one, and send its id to `answer`."""
    os.setsid()
    if directory:
        os.chdir(directory)
    for source, stream in ((stdin, 0), (output, 1), (output, 2)):
        os.dup2(source, stream)
    os.environ["PYTHONUNBUFFERED"] = "1"
    for number, name in ((1, "stdout"), (2, "stderr")):
        former, file = getattr(sys, name), io.FileIO(number, "w", closefd=False)
        unbuffered = io.TextIOWrapper(file, former.encoding, former.errors, write_through=True)
        setattr(sys, name, unbuffered)
        setattr(sys, f"__{name}__", unbuffered)
    sys.argv[1:] = arguments
    sys.orig_argv = launcher.quorate(*arguments)
    system.set_command_line(sys.orig_argv)
    os.write(answer, str(os.getpid()).encode())
    for descriptor in (stdin, output, answer):
        os.close(descriptor)
