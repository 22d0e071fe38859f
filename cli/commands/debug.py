"""`quorate debug`: collect diagnostics for a problem report."""

from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.exits import ExitCode, exit_code
from cli.input.param_type import ParamType
from cli.input.paths import InputFile, UserPath
from cli.input.values import Mebibytes
from cli.shared_options import Address, Target, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_rows, note
from partitions.clients.tools.errors import Failed, PreconditionFailed

if TYPE_CHECKING:
    from cli.debug_bundle.collector import BundleRequest, Found
    from cli.debug_bundle.contents import BundleContents

DEFAULT_LIMIT_MIB = 64
MISSING_SHOWN = 20


class AdminUrl(ParamType[Address]):
    """Parses the address of an admin port, given as `http://host:port` or `host:port`."""

    name = "url"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> Address:
        from partitions.clients.tools.admin_port import address_of

        found = value if isinstance(value, Address) else address_of(value)
        if found is None:
            self.fail(f"{value!r} is not http://host:port", param, ctx)
        return found


@click.group()
def debug() -> None:
    """Collect diagnostics for a problem report."""


@debug.command(
    epilog="Example: quorate debug bundle -b broker1:9092,broker2:9092 "
    "--admin http://broker1:9644 --config /etc/quorate/1.toml --log-file /var/log/quorate.log"
)
@click.option(
    "--output-file",
    "path",
    type=UserPath(dir_okay=False),
    help="The archive to write; an existing file is not overwritten. [default: "
    "quorate-debug-CLUSTER-TIME.tar.gz, here]",
)
@click.option(
    "--admin",
    type=AdminUrl(),
    multiple=True,
    help="A broker's admin port, as http://host:port, from which to collect /livez, /readyz and "
    "/metrics. May be repeated.",
)
@click.option(
    "--data-dir",
    "directories",
    multiple=True,
    type=UserPath(),
    help="A broker's data directory on this machine, or the --data-dir of `quorate dev`. "
    "May be repeated.",
)
@click.option(
    "--config",
    "configs",
    multiple=True,
    type=InputFile(),
    help="A broker's settings file. It is included, and its data directory and admin port are "
    "inspected. May be repeated.",
)
@click.option(
    "--log-file",
    "logs",
    multiple=True,
    type=UserPath(dir_okay=False),
    help="A broker's log file, of which the last MiB is included. May be repeated.",
)
@click.option(
    "--size-limit",
    "limit_mib",
    type=Mebibytes(1, 1024),
    default=DEFAULT_LIMIT_MIB,
    show_default=True,
    help="Maximum size of the content, before compression.",
)
@output_option
@target_options
@click.pass_context
def bundle(
    ctx: click.Context,
    path: Path | None,
    admin: tuple[Address, ...],
    directories: tuple[Path, ...],
    configs: tuple[Path, ...],
    logs: tuple[Path, ...],
    limit_mib: float,
    output: str,
    target: Target,
) -> None:
    """Collect diagnostics of a cluster and of this machine in one .tar.gz.

    Every broker is asked, for at most --timeout, for the brokers, the metadata quorum, the topics,
    the settings that are not defaults, and its log directories. All consumer groups are described
    too. From the given data directories, it collects the settings, the files' names and sizes, any
    damage, and the end of the broker's log. The directories of a `quorate dev` on this machine are
    found automatically.

    Records are never included, nor the values of settings named password, secret, token or key. The
    names of topics, groups, clients and hosts are included, so review the archive before you share
    it.

    If something cannot be collected, manifest.json lists it, and the exit code is 1. If no broker
    responds at all, the exit code is 3 or 4.
    """
    from cli.debug_bundle.collector import BundleRequest, collect
    from cli.debug_bundle.contents import BundleContents

    if path is not None:
        _check(path)
    made = datetime.now(UTC)
    contents = BundleContents(int(limit_mib * 2**20))
    request = BundleRequest(target, admin, directories, configs, logs)
    found = collect(contents, request)
    document = _write(path, contents, request, found, made)
    if output == "json":
        emit_json(document)
    else:
        _emit_table(document)
    ctx.exit(_exit_code(found, contents.missing))


def _check(path: Path) -> None:
    """Raise an error if the debug bundle's output file exists already, or its directory does not.

    This runs first, so that the user does not wait for the brokers' responses in vain.
    """
    if path.exists() or path.is_symlink():
        raise _there_already(path)
    if not path.absolute().parent.is_dir():
        raise PreconditionFailed(
            f"{path.absolute().parent} is not a directory; give another --output-file"
        )


def _there_already(path: Path) -> Failed:
    return PreconditionFailed(f"{path} exists already; give another --output-file")


def _write(
    path: Path | None,
    contents: BundleContents,
    request: BundleRequest,
    found: Found,
    made: datetime,
) -> dict[str, Any]:
    """Write the archive; returns the manifest with the archive's path and its length in bytes."""
    from cli.debug_bundle import contents as archive
    from cli.debug_bundle import manifest

    cluster = cluster_of(found)
    document = manifest.build(contents, cluster, request.row(), made)
    root = f"quorate-debug-{cluster or 'unknown'}-{made:%Y%m%dT%H%M%SZ}".replace("/", "_")
    path = path or Path(f"{archive.safe_name(root)}.tar.gz")
    members = [manifest.member(document), *contents.members]
    try:
        size = archive.write(path, root, members, int(made.timestamp()))
    except FileExistsError as error:
        raise _there_already(path) from error
    except OSError as error:
        reason = error.strerror or str(error)
        raise Failed(f"cannot write {path}: {reason}; the incomplete file was removed") from error
    return {"bundle": str(path), "bundle_bytes": size, **document}


def cluster_of(found: Found) -> str | None:
    """Return the cluster id from the first broker that reported one, or None."""
    from partitions.clients.tools.admin.broker_views import BrokerView

    views = (answer for answer in found.values() if isinstance(answer, BrokerView))
    return next((view.cluster_id for view in views if view.cluster_id), None)


def _exit_code(found: Found, missing: list[dict[str, str]]) -> ExitCode:
    from partitions.clients.tools.admin.broker_views import require_view

    try:
        require_view(found)
    except Failed as failure:
        note(f"quorate: {failure.message}")
        return exit_code(failure)
    return ExitCode.FAILED if missing else ExitCode.OK


def _emit_table(document: dict[str, Any]) -> None:
    rows = [{**row, "cut": row["bytes"] < row["of_bytes"]} for row in document["files"]]
    emit_rows("table", rows, {"name": "FILE", "bytes": "BYTES", "cut": "CUT"})
    echo("", f"{document['bundle']} ({document['bundle_bytes']} bytes)")
    missing = document["missing"]
    for each in missing[:MISSING_SHOWN]:
        note(f"quorate: missing: {each['what']}: {each['why']}")
    if len(missing) > MISSING_SHOWN:
        note(f"quorate: {len(missing) - MISSING_SHOWN} more are missing: see manifest.json")
