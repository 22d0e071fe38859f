"""The options that the commands of `quorate backup` share."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.input.addresses import AddressList
from cli.input.paths import UserPath
from cli.input.values import Amount
from cli.meta_credentials import Credentials
from cli.shared_options import passed_as
from cli.variables import BACKUP_PASSPHRASE_VARIABLE
from metadata.input import files, units
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.copying.objects import BackupLocation
    from cli.copying.store import StoreAccess


def location_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the argument URL, `--endpoint` and `--region`, passed on as one BackupLocation."""

    def location(given: dict[str, Any]) -> BackupLocation:
        from cli.copying.starting import importing

        with importing():
            from cli.copying.objects import BackupLocation

        return BackupLocation(
            given.pop("url"), given.pop("endpoint") or "", given.pop("region") or ""
        )

    options = [
        click.argument("url"),
        click.option(
            "--endpoint",
            metavar="URL",
            help="The object store's URL, if it is not the cloud provider's own service. "
            "Credentials come from the provider's usual environment variables. [default: "
            "AWS_ENDPOINT_URL and the like]",
        ),
        click.option("--region", help="The region of S3. [default: AWS_REGION]"),
    ]
    return passed_as("location", location, options, command)


def passphrase_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--passphrase-file`, passed on as `passphrase`: its text, or None."""

    def passphrase(given: dict[str, Any]) -> str | None:
        file: Path | None = given.pop("passphrase_file")
        if file is None:
            return os.environ.get(BACKUP_PASSPHRASE_VARIABLE, "").strip() or None
        if not (text := next(files.text_lines(file, files.PASSWORDS), "").strip()):
            raise Invalid(f"{file} has no passphrase in its first line")
        return text

    option = click.option(
        "--passphrase-file",
        type=UserPath(dir_okay=False),
        help="A file whose first line is the passphrase with which credentials are encrypted. "
        f"[default: the passphrase in {BACKUP_PASSPHRASE_VARIABLE}]",
    )
    return passed_as("passphrase", passphrase, [option], command)


def store_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the options `--store` and `--no-store`, which give the addresses of the brokers'
    key-value store, or leave it out of a backup or restore.

    The command receives them as one StoreAccess, in its argument `store`.
    """

    def access(given: dict[str, Any]) -> StoreAccess:
        from cli.copying.starting import importing

        with importing():
            from cli.copying.store import StoreAccess

        addresses, is_left_out = given.pop("store_addresses") or (), given.pop("no_store")
        if addresses and is_left_out:
            raise Invalid("give --store or --no-store, not both")
        if is_left_out:
            return StoreAccess(is_left_out=True)
        return StoreAccess(
            addresses=addresses, credentials=Credentials.of_environment().arguments()
        )

    options = [
        click.option(
            "--store",
            "store_addresses",
            type=AddressList(),
            help="Addresses of the brokers' key-value store. Its credentials come from the same "
            "environment variables as for `quorate meta`. [default: the brokers' "
            "store.listener]",
        ),
        click.option("--no-store", is_flag=True, help="Leave the key-value store out."),
    ]
    return passed_as("store", access, options, command)


def unprotected_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--allow-unprotected`."""
    return click.option(
        "--allow-unprotected",
        is_flag=True,
        help="Copy even what would be open here to clients that the source keeps out, such as into "
        "a cluster without an authorizer.",
    )(command)


def rate_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--rate`, passed on as `rate`: bytes per second, or None."""
    return click.option(
        "--rate",
        type=Amount(units.BYTES_PER_SECOND, min=1024),
        metavar="RATE",
        help="Read no faster than this, such as 50MB/s. [default: no limit]",
    )(command)
