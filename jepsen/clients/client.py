"""The interface of a workload's client, and the exceptions that report an operation's outcome."""

from typing import Any, Protocol


class Failed(Exception):
    """The operation certainly had no effect, and never will."""


class Unknown(Exception):
    """The operation may have had an effect, or may still have one."""

    def __init__(self, reason: str = "", value: Any = None) -> None:
        """`value` is whatever the client knows of the operation's result; the history records
        it."""
        super().__init__(reason)
        self.value = value


class Unsuitable(Exception):
    """The test cannot be run, for example because a program is missing, or because the system does
    not support what was requested."""


class Client(Protocol):
    """Executes the operations of one Jepsen process (a logical client) against the system under
    test. After it has reported an unknown outcome by raising Unknown, a new client replaces it."""

    def invoke(self, f: str, value: Any) -> Any:
        """Execute an operation within a few seconds, and return its value on completion."""

    def close(self) -> None:
        """Release the client's resources. The test runner calls this once, after the last
        operation."""


class AsyncClient(Protocol):
    """A `Client` whose methods are coroutines, so that it can also run in simulations."""

    async def invoke(self, f: str, value: Any) -> Any:
        """Execute an operation and return its value. Raise Failed or Unknown if it does not
        succeed."""

    async def close(self) -> None:
        """Release the client's resources. The test runner calls this once, after the last
        operation."""


def number_in(data: bytes | str | None) -> int:
    """Parse the decimal number in a record's key or value.

    Return -1 for garbled data. No workload writes -1, so the checkers report it.
    """
    is_whole = data and len(data) < 19 and data.isascii() and data.isdigit()
    return int(data) if data and is_whole else -1
