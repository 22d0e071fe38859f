"""Sends many entries, such as topics to create, in few requests, with a result for each entry."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import UNDECIDED, ClientError
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

type Ask[K, T] = Callable[[list[K]], Awaitable[Mapping[K, T | ClientError]]]
"""An Ask function sends one request for these entries, once, and returns a result for each."""

ENTRIES_MAX: Final = 500
"""The default for the entries of one request."""
_TOO_LARGE: Final = (
    ErrorCode.INVALID_REQUEST,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.POLICY_VIOLATION,
)
"""A broker refuses a request for its size by giving all of its entries one of these codes."""


async def send[K, T](
    client: Client,
    entries: Iterable[K],
    ask: Ask[K, T],
    *,
    idempotent: bool,
    size: int = ENTRIES_MAX,
) -> dict[K, T | ClientError]:
    """Call `ask` with at most `size` entries at a time, and return each entry's result or error.

    Only the entries with a transient error are retried, and those whose outcome is unknown only if
    `idempotent` is set. The error of an entry is marked `unknown` if any attempt may have taken
    effect.
    """
    found: dict[K, T | ClientError] = {}
    left, unknown = list(dict.fromkeys(entries)), set[K]()

    async def attempt() -> None:
        found.update(await send_once(left, ask, size=size))
        errors = {key: error for key in left if isinstance(error := found[key], ClientError)}
        unknown.update(key for key, error in errors.items() if error.unknown)
        left[:] = [
            key
            for key, error in errors.items()
            if error.code in client.retry.codes and (idempotent or not error.unknown)
        ]
        if left:
            raise replace(errors[left[0]])  # a copy: `retrying` changes it

    with suppress(ClientError):  # it is among the results
        await client.retrying(attempt, idempotent=True)
    failed = {key: error for key in unknown if isinstance(error := found[key], ClientError)}
    return found | {key: replace(error, unknown=True) for key, error in failed.items()}


async def send_once[K, T](
    entries: Sequence[K], ask: Ask[K, T], *, size: int = ENTRIES_MAX
) -> dict[K, T | ClientError]:
    """Do what `send` does, without retries, as inside `Client.per_leader`.

    A batch that may have been refused for its size is sent again in halves. After a request that
    got no response, the remaining entries are not sent, because each batch would wait as long.
    """
    found: dict[K, T | ClientError] = {}
    waiting = [list(entries[at : at + size]) for at in range(0, len(entries), size)]
    lacking = ClientError.of(ErrorCode.UNKNOWN_SERVER_ERROR, "the response lacks this entry")
    lacking.unknown = True
    while waiting:
        some = waiting.pop(0)
        try:
            answers = await ask(some)
        except ClientError as error:
            answers = dict.fromkeys(some, error)
            if error.code is ErrorCode.NETWORK_EXCEPTION:
                unsent = replace(error, unknown=False)
                return found | answers | {key: unsent for later in waiting for key in later}
        answers = {key: answers.get(key, lacking) for key in some}
        if len(some) > 1 and all(map(_may_be_too_large, answers.values())):
            half = len(some) // 2
            waiting[:0] = [some[:half], some[half:]]
        else:
            found.update(answers)
    return found


def _may_be_too_large(result: object) -> bool:
    return isinstance(result, ClientError) and result.code in _TOO_LARGE and not result.unknown


def write_error(code: int, message: str | None, address: Address | None = None) -> ClientError:
    """Build the error for one entry of a write, marked `unknown` if it may still take effect."""
    error = ClientError.of(code, message, address)
    error.unknown = error.code in UNDECIDED
    return error
