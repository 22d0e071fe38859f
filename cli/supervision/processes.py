"""Starts brokers as processes."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from raftlog import launcher

GRACE_S = 10.0
"""Time for a broker to stop after SIGTERM, before SIGKILL."""


def start_command(options: Sequence[str]) -> list[str]:
    """The `quorate broker start` command, with this interpreter and this code."""
    return launcher.quorate("broker", "start", *options, "--stop-with-stdin")


def start(
    log: Path | None,
    command: list[str],
    environment: Mapping[str, str] | None = None,
    inherited: Sequence[int] = (),
) -> subprocess.Popen[bytes]:
    """Start a broker, which stops when its standard input is closed. `log`: its output is added to
    this file, instead of going where this process's does. `inherited`: descriptors."""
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
