"""`quorate user` manages the users who authenticate with SCRAM, and their passwords."""

import secrets
from contextlib import suppress
from typing import Any

import click

from cli.input.passwords import read_password
from cli.shared_options import Target, dry_run_option, output_option, target_options
from cli.terminal.output import emit_record, emit_rows, note
from metadata.cluster.scram_credentials import (
    ITERATIONS_MAX,
    ITERATIONS_MIN,
    ITERATIONS_USUAL,
    ScramMechanism,
)
from metadata.input.text import hint
from partitions.clients.tools.errors import AlreadyExists, Failed, Invalid, NotFound
from partitions.clients.tools.words import counted

GENERATED_BYTES = 18
TITLES = tuple([mechanism.title for mechanism in ScramMechanism])


@click.group()
def user() -> None:
    """Manage the users who authenticate with SCRAM, and their passwords.

    All brokers share the same users. Clients authenticate as one of them on listeners with the
    protocol SASL_SSL or SASL_PLAINTEXT.
    """


def password_option(command: Any) -> Any:
    """Add `--generate`. No option takes a password, because other local users can read
    arguments."""
    return click.option(
        "--generate",
        is_flag=True,
        help="Generate a password and print it. Otherwise it is asked for, or read from the first "
        "line of standard input.",
    )(command)


@user.command("list", epilog="Example: quorate user list --output json")
@output_option
@target_options
def list_(output: str, target: Target) -> None:
    """List the users and their mechanisms."""
    known = _credentials(target)
    rows = [
        {"user": name, "mechanisms": sorted(found), "iterations": max(found.values())}
        for name, found in sorted(known.items())
    ]
    emit_rows(output, rows, {"user": "USER", "mechanisms": "MECHANISMS"})


@user.command(epilog="Example: quorate user create alice --generate")
@click.argument("name")
@click.option(
    "--mechanism",
    "mechanisms",
    type=click.Choice(TITLES),
    multiple=True,
    help="A SCRAM mechanism with which the user may authenticate. May be repeated. [default: both]",
)
@click.option(
    "--iterations",
    type=click.IntRange(ITERATIONS_MIN, ITERATIONS_MAX),
    default=ITERATIONS_USUAL,
    show_default=True,
    help="Number of SCRAM iterations. More make it slower to guess the password, and also to "
    "authenticate.",
)
@click.option(
    "--keep-acls", is_flag=True, help="Give the user the ACLs that are stored for this name."
)
@click.option(
    "--delete-acls",
    is_flag=True,
    help="First delete the ACLs that allow this name something. Those that deny stay.",
)
@password_option
@output_option
@target_options
def create(
    name: str,
    mechanisms: tuple[str, ...],
    iterations: int,
    keep_acls: bool,
    delete_acls: bool,
    generate: bool,
    output: str,
    target: Target,
) -> None:
    """Create a user who authenticates with a password.

    If ACLs already allow the name something, such as those of a deleted user, give --keep-acls or
    --delete-acls.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.security import revoking
    from partitions.clients.tools.security.typed_acls import typed_user

    name = typed_user(name)
    if keep_acls and delete_acls:
        raise Invalid("give --keep-acls or --delete-acls, not both")
    if name in _credentials(target):
        raise AlreadyExists(f"user {name!r} already exists: {hint('quorate user passwd', name)}")
    inherited = [] if keep_acls else run(target, revoking.allowed_to, name)
    if inherited and not delete_acls:
        raise Failed(
            f"user {name!r} is not created, because it would get the ACLs that are stored for that "
            f"name: {revoking.summary(inherited)}",
            "give --keep-acls if they are meant for this user, or --delete-acls",
        )
    password = _password(generate)
    if inherited:
        deleted = run(target, revoking.revoke_from_name, name)
        note(f"quorate: deleted {counted(len(deleted), 'ACL')}: {revoking.summary(deleted)}")
    wanted = dict.fromkeys(mechanisms or TITLES, iterations)
    _set(target, name, wanted, password)
    _tell(output, name, password, generate)
    if acls := _acls(target, name):
        note(f"quorate: the new user has the {acls} stored for that name")


@user.command(epilog="Example: quorate user passwd alice < password.txt")
@click.argument("name")
@password_option
@output_option
@target_options
def passwd(name: str, generate: bool, output: str, target: Target) -> None:
    """Change a user's password.

    Clients that are authenticated with the old one are disconnected after a moment.
    """
    name, found = _existing(target, name)
    password = _password(generate)
    wanted = {title: max(count, ITERATIONS_USUAL) for title, count in found.items()}
    _set(target, name, wanted, password)
    _tell(output, name, password, generate)


@user.command(epilog="Example: quorate user delete alice")
@click.argument("name")
@dry_run_option("Only check that the user exists.")
@output_option
@target_options
def delete(name: str, dry_run: bool, output: str, target: Target) -> None:
    """Delete a user. Its clients are disconnected after a moment.

    ACLs and quotas of the user stay. They still apply if the name logs in by other means, such as
    a certificate or LDAP.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.security.users import remove

    name, mechanisms = _existing(target, name)
    if not dry_run:
        run(target, remove, name, mechanisms)
    emit_record(output, {"user": name, "outcome": "would be deleted" if dry_run else "deleted"})
    if acls := _acls(target, name):
        note(
            f"quorate: the name keeps its {acls}; to take its permissions away, run "
            f"{hint('quorate acl delete', f'User:{name}')}"
        )


def _acls(target: Target, name: str) -> str:
    """Count a user's ACLs in words. The text is empty if there are none."""
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.security.acls import count_of_user

    with suppress(Failed):  # A user who has deleted themselves can no longer log in.
        if count := run(target, count_of_user, name):
            return counted(count, "ACL")
    return ""


def _credentials(target: Target) -> dict[str, dict[str, int]]:
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.security.users import credentials

    return run(target, credentials)


def _existing(target: Target, text: str) -> tuple[str, dict[str, int]]:
    from partitions.clients.tools.security.typed_acls import stored_user

    known = _credentials(target)
    name = stored_user(text, known)
    if name not in known:
        raise NotFound(f"there is no user {name!r}; `quorate user list` lists them")
    return name, known[name]


def _set(target: Target, name: str, wanted: dict[str, int], password: str) -> None:
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.security.users import set_password

    run(target, set_password, name, wanted, password)


def _password(generate: bool) -> str:
    if generate:
        return secrets.token_urlsafe(GENERATED_BYTES)
    return read_password("Password")


def _tell(output: str, name: str, password: str, generated: bool) -> None:
    """Print the user's name, and the password only if it was generated, since nobody knows it
    yet."""
    emit_record(output, {"user": name, **({"password": password} if generated else {})})
