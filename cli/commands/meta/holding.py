"""`quorate meta lock` and `elect`: one holder at a time, for as long as a command runs."""

from __future__ import annotations

import os
import signal
import socket
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

import click

from cli.commands.meta.connecting import ask, use
from cli.commands.meta.keys import document
from cli.errors import NotFound, PreconditionFailed
from cli.input.values import Amount
from cli.shared_options import Members, members_options, output_option
from cli.terminal.output import echo, emit_json, emit_record, note
from metadata.input.text import printable
from metadata.input.units import SECONDS

if TYPE_CHECKING:
    import trio

    from metadata import Held, Store

TOKEN_VARIABLE = "QUORATE_LOCK_TOKEN"
NOTICE = 0.25
"""The command gets SIGTERM when only this part of the lease is left and it could not be renewed."""
SIGNALLED = 128
"""Shells add this to the number of the signal that ended a command."""

ttl_option = click.option(
    "--ttl",
    type=Amount(SECONDS, min=1),
    default=10,
    show_default=True,
    help="If this machine fails or is cut off, others can take over after this time.",
)
_WITH_COMMAND = {"allow_interspersed_args": False}


@click.command(
    context_settings=_WITH_COMMAND,
    epilog="Example: quorate meta lock nightly ./backup.sh    or, until Ctrl-C: "
    "quorate meta lock nightly",
)
@ttl_option
@output_option
@members_options
@click.argument("name")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def lock(
    ctx: click.Context,
    name: str,
    command: tuple[str, ...],
    ttl: int,
    output: str,
    members: Members,
) -> None:
    """Acquire a lock, run a command while holding it, and exit with the command's exit code.

    QUORATE_LOCK_TOKEN has the fencing token, which is higher than those of all earlier holders: the
    protected resource should refuse lower ones. If the lock cannot be renewed, the command gets
    SIGTERM, and SIGKILL before others can acquire the lock. Without a command the token is printed,
    and the lock is held until Ctrl-C.
    """
    hold(ctx, lambda store: store.lock(name, ttl=ttl), command, output, members)


@click.command(
    context_settings=_WITH_COMMAND,
    epilog="Example: quorate meta elect scheduler ./scheduler    or, to show the leader: "
    "quorate meta elect --show scheduler",
)
@click.option(
    "--value",
    type=click.UNPROCESSED,
    help="The leader's value that others can read. [default: this host's name]",
)
@click.option(
    "--show",
    is_flag=True,
    help="Print the current leader's value; exits with 1 if there is no leader.",
)
@ttl_option
@output_option
@members_options
@click.argument("name")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def elect(
    ctx: click.Context,
    name: str,
    command: tuple[str, ...],
    value: str | None,
    show: bool,
    ttl: int,
    output: str,
    members: Members,
) -> None:
    """Wait to become the leader, and run a command while leading; otherwise like `lock`."""
    if show:
        show_leader(name, output, members)
        return
    mine = os.fsencode(value or socket.gethostname())
    hold(ctx, lambda store: store.elect(name, mine, ttl=ttl), command, output, members)


def show_leader(name: str, output: str, members: Members) -> None:
    """Print the leader's value."""
    found = ask(members, lambda store: store.leader(name))
    if found is None:
        raise NotFound(f"{name} has no leader")
    if output == "json":
        emit_json(document(found))
    else:
        echo(printable(found.value))


def hold(
    ctx: click.Context,
    block: Callable[[Store], AbstractAsyncContextManager[Held]],
    command: tuple[str, ...],
    output: str,
    members: Members,
) -> None:
    """Run the command while the lock is held, or print the token and wait for a signal."""
    if command[:1] == ("--",):  # a separator, as with `sudo` and `env`
        command = command[1:]

    async def work(store: Store) -> int:
        import trio

        with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as heard:
            with trio.CancelScope() as scope:
                signals = _Signals(scope.cancel)
                store.nursery.start_soon(signals.listen, heard)
                async with block(store) as held:
                    if command:
                        return await _run(command, held, store, signals)
                    emit_record(output, {"name": held.name, "token": held.token})
                    sys.stdout.flush()
                    await trio.sleep_forever()
        return SIGNALLED + signals.last

    ctx.exit(use(members, work))


class _Signals:
    def __init__(self, end: Callable[[], object]) -> None:
        self.end = end
        """`end` is called on a signal."""
        self.last = 0

    async def listen(self, heard: AsyncIterator[int]) -> None:
        async for number in heard:
            self.last = number
            self.end()


async def _run(command: Sequence[str], held: Held, store: Store, signals: _Signals) -> int:
    """Run the command; returns its exit code as a shell does. Cancellation kills it."""
    import trio

    environment = {**os.environ, TOKEN_VARIABLE: str(held.token)}
    try:
        process = await trio.lowlevel.open_process(command, env=environment)
    except OSError as error:
        raise PreconditionFailed(f"cannot run {command[0]}: {error.strerror}") from error
    signals.end = process.terminate
    store.nursery.start_soon(_give_notice, process, held)
    try:
        code = await process.wait()
    finally:
        if process.returncode is None:
            process.kill()
            with trio.CancelScope(shield=True):
                await process.wait()
    return code if code >= 0 else SIGNALLED - code


async def _give_notice(process: trio.Process, held: Held) -> None:
    """Send SIGTERM to the command before the lease expires."""
    import trio

    lease = held.lease
    while True:
        left_s = lease.proven_s - NOTICE * lease.ttl
        if left_s <= 0:
            break
        await trio.sleep(left_s)
    if process.returncode is None:
        note(f"quorate: {held.name} cannot be renewed, no majority of the store responds: SIGTERM")
        process.terminate()
