"""The exceptions that operations raise, with one class for each kind of failure.

Operations do not know who has called them. A command turns the exception into a message and an exit
code (`cli.exits`), and the console into a page with an HTTP status.
"""

from collections.abc import Sequence
from typing import ClassVar, Final, Self


class Failed(Exception):
    """An operation has failed. This base class is raised when no subclass fits the cause.

    `reason` says in one line what is wrong, and with which thing. `advice` says what to do at a
    terminal, so the console's pages leave it out.
    """

    kind: ClassVar[str] = "failed"
    """The `error_kind` of a command's JSON output. Scripts may rely on its values."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(reason)
        self.reason, self.advice = reason, advice

    def __str__(self) -> str:
        return self.message

    @property
    def message(self) -> str:
        """Return the reason and the advice in one line."""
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
    """One or more settings are invalid. The message has a line for each problem."""


class AuthenticationFailed(Failed):
    """The server has rejected the client's credentials or TLS settings."""

    kind = "login_failed"


class Denied(Failed):
    """The user lacks a permission. This does not reveal whether the resource exists."""

    kind = "denied"


class NotFound(Failed):
    """The server has reported that a resource does not exist. Absence from a list does not prove
    that, because brokers list only what the user may describe."""

    kind = "not_found"


class BadReference(NotFound):
    """An argument names a partition or a profile that does not exist, which is a usage error."""


class AlreadyExists(Failed):
    """The resource that was to be created already exists."""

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
    """A condition on this machine, such as a missing package, prevents the operation. A retry does
    not help."""

    kind = "precondition"


class Differs(Failed):
    """The result lacks something that was asked for, or differs from its source. The message names
    what is missing, and the cure."""

    kind = "differs"


class Terminated(Failed):
    """The process has received SIGTERM."""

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
    """Return the error class that all `failures` share, or `Failed` if their kinds differ."""
    kinds = {each.kind for each in failures}
    return next((each for each in _KINDS if {each.kind} == kinds), Failed)


def error_fields(failure: Failed | None) -> dict[str, str | None]:
    """Return the JSON fields `error` and `error_kind` for a failure. Both are None on success."""
    if failure is None:
        return {"error": None, "error_kind": None}
    return {"error": failure.message, "error_kind": failure.kind}
