"""The command group `quorate meta` is assembled here from its subcommands."""

import click

from cli.commands.meta.auth import auth, role, user
from cli.commands.meta.holding import elect, lock
from cli.commands.meta.keys import compact, delete, get, put, range_
from cli.commands.meta.lease import lease
from cli.commands.meta.member import member
from cli.commands.meta.recover import recover
from cli.commands.meta.serve import serve
from cli.commands.meta.snapshot import snapshot
from cli.commands.meta.status import status
from cli.commands.meta.txn import txn
from cli.commands.meta.watch import watch


@click.group()
def meta() -> None:
    """Use a replicated key-value store with locks and watches; run its members.

    Keys and values are bytes. Every change increments the store's revision. Past revisions can be
    read until the history is compacted.

    If QUORATE_META_SECRET is set, members only accept clients and members with the same secret. If
    QUORATE_META_PEER_SECRET is set, members use that secret among themselves instead. To let you
    rotate secrets, members also accept QUORATE_META_ALTERNATE_SECRET and
    QUORATE_META_ALTERNATE_PEER_SECRET. QUORATE_META_KEY_PASSWORD is the password of an encrypted
    private key.
    """


for command in (
    *(serve, status, member, snapshot, recover, auth, user, role),
    *(get, put, delete, range_, watch, txn, lease, lock, elect, compact),
):
    meta.add_command(command)
