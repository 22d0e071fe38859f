"""Connects to a store for one command, and maps its errors to exit codes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

from cli.exits import CommandFailed, ExitCode
from cli.logs import configure
from cli.shared_options import Members
from cli.terminal.output import note
from cli.terminal.progress import waiting

if TYPE_CHECKING:
    from metadata import Store
    from metadata.store.errors import StoreError

T = TypeVar("T")


def ask(members: Members, question: Callable[[Store], Awaitable[T]]) -> T:
    """The answer to a short request. A note on stderr says if it takes long."""
    with waiting(f"waiting for the store at {members}"):
        return use(members, question)


def use(members: Members, work: Callable[[Store], Awaitable[T]]) -> T:
    """The result of `work`, without a time limit. CommandFailed at once if no member is
    reachable."""
    import trio

    from metadata.store.errors import StoreError

    try:
        return trio.run(connected, members, work)
    except StoreError as error:
        raise failure(error) from error


async def connected(members: Members, work: Callable[[Store], Awaitable[T]]) -> T:
    """The trio part of `use`."""
    from raftlog.errors import Misconfigured

    try:
        return await _connected(members, work)
    except Misconfigured as error:
        raise CommandFailed(str(error), ExitCode.USAGE) from error


async def _connected(members: Members, work: Callable[[Store], Awaitable[T]]) -> T:
    import trio

    from metadata.host.client import connect

    configure("text", "stderr")
    addresses, credentials = map(str, members.addresses), members.credentials.arguments()
    async with connect(*addresses, timeout=members.timeout_s, **credentials) as store:
        with trio.CancelScope() as scope:
            store.on_unreachable = scope.cancel
            await store.status()
            store.on_unreachable = lambda: note(f"quorate: {store.problem}; waiting for a member")
            return await work(store)
        problem = store.problem
    raise CommandFailed(
        f"no store responds: {problem}; is it running, and is --address right?",
        ExitCode.UNREACHABLE,
    )


def failure(error: StoreError) -> CommandFailed:
    """The error as a message and an exit code."""
    from metadata.store.errors import (
        InvalidRequest,
        LoginRequired,
        OutcomeUnknown,
        TooLarge,
        Unavailable,
    )

    if isinstance(error, LoginRequired):
        return CommandFailed(f"{error}: give --user")
    code = ExitCode.FAILED
    if isinstance(error, Unavailable | OutcomeUnknown):
        code = ExitCode.TIMED_OUT
    elif isinstance(error, InvalidRequest | TooLarge):
        code = ExitCode.USAGE
    return CommandFailed(str(error), code)
