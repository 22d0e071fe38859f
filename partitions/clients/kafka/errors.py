"""Defines ClientError, the client's only exception, and helpers that find errors in responses."""

from collections.abc import Awaitable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

UNDECIDED: Final = frozenset(
    [
        ErrorCode.UNKNOWN_SERVER_ERROR,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ]
)
"""After these error codes, a write may still take effect. That includes NOT_LEADER_OR_FOLLOWER,
which a broker also returns when it has lost the leadership with the write already in its log."""
DENIED_ON: Final[Mapping[int, str]] = {
    code: code.name.removesuffix("_AUTHORIZATION_FAILED")
    for code in ErrorCode
    if code.name.endswith("_AUTHORIZATION_FAILED")
}
"""The type of resource that each error code of a denial is about."""
WHY_CLOSED_AT_ONCE: Final = (
    "a broker closes connections at once while its disk hangs, or at its limit of connections"
)


class ClosedAtOnce(ConnectionResetError):
    """A broker has accepted a connection, and closed it before its first response."""


class TokenUnavailable(OSError):
    """The identity provider cannot be reached, or is overloaded. A retry may succeed."""


class FailureStage(Enum):
    """Tells how far a failed request got, from no connection to a response with an error code."""

    UNREACHABLE = "there is no connection"
    NO_RESPONSE = "there was a connection, but no usable response"
    SETTINGS = "the broker wants other settings of TLS, or other credentials"
    ERROR_CODE = "the broker has responded with an error"


@dataclass(eq=False)
class ClientError(Exception):
    """A request, or one item of a request, has failed. `str` gives a sentence for the user."""

    reason: str
    """The message without the address and the error code, such as the broker's own text."""
    failure: FailureStage = FailureStage.ERROR_CODE
    code: ErrorCode = ErrorCode.NETWORK_EXCEPTION
    """The broker's error code, or the one that Kafka's clients use for this failure."""
    address: Address | None = None
    unknown: bool = False
    """If this is set, the request is a write that may have taken effect, or still may."""
    causes: tuple[ClientError, ...] = ()
    """The error of each broker that was tried, if the request could go to any."""
    is_credential_rejected: bool = False
    """If this is set, the broker has checked the client's credentials, and rejected them."""
    is_closed_at_once: bool = False
    """If this is set, the broker has closed a new connection before its first response."""
    lacks_token: bool = False
    """If this is set, the client could not log in, because the identity provider is unavailable."""

    def __post_init__(self) -> None:
        if self.failure is FailureStage.SETTINGS:
            self.code = ErrorCode.SASL_AUTHENTICATION_FAILED

    def __str__(self) -> str:
        where = f"{self.address}: " if self.address else ""
        code = f" [{self.code.name}]" if self.failure is FailureStage.ERROR_CODE else ""
        return f"{where}{self.reason}{code}"

    @property
    def retriable(self) -> bool:
        """Return whether Kafka classifies the error code as retriable."""
        return self.code.retriable

    @classmethod
    def of(
        cls,
        code: int,
        message: str | None = None,
        address: Address | None = None,
        *,
        api: wire.ApiKey | None = None,
    ) -> ClientError:
        """Build the error for a response's error code. An unknown code becomes
        UNKNOWN_SERVER_ERROR.

        Many responses have no message. With `api`, a denial still names the missing permission.
        """
        if api is not None and not message:
            message = missing_permission(api, code)
        try:
            known = ErrorCode(code)
        except ValueError:
            known = ErrorCode.UNKNOWN_SERVER_ERROR
            message = f"error {code}: {message}" if message else f"error {code}"
        return cls(message or known.name.replace("_", " ").lower(), code=known, address=address)

    @classmethod
    def broken(
        cls, error: Exception, failure: FailureStage, address: Address, timeout_s: float
    ) -> ClientError:
        """Build the error for an exception that a connection to a broker has raised."""
        if isinstance(error, ClientError):
            return replace(error, address=address, unknown=False, causes=())
        if isinstance(error, ClosedAtOnce):
            return cls(str(error), failure, address=address, is_closed_at_once=True)
        if isinstance(error, TokenUnavailable):
            return cls(str(error), failure, address=address, lacks_token=True)
        if isinstance(error, wire.MalformedFrame):
            return cls(
                f"its response cannot be read: {error}", FailureStage.NO_RESPONSE, address=address
            )
        if isinstance(error, TimeoutError):
            missing = "connection" if failure is FailureStage.UNREACHABLE else "response"
            return cls(f"no {missing} within {timeout_s:g} s", failure, address=address)
        of_system = error.strerror if isinstance(error, OSError) else None
        return cls(of_system.lower() if of_system else str(error), failure, address=address)

    @classmethod
    def of_all(cls, causes: list[ClientError]) -> ClientError:
        """Combine the errors of all brokers that were tried. `failure` is the furthest stage
        reached."""
        return cls(
            "no broker responds: " + ", ".join(f"{e.address} ({e.reason})" for e in causes),
            max((each.failure for each in causes), key=list(FailureStage).index),
            unknown=any(each.unknown for each in causes),
            causes=tuple(causes),
        )


def missing_permission(api: wire.ApiKey, code: int) -> str | None:
    """Word a denial of this API as brokers do, or return None if `code` is not a denial."""
    if (resource := DENIED_ON.get(code)) is None:
        return None
    from partitions.protocol.wire.permissions import PERMISSIONS  # Most commands never need it.

    for operation, kind in PERMISSIONS.get(api, ()):
        if kind.name == resource:
            return f"{operation.name} on this {resource.lower()} is not allowed"
    return None


def results[K, T](found: Mapping[K, T | ClientError]) -> dict[K, T]:
    """Return the results by key if no item has failed, and otherwise raise the first error."""
    good = {}
    for key, result in found.items():
        if isinstance(result, ClientError):
            raise result
        good[key] = result
    return good


async def unless_lacking[T](work: Awaitable[T]) -> T | None:
    """Await a request and return its result, or None if the broker does not support its API."""
    try:
        return await work
    except ClientError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        return None


def message_of(response: wire.Message, code: int) -> str | None:
    """Return the error message of the first part of a response that has this error code, if any."""
    having = (each for each in _structs(response) if getattr(each, "error_code", 0) == code)
    return getattr(next(having, None), "error_message", None)


def _structs(message: wire.Message) -> Iterator[wire.Message]:
    yield message
    for name in message.__slots__:
        value = getattr(message, name)
        for each in value if isinstance(value, list | tuple) else (value,):
            if isinstance(each, wire.Message):
                yield from _structs(each)
