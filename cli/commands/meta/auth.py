"""`quorate meta auth`, `user` and `role` control who may use a key-value store, and which keys."""

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.commands.cluster.recover import data_directory_of, locked, machine_errors
from cli.commands.meta.connecting import ask
from cli.commands.meta.keys import encoded
from cli.input.passwords import read_password
from cli.input.paths import InputFile, UserPath
from cli.records.encodings import json_value
from cli.shared_options import StoreTarget, dry_run_option, members_options, output_option
from cli.terminal.output import emit_record, emit_rows
from metadata.input.text import printable
from partitions.clients.tools.errors import NotFound

if TYPE_CHECKING:
    from metadata import Permission, Store
    from metadata.store.host.auth import Access

ROOT = "root"


def _command(group: click.Group, name: str, example: str) -> Callable[[Any], click.Command]:
    """Return a decorator that adds a subcommand to `group`, with the options to reach a store."""

    def add(function: Any) -> click.Command:
        epilog = f"Example: quorate meta {group.name} {name} {example}".rstrip()
        return group.command(name, epilog=epilog)(output_option(members_options(function)))

    return add


@click.group()
def auth() -> None:
    """Turn authentication on or off. With it, clients need --user or a certificate."""


@_command(auth, "enable", "")
def enable(output: str, members: StoreTarget) -> None:
    """Require clients to authenticate from now on.

    The user root must exist already. It is granted the role root.
    """

    async def work(store: Store) -> None:
        if ROOT in await store.users():
            await store.grant_role(ROOT, ROOT)
        await store.enable_auth()

    ask(members, work)
    emit_record(output, {"enabled": True})


@_command(auth, "disable", "")
def disable(output: str, members: StoreTarget) -> None:
    """Turn authentication off, so that every client may do everything. Users and roles are kept."""
    ask(members, lambda store: store.disable_auth())
    emit_record(output, {"enabled": False})


@_command(auth, "status", "")
def status(output: str, members: StoreTarget) -> None:
    """Show whether authentication is enabled."""
    emit_record(output, {"enabled": ask(members, lambda store: store.auth_enabled())})


# --- users


@click.group()
def user() -> None:
    """Manage the users of a store, their passwords and their roles."""


@_command(user, "add", "alice")
@click.argument("name")
@click.option("--no-password", is_flag=True, help="The user only authenticates with a certificate.")
def add_user(name: str, no_password: bool, output: str, members: StoreTarget) -> None:
    """Add a user. Its password is asked for, or read from standard input."""
    password = None if no_password else read_password(f"New password of {name}")
    ask(members, lambda store: store.add_user(name, password))
    emit_record(output, {"added": name})


@_command(user, "delete", "alice")
@click.argument("name")
@dry_run_option("Only show the user's roles.")
def delete_user(name: str, dry_run: bool, output: str, members: StoreTarget) -> None:
    """Delete a user, which ends its authenticated sessions."""
    if dry_run:
        roles = ask(members, lambda store: store.roles(name))
        emit_record(output, {"would_delete": name, "roles": roles})
        return
    ask(members, lambda store: store.remove_user(name))
    emit_record(output, {"deleted": name})


@_command(user, "passwd", "alice")
@click.argument("name")
def passwd(name: str, output: str, members: StoreTarget) -> None:
    """Change a user's password, which ends the sessions that used the former one."""
    password = read_password(f"New password of {name}")
    ask(members, lambda store: store.set_password(name, password))
    emit_record(output, {"changed": name})


@user.command("reset-root", epilog="Example: quorate meta user reset-root --config broker.toml")
@click.option("--config", type=InputFile(), help="The settings file of the stopped broker.")
@click.option(
    "--data-dir",
    "-d",
    "directory",
    type=UserPath(exists=True, file_okay=False),
    help="The stopped broker's data directory, instead of --config.",
)
@dry_run_option("Only check that the password can be reset in this directory.")
@output_option
def reset_root(config: Path | None, directory: Path | None, dry_run: bool, output: str) -> None:
    """Replace the lost password of root in the brokers' key-value store.

    Stop one broker that has a replica of the store, run this as the owner of its data directory,
    and start the broker again. It sets the password once the store has a leader, and says so in its
    log. If the broker stops before that, repeat these steps. The password is asked for, or read
    from standard input.
    """
    from cli.offline.store_root import leave_new_password

    data = data_directory_of(config, directory).data
    with machine_errors(data), locked(data):
        leave_new_password(data, read_password, dry_run=dry_run)
    emit_record(output, {"would_reset" if dry_run else "reset_at_next_start": ROOT})


@_command(user, "grant-role", "alice jobs")
@click.argument("name")
@click.argument("role")
def grant_role(name: str, role: str, output: str, members: StoreTarget) -> None:
    """Give a user the permissions of a role."""
    ask(members, lambda store: store.grant_role(name, role))
    emit_record(output, {"user": name, "granted": role})


@_command(user, "revoke-role", "alice jobs")
@click.argument("name")
@click.argument("role")
@dry_run_option("Only check that the user has the role.")
def revoke_role(name: str, role: str, dry_run: bool, output: str, members: StoreTarget) -> None:
    """Revoke a role from a user."""
    if dry_run:
        if role not in ask(members, lambda store: store.roles(name)):
            raise NotFound(f"user {name!r} does not have the role {role!r}")
        emit_record(output, {"user": name, "would_revoke": role})
        return
    ask(members, lambda store: store.revoke_role(name, role))
    emit_record(output, {"user": name, "revoked": role})


