"""Starts brokers as processes."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from raftlog import launcher

GRACE_S = 10.0
"""A broker gets this long to stop after SIGTERM, before it gets SIGKILL."""


def start_command(options: Sequence[str]) -> list[str]:
    """Return a `quorate broker start` command line that uses this interpreter and this code."""
    return launcher.quorate("broker", "start", *options, "--stop-with-stdin")


def start(
    log: Path | None,
    command: list[str],
    environment: Mapping[str, str] | None = None,
    inherited: Sequence[int] = (),
) -> subprocess.Popen[bytes]:
    """Start a child process, such as a broker, with a pipe as its standard input. `command` is
    expected to exit when that pipe closes.

    The child's output is appended to the file `log`, or goes to this process's output if that is
    None. `inherited` lists the file descriptors that the child inherits.
    """
    if log is None:
        return _start(command, environment, None, inherited)
    with log.open("ab") as output:
        return _start(command, environment, output.fileno(), inherited)


def _start(
    command: list[str],
    environment: Mapping[str, str] | None,
    output: int | None,
    inherited: Sequence[int],
) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        pass_fds=inherited,
        stdout=output,
        stderr=None if output is None else subprocess.STDOUT,
        env={**os.environ, "PYTHONUNBUFFERED": "1", **(environment or {})},
        # Ctrl-C in the terminal only reaches the supervisor, which stops the brokers in order.
        start_new_session=True,
    )
