"""The interface of a client."""

from __future__ import annotations

from typing import Any, Protocol


class Failed(Exception):
    """The operation certainly had no effect, and never will."""


class Unknown(Exception):
    """The operation may have had an effect, or may still have one."""

    def __init__(self, reason: str = "", value: Any = None) -> None:
        """`value`: the part of the operation's value that is known."""
        super().__init__(reason)
        self.value = value


class Unsuitable(Exception):
    """The run is not possible: a program is missing, or the system does not support it."""


class Client(Protocol):
    """The client of one process in a run. After any exception except `Failed`, it is replaced."""

    def invoke(self, f: str, value: Any) -> Any:
        """Execute an operation within a few seconds, and return its value on completion."""

    def close(self) -> None:
        """Called once, after the last operation."""


class AsyncClient(Protocol):
    """A `Client` with coroutines, which can also run on virtual time."""

    async def invoke(self, f: str, value: Any) -> Any:
        """Execute an operation. Raises Failed and Unknown."""

    async def close(self) -> None:
        """Called once, after the last operation."""


def number_in(data: bytes | str | None) -> int:
    """The number that a record holds. A garbled record has -1, which no workload writes, so that
    checkers report it."""
    is_whole = data and len(data) < 19 and data.isascii() and data.isdigit()
    return int(data) if data and is_whole else -1
