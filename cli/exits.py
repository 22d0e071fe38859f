"""The exit codes of commands, and the exception that carries them."""

from __future__ import annotations

from enum import IntEnum
from typing import IO, Any

import click

from metadata.input.text import printable


class ExitCode(IntEnum):
    """The exit codes of every `quorate` command; scripts may rely on them."""

    OK = 0
    FAILED = 1
    """The cluster reported an error or is not healthy, or a part of the work failed."""
    USAGE = 2
    """The arguments are invalid; nothing was done."""
    UNREACHABLE = 3
    """No address of the cluster could be connected to."""
    TIMED_OUT = 4
    """Connected, but no answer in time: the request may or may not have been applied."""
    PRECONDITION = 5
    """A precondition on this machine is not met: a port is taken, or a directory is lost, damaged
    or formatted differently.

    A restart does not help: an operator has to fix it.
    """
    UNAVAILABLE = 6
    """`cluster health` only: brokers answer, but a part of the cluster is unavailable."""
    INTERRUPTED = 130
    """Ctrl-C. `dev` and `broker start` run until then: for them it is OK."""
    TERMINATED = 143
    """SIGTERM, likewise. `consume --group` commits and leaves its group before it exits."""


class CommandFailed(click.ClickException):
    """Ends a command. The message is one line: what is wrong, with which thing, what to do."""

    def __init__(self, message: str, code: ExitCode = ExitCode.FAILED) -> None:
        super().__init__(message)
        # click declares it per class, but it differs per instance.
        self.exit_code = int(code)  # type: ignore[misc]

    def show(self, file: IO[Any] | None = None) -> None:
        """Print the line to stderr."""
        click.echo(f"quorate: {printable(self.format_message())}", file=file, err=file is None)


class SettingsRefused(CommandFailed):
    """A failure with a line for each problem."""

    def show(self, file: IO[Any] | None = None) -> None:
        """Print the lines to stderr."""
        lines = printable(self.format_message(), keep="\n")
        click.echo(f"quorate: {lines}", file=file, err=file is None)
