"""`quorate meta lease` manages leases, whose keys are deleted unless the lease is kept alive."""

from typing import TYPE_CHECKING

import click

from cli.commands.meta.connecting import ask, use
from cli.input.values import Amount, Int64
from cli.shared_options import StoreTarget, dry_run_option, members_options, output_option
from cli.terminal.output import echo, emit_json, emit_record, emit_rows
from metadata.input.units import SECONDS
from partitions.clients.tools.errors import NotFound

if TYPE_CHECKING:
    from metadata import Store

KEEP_ALIVES = 3
"""`lease keep-alive` renews a lease this many times within its time-to-live."""


LEASE = Int64(1)
"""A lease id. JSON output has ids as strings, because many programs round such large numbers."""


@click.group()
def lease() -> None:
    """Manage leases. When a lease expires or is revoked, its keys are deleted."""


@lease.command(epilog="Example: quorate meta put me up --lease $(quorate meta lease grant 60)")
@click.argument("seconds", type=Amount(SECONDS, min=1))
@output_option
@members_options
def grant(seconds: int, output: str, members: StoreTarget) -> None:
    """Grant a lease, and print its id.

    SECONDS is its time-to-live: a number of seconds, or a duration such as 5m.
    """
    made = str(ask(members, lambda store: store.grant(seconds)))
    if output == "json":
        emit_json({"lease": made, "ttl": seconds})
    else:
        echo(made)


@lease.command(epilog="Example: quorate meta lease revoke 1958226479328403")
@click.argument("lease", type=LEASE)
@dry_run_option("Only count the keys that would be deleted.")
@output_option
@members_options
def revoke(lease: int, dry_run: bool, output: str, members: StoreTarget) -> None:
    """Revoke a lease, which deletes its keys."""
    if dry_run:
        keys = {each.id: each.keys for each in ask(members, lambda store: store.leases())}
        if lease not in keys:
            raise NotFound(f"there is no lease {lease}")
        emit_record(output, {"would_revoke": str(lease), "keys": keys[lease]})
        return
    ask(members, lambda store: store.revoke(lease))
    emit_record(output, {"revoked": str(lease)})


@lease.command("keep-alive", epilog="Example: quorate meta lease keep-alive 1958226479328403")
@click.argument("lease", type=LEASE)
@click.option("--once", is_flag=True, help="Renew it once, and return.")
@output_option
@members_options
def keep_alive(lease: int, once: bool, output: str, members: StoreTarget) -> None:
    """Keep a lease alive until Ctrl-C, and print its remaining seconds at each renewal."""
    import trio

    async def keep(store: Store) -> None:
        while True:
            left_s = await store.keep_alive(lease)
            emit_record(output, {"lease": str(lease), "left_s": left_s})
            if once:
                return
            await trio.sleep(left_s / KEEP_ALIVES)

    use(members, keep)


@lease.command("list", epilog="Example: quorate meta lease list")
@output_option
@members_options
def list_(output: str, members: StoreTarget) -> None:
    """List the leases with their granted and remaining time, and their number of keys."""
    found = ask(members, lambda store: store.leases())
    rows = [
        {"lease": str(each.id), "ttl": each.ttl, "left_s": each.left_s, "keys": each.keys}
        for each in found
    ]
    columns = {"lease": "LEASE", "ttl": "SECONDS", "left_s": "LEFT", "keys": "KEYS"}
    emit_rows(output, rows, columns)
