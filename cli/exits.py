"""Defines the exit codes of commands, and maps each kind of failure to one."""

from enum import IntEnum
from typing import Final

from partitions.clients.tools import errors


class ExitCode(IntEnum):
    """The exit codes of every `quorate` command; scripts may rely on them."""

    OK = 0
    FAILED = 1
    """The cluster reported an error or is not healthy, or a part of the work failed."""
    USAGE = 2
    """The arguments are invalid; nothing was done."""
    UNREACHABLE = 3
    """The command could not connect to any address of the cluster."""
    TIMED_OUT = 4
    """The command has connected, but got no response in time. The request may or may not have been
    applied."""
    PRECONDITION = 5
    """A precondition on this machine is not met: a port is taken, or a directory is lost, damaged
    or formatted differently.

    A restart does not help: an operator has to fix it.
    """
    UNAVAILABLE = 6
    """The brokers respond, but a part of the cluster is unavailable. Only `cluster health` exits
    with this."""
    DIFFERS = 7
    """The result lacks something that was asked for, or differs from its source. The command has
    saved what it could, and has named the rest."""
    INTERRUPTED = 130
    """Ctrl-C has interrupted the command. `dev` and `broker start` run until then, and exit with
    OK."""
    TERMINATED = 143
    """SIGTERM has stopped the command; `dev` and `broker start` exit with OK instead.
    `consume --group` first commits and leaves its group."""


_CODES: Final = (
    (errors.Invalid, ExitCode.USAGE),
    (errors.BadReference, ExitCode.USAGE),
    (errors.Unreachable, ExitCode.UNREACHABLE),
    (errors.TimedOut, ExitCode.TIMED_OUT),
    (errors.PreconditionFailed, ExitCode.PRECONDITION),
    (errors.Differs, ExitCode.DIFFERS),
    (errors.Terminated, ExitCode.TERMINATED),
)


def exit_code(failure: errors.Failed) -> ExitCode:
    """Return the exit code of a command that has raised this failure."""
    return next((code for kind, code in _CODES if isinstance(failure, kind)), ExitCode.FAILED)
