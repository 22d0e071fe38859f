"""The command group `quorate meta` is assembled here from its subcommands."""

from collections.abc import Iterator, Mapping
from importlib import import_module

import click

MODULES = {
    **{name: name for name in ("serve", "status", "member", "snapshot", "recover")},
    **{name: name for name in ("watch", "txn", "lease")},
    **dict.fromkeys(("auth", "user", "role"), "auth"),
    **dict.fromkeys(("get", "put", "del", "range", "compact"), "keys"),
    **dict.fromkeys(("lock", "elect"), "holding"),
}
"""The module of this package that defines each subcommand."""
FUNCTIONS = {"del": "delete", "range": "range_"}
"""The functions whose names differ from those of their subcommands."""


class _Subcommands(Mapping[str, click.Command]):
    """The subcommands by name. Each is imported when it is looked up, so that one does not wait for
    the imports of the others."""

    def __getitem__(self, name: str) -> click.Command:
        module = import_module(f"cli.commands.meta.{MODULES[name]}")
        command: click.Command = getattr(module, FUNCTIONS.get(name, name))
        return command

    def __iter__(self) -> Iterator[str]:
        return iter(MODULES)

    def __len__(self) -> int:
        return len(MODULES)


@click.group(commands=_Subcommands())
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
