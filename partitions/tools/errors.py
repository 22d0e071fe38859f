"""Why an operation has failed. The type says what kind of failure it is.

Operations raise these, and do not know who has asked. A command turns one into a line and an exit
code (`cli.exits`), and the console into a page with a status.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar, Final, Self


class Failed(Exception):
    """An operation has failed, and none of the subclasses says why.

    `reason` says in one line what is wrong, and with which thing. `advice` says what to do at a
    terminal, so pages leave it out.
    """

    kind: ClassVar[str] = "failed"
    """The value of `error_kind` in JSON; scripts may rely on it."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(reason)
        self.reason, self.advice = reason, advice

    def __str__(self) -> str:
        return self.message

    @property
    def message(self) -> str:
        """The reason and the advice, in one line."""
        return f"{self.reason}; {self.advice}" if self.advice else self.reason

    def adding(self, remark: str) -> Self:
        """Append a remark to the message, and return this error."""
        if self.advice:
            self.advice += remark
        else:
            self.reason += remark
        return self


class Invalid(Failed):
    """The arguments are wrong, and nothing was done."""

    kind = "invalid"


class SettingsRefused(Invalid):
    """Settings are wrong. The reason has a line for each problem."""


class AuthenticationFailed(Failed):
    """The server wants other credentials, or other settings of TLS."""

    kind = "login_failed"


class Denied(Failed):
    """The user lacks a permission. That says nothing about whether the thing exists."""

    kind = "denied"


class NotFound(Failed):
    """The server has said that the thing does not exist. Absence from a list does not prove that,
    because brokers list only what the user may describe."""

    kind = "not_found"


class BadReference(NotFound):
    """A partition or a profile does not exist, which counts as a wrong argument."""


class AlreadyExists(Failed):
    """The thing that was to be created exists."""

    kind = "already_exists"


class ClusterUnavailable(Failed):
    """The cluster responds, but a leader or a broker that is needed is missing now."""

    kind = "unavailable"


class Unreachable(Failed):
    """No connection could be made."""

    kind = "unreachable"


class TimedOut(Failed):
    """There was no response or result in time. A change may or may not have been made."""

    kind = "timed_out"


class PreconditionFailed(Failed):
    """Something on this machine is in the way, and trying again does not help."""

    kind = "precondition"


class Differs(Failed):
    """A copy is complete, but something is not as in its source."""

    kind = "differs"


class Terminated(Failed):
    """The process has got SIGTERM."""

    kind = "terminated"

    def __init__(self) -> None:
        super().__init__("ended by SIGTERM")


class Incomplete(Failed):
    """Some items of a command have failed, and the others are reported. The command shows each of
    the `causes`, and exits with 1 whatever their kinds are."""

    def __init__(self, causes: Sequence[Failed]) -> None:
        super().__init__("; ".join(each.message for each in causes))
        self.causes = causes


_KINDS: Final = (
    *(Invalid, AuthenticationFailed, Denied, NotFound, AlreadyExists),
    *(ClusterUnavailable, Unreachable, TimedOut, PreconditionFailed),
)


def common_type(failures: Sequence[Failed]) -> type[Failed]:
    """The type that stands for several failures: `Failed` unless all are of one kind."""
    kinds = {each.kind for each in failures}
    return next((each for each in _KINDS if {each.kind} == kinds), Failed)


def error_fields(failure: Failed | None) -> dict[str, str | None]:
    """The fields with which JSON reports a failure, of a command or of one of its items."""
    if failure is None:
        return {"error": None, "error_kind": None}
    return {"error": failure.message, "error_kind": failure.kind}
