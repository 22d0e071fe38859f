"""`quorate meta lock` and `elect` hold a lock or a leadership for as long as a command runs."""

import os
import signal
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, ExitStack
from typing import TYPE_CHECKING

import click

from cli.commands.meta.connecting import ask, use
from cli.commands.meta.keys import document
from cli.input.help_texts import examples
from cli.input.values import Amount
from cli.shared_options import StoreTarget, members_options, output_option
from cli.terminal.output import echo, emit_json, emit_record
from metadata.input.text import printable
from metadata.input.units import SECONDS
from partitions.clients.tools.errors import Failed, NotFound, PreconditionFailed

if TYPE_CHECKING:
    from metadata import Held, Store

TOKEN_VARIABLE = "QUORATE_LOCK_TOKEN"
SIGNALLED = 128
"""A shell reports a command that a signal killed with this exit code plus the signal's number."""

ttl_option = click.option(
    "--ttl",
    type=Amount(SECONDS, min=1),
    default=10,
    show_default=True,
    help="The lease's time-to-live. If this machine fails or is cut off, others can take over "
    "after this time.",
)


class _WithCommand(click.Command):
    """Takes options before and after NAME. Those after the first word of COMMAND are its own."""

    allow_interspersed_args = False

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        before, rest = self._split(ctx, args)
        if len(rest) > 1 and rest[1].startswith("-") and rest[1] != "--" and "--" not in before:
            after, command = self._split(ctx, rest[1:])
            separator = [] if after[-1:] == ["--"] else ["--"]
            args = [*before, *after, *separator, rest[0], *command]
        return super().parse_args(ctx, args)

    def _split(self, ctx: click.Context, args: list[str]) -> tuple[list[str], list[str]]:
        """Split `args` into the leading options and the rest."""
        values, _, _ = self.make_parser(ctx).parse_args(list(args))
        if not isinstance(values.get("name"), str):
            return args, []
        command = values.get("command")
        count = 1 + (len(command) if isinstance(command, tuple) else 0)
        return args[:-count], args[-count:]


@click.command(
    cls=_WithCommand,
    epilog=examples(
        "quorate meta lock nightly ./backup.sh",
        "# Until Ctrl-C:",
        "quorate meta lock nightly",
    ),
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
    members: StoreTarget,
) -> None:
    """Acquire a lock, run a command while holding it, and exit with the command's exit code.

    The command gets a fencing token in QUORATE_LOCK_TOKEN. It is higher than the tokens of all
    earlier holders, so the protected resource should refuse lower ones. Without a command, the
    token is printed, and the lock is held until Ctrl-C. The lock's key has this host's name as its
    value.

    If the lock cannot be renewed, the command and all its children get SIGTERM, and then SIGKILL
    before anyone else can acquire the lock. If the lock is deleted, they get SIGKILL at once.

    If this process receives a signal, they get SIGTERM, and SIGKILL after the time of --ttl. The
    lock is held until they have exited. After a single Ctrl-C or SIGTERM, that time only begins
    when the command itself has exited.
    """
    # An election is a lock with a value.
    host = os.fsencode(socket.gethostname())
    hold(ctx, lambda store: store.elect(name, host, ttl=ttl), command, output, members)


@click.command(
    cls=_WithCommand,
    epilog=examples(
        "quorate meta elect scheduler ./scheduler",
        "# To show the leader:",
        "quorate meta elect --show scheduler",
    ),
)
@click.option(
    "--value",
    type=click.UNPROCESSED,
    help="The value that others can read while this process leads. [default: this host's name]",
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
    members: StoreTarget,
) -> None:
    """Wait to become the leader, and run a command while leading.

    Fencing tokens, signals and exit codes work as in `quorate meta lock`.
    """
    if show:
        show_leader(name, output, members)
        return
    mine = os.fsencode(value or socket.gethostname())
    hold(ctx, lambda store: store.elect(name, mine, ttl=ttl), command, output, members)


def show_leader(name: str, output: str, members: StoreTarget) -> None:
    """Print the value of the election's current leader. Raises NotFound if there is no leader."""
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
    members: StoreTarget,
) -> None:
    """Acquire a lock or win an election in the key-value store by entering `block`, run `command`
    meanwhile, and exit with its exit code.

    Without a command, print the fencing token, and keep holding until a signal arrives.
    """
    if command[:1] == ("--",):  # a separator, as with `sudo` and `env`
        command = command[1:]

    async def work(store: Store) -> int:
        import trio

        from cli.supervision.user_command import on_ending_signals

        signals, loop = list[int](), trio.lowlevel.current_trio_token()

        def heard(number: int) -> None:
            signals.append(number)
            loop.run_sync_soon(scope.cancel)

        with trio.CancelScope() as scope, on_ending_signals(heard):
            async with block(store) as held:
                await trio.lowlevel.checkpoint()
                if command:
                    return await _run(command, held, signals)
                emit_record(output, {"name": held.name, "token": held.token})
                sys.stdout.flush()
                await trio.sleep_forever()
        return SIGNALLED + signals[-1]

    ctx.exit(use(members, work))


async def _run(command: Sequence[str], held: Held, signals: list[int]) -> int:
    """Run the user's command while the distributed lock `held` is held, and return its exit code as
    a shell reports it.

    Raises an error if the lock was lost while the command ran.
    """
    import trio

    from cli.supervision.user_command import UserCommand, reaped_marker

    lease, environment = held.lease, {**os.environ, TOKEN_VARIABLE: str(held.token)}

    def left() -> float:
        return lease.proven_s / lease.ttl

    def is_urgent() -> bool:
        return signals not in ([signal.SIGINT], [signal.SIGTERM])

    # A signal cancels the caller's scope, which releases the lock. The shield delays that until the
    # command has exited, so that the next holder never runs beside it.
    with trio.CancelScope(shield=True), ExitStack() as stack:
        try:
            marker = stack.enter_context(reaped_marker())
            running = UserCommand(
                command, left, lambda: bool(signals), lease.ttl, marker, is_urgent, env=environment
            )
        except OSError as error:
            raise PreconditionFailed(f"cannot run {command[0]}: {error.strerror}") from error
        code = await trio.to_thread.run_sync(running.wait)
        if signals:  # Ctrl-C reaches the command too, which may have been faster.
            await trio.to_thread.run_sync(running.wait)
    if running.has_lost_lock:
        held.check()
        raise Failed(f"{held.name} could not be renewed in time, so {command[0]} was terminated")
    return code if code >= 0 else SIGNALLED - code
