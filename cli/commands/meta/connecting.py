"""Connects to a key-value store for one command, and converts its errors into Failed errors."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from cli.logs import configure_at_first_line
from cli.shared_options import StoreTarget
from cli.terminal.output import note
from cli.variables import SECRET_VARIABLE
from partitions.clients.tools.errors import (
    AlreadyExists,
    AuthenticationFailed,
    Denied,
    Differs,
    Failed,
    Invalid,
    NotFound,
    TimedOut,
    Unreachable,
)
from partitions.clients.tools.notices import waiting

if TYPE_CHECKING:
    from metadata import Store
    from metadata.store.errors import StoreError


def ask[T](members: StoreTarget, question: Callable[[Store], Awaitable[T]]) -> T:
    """Run a short request against the store, with a note on stderr if it takes long."""
    with waiting(f"waiting for the store at {members}"):
        return use(members, question)


def use[T](members: StoreTarget, work: Callable[[Store], Awaitable[T]]) -> T:
    """Connect to the store, and return the result of `work`, which has no time limit.

    Raises Unreachable at once if no member can be reached at the start.
    """
    import trio

    from metadata.store.errors import StoreError

    try:
        return trio.run(connected, members, work)
    except StoreError as error:
        raise failure(error) from error


async def connected[T](members: StoreTarget, work: Callable[[Store], Awaitable[T]]) -> T:
    """Connect to the key-value store, and return the result of `work(store)`.

    This is the async variant of `use`, for callers that already run in trio. It does not convert a
    StoreError into a command-line error.
    """
    from raftlog.errors import Misconfigured

    try:
        return await _connected(members, work)
    except Misconfigured as error:
        raise Invalid(str(error)) from error


async def _connected[T](members: StoreTarget, work: Callable[[Store], Awaitable[T]]) -> T:
    configure_at_first_line("text", "stderr")
    import trio

    from metadata.store.host.client import connect

    addresses, credentials = map(str, members.addresses), members.credentials.arguments()
    async with connect(*addresses, timeout=members.timeout_s, **credentials) as store:
        with trio.CancelScope() as scope:
            # Before the first response, an unreachable store is probably a wrong address, so fail
            # at once. After that, wait for a member to come back.
            store.on_unreachable = scope.cancel
            await store.status()
            store.on_unreachable = lambda: note(f"quorate: {store.problem}; waiting for a member")
            return await work(store)
        problem, is_secret_wrong = store.problem, store.is_secret_wrong
    if is_secret_wrong:
        raise Unreachable(
            f"the secrets differ: {problem}; set {SECRET_VARIABLE} to the store's secret, or unset "
            "it if the store has none"
        )
    raise Unreachable(f"no store responds: {problem}; is it running, and is --address right?")


def failure(error: StoreError) -> Failed:
    """Convert a store's error into the Failed subclass that decides the command's exit code."""
    from metadata.store import errors
    from metadata.store.auth.changes import AuthErrorReason

    if isinstance(error, errors.LoginRequired):
        return AuthenticationFailed(f"{error}: give --user")
    if isinstance(error, errors.AuthRefused):
        reasons: dict[int, type[Failed]] = {
            AuthErrorReason.USER_NOT_FOUND: NotFound,
            AuthErrorReason.ROLE_NOT_FOUND: NotFound,
            AuthErrorReason.ROLE_NOT_GRANTED: NotFound,
            AuthErrorReason.PERMISSION_NOT_GRANTED: NotFound,
            AuthErrorReason.USER_EXISTS: AlreadyExists,
            AuthErrorReason.ROLE_EXISTS: AlreadyExists,
        }
        return reasons.get(error.number, Failed)(str(error))
    kinds: list[tuple[type[Exception], type[Failed]]] = [
        (errors.Unavailable, TimedOut),
        (errors.OutcomeUnknown, TimedOut),
        (errors.StaleSnapshot, Differs),
        (errors.InvalidRequest, Invalid),
        (errors.TooLarge, Invalid),
        (errors.LoginFailed, AuthenticationFailed),
        (errors.PermissionDenied, Denied),
        (errors.KeyNotFound, NotFound),
        (errors.LeaseNotFound, NotFound),
        (errors.NotAMember, NotFound),
    ]
    return next((ours for its, ours in kinds if isinstance(error, its)), Failed)(str(error))