@_command(user, "get", "alice")
@click.argument("name")
def get_user(name: str, output: str, members: StoreTarget) -> None:
    """List the roles of a user."""
    _emit_names(output, "role", ask(members, lambda store: store.roles(name)))


@_command(user, "list", "")
def list_users(output: str, members: StoreTarget) -> None:
    """List the users."""
    _emit_names(output, "user", ask(members, lambda store: store.users()))


def _emit_names(output: str, kind: str, names: list[str]) -> None:
    texts = [printable(name) for name in names] if output == "table" else names
    emit_rows(output, [{kind: text} for text in texts], {kind: kind.upper()})


# --- roles


@click.group()
def role() -> None:
    """Manage roles, which may read or write ranges of keys. The role root may do everything."""


@_command(role, "add", "jobs")
@click.argument("name")
def add_role(name: str, output: str, members: StoreTarget) -> None:
    """Add a role without permissions."""
    ask(members, lambda store: store.add_role(name))
    emit_record(output, {"added": name})


@_command(role, "delete", "jobs")
@click.argument("name")
@dry_run_option("Only count the role's permissions.")
def delete_role(name: str, dry_run: bool, output: str, members: StoreTarget) -> None:
    """Delete a role, and revoke it from all users who have it."""
    if dry_run:
        permissions = ask(members, lambda store: store.permissions(name))
        emit_record(output, {"would_delete": name, "permissions": len(permissions)})
        return
    ask(members, lambda store: store.remove_role(name))
    emit_record(output, {"deleted": name})


def _range_options(command: Any) -> Any:
    prefix = click.option(
        "--prefix", type=click.UNPROCESSED, help="All keys with this prefix, instead of KEY."
    )
    from_key = click.option("--from-key", is_flag=True, help="All keys from KEY on.")
    key, end = (
        click.argument("key", type=click.UNPROCESSED, required=False),
        click.argument("end", type=click.UNPROCESSED, required=False),
    )
    return key(end(prefix(from_key(command))))


def _range(key: str | None, end: str | None, prefix: str | None, from_key: bool) -> dict[str, Any]:
    """Convert KEY, END, --prefix and --from-key into keyword arguments for the store's methods."""
    if prefix is not None and key is None and not from_key:
        return {"prefix": encoded(prefix)}
    if prefix is not None or key is None or end == "" or (from_key and end is not None):
        raise click.UsageError("give one of: KEY, KEY END, KEY --from-key, --prefix PREFIX")
    if from_key or end is not None:
        return {"start": encoded(key), "end": encoded(end)}
    return {"key": encoded(key)}


@_command(role, "grant-permission", "jobs readwrite --prefix jobs/")
@click.argument("name")
@click.argument("access", type=click.Choice(["read", "write", "readwrite"]))
@_range_options
def grant_permission(
    name: str, access: Access, output: str, members: StoreTarget, **given: Any
) -> None:
    """Let a role read or write a key, or a range of keys.

    Give KEY alone, KEY and END for the keys from KEY up to but not including END, or one of the
    options.
    """
    where = _range(**given)
    ask(members, lambda store: store.grant_permission(name, access, **where))
    emit_record(output, {"role": name, "granted": access})


@_command(role, "revoke-permission", "jobs --prefix jobs/")
@click.argument("name")
@_range_options
@dry_run_option("Only check that the role has this permission.")
def revoke_permission(
    name: str, dry_run: bool, output: str, members: StoreTarget, **given: Any
) -> None:
    """Revoke the permission that a role was granted for exactly these keys."""
    from metadata.store.values import span

    where = _range(**given)
    if dry_run:
        keys = span(*map(where.get, ("key", "prefix", "start", "end")))
        if keys not in [each[1:] for each in ask(members, lambda store: store.permissions(name))]:
            raise NotFound(f"role {name!r} has no permission for exactly these keys")
        emit_record(output, {"would_change": name})
        return
    ask(members, lambda store: store.revoke_permission(name, **where))
    emit_record(output, {"changed": name})


@_command(role, "get", "jobs")
@click.argument("name")
def get_role(name: str, output: str, members: StoreTarget) -> None:
    """List the permissions of a role.

    In JSON, `end` is null for a single key, and "" for a range that has no end.
    """
    found = ask(members, lambda store: store.permissions(name))
    rows = [_row(each, output) for each in found]
    emit_rows(output, rows, {"access": "ACCESS", "key": "KEY", "end": "END"})


def _row(permission: Permission, output: str) -> dict[str, Any]:
    access, key, end = permission
    if output == "table":
        last = None if end is None else printable(end) or "(no end)"
        return {"access": access, "key": printable(key), "end": last}
    return {
        "access": access,
        "key": json_value(key),
        "end": None if end is None else json_value(end),
    }


@_command(role, "list", "")
def list_roles(output: str, members: StoreTarget) -> None:
    """List the roles."""
    _emit_names(output, "role", ask(members, lambda store: store.roles()))
