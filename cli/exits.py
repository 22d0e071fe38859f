"""The exit codes of commands, and which failure has which."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from partitions.tools import errors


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
    DIFFERS = 7
    """A copy is complete or up to date, but something that it names is not as in its source."""
    INTERRUPTED = 130
    """Ctrl-C. `dev` and `broker start` run until then: for them it is OK."""
    TERMINATED = 143
    """SIGTERM, likewise. `consume --group` commits and leaves its group before it exits."""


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
    """The exit code of a command that ends with this failure."""
    return next((code for kind, code in _CODES if isinstance(failure, kind)), ExitCode.FAILED)
