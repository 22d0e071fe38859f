"""`quorate console` serves the web console, which shows and manages a cluster in a browser."""

from __future__ import annotations

import gc
import re
from contextlib import closing
from typing import TYPE_CHECKING

import click

from cli import logs
from cli.commands.listening import listener_options
from cli.input.addresses import AddressText
from cli.servers.web.listener import WebListener
from cli.shared_options import Address, Target, output_option, registry_option, target_options
from cli.terminal.output import echo, emit_json, flush_stdout, note
from partitions.tools import extras
from partitions.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.servers.web.logins import Logins

PORT = 8080
ADMIN_PORT = 9644


@click.command(epilog="Example: quorate console --read-only --listen 8090")
@click.option(
    "--read-only", is_flag=True, help="Refuse every change, whatever a user's permissions."
)
@click.option(
    "--metrics",
    "admin_ports",
    type=AddressText(ADMIN_PORT),
    multiple=True,
    help="A broker's admin port, from which the plots get their metrics. May be repeated. "
    "[default: the admin ports that the brokers report]",
)
@click.option(
    "--base-path",
    default="",
    metavar="PATH",
    help="Serve below this URL path, such as /kafka, behind a proxy that does not strip it.",
)
@click.option("--dev-fd", type=click.IntRange(min=0), hidden=True)
@listener_options(PORT)
@output_option
@registry_option
@target_options
def console(
    read_only: bool,
    admin_ports: tuple[Address, ...],
    base_path: str,
    dev_fd: int | None,
    listener: WebListener,
    output: str,
    target: Target,
) -> None:
    """Serve the web console for a quorate or Apache Kafka cluster, until Ctrl-C.

    At least one broker must respond at the start. If security.protocol is SASL_SSL or
    SASL_PLAINTEXT, users log in with their own names and passwords, and the credentials in the
    client settings are not used. The Python package's extra `console` must be installed.
    """
    base = f"/{base_path.strip('/')}".rstrip("/")
    if not re.fullmatch(r"(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)*", base):
        raise Invalid(
            "--base-path may only have letters, digits and ._~- between slashes, such as /kafka"
        )
    extras.require("The console", "console", extras.CONSOLE)
    logs.configure("text", "stderr")
    import trio

    from cli.dev.remote_control import RemoteControl
    from cli.servers.console import app, guards, metrics
    from cli.servers.console.site import Site
    from cli.servers.web import running, server
    from cli.servers.web.logins import Logins
    from partitions.tools import notices
    from raftlog.host.faults import keep_running

    logins = Logins(target)
    if dev_fd is None:
        running.run(lambda: _greet(logins))
    notices.send_to(note, waits=False)
    read = metrics.reader(lambda: logins.tls.current().tls)
    plotted = metrics.Metrics(logins.anonymous.network, read, admin_ports)

    async def serve() -> None:
        async with trio.open_nursery() as nursery:
            dev = None if dev_fd is None else RemoteControl(dev_fd)
            site = Site(logins, nursery, plotted, read_only, dev, base_path=base)
            nursery.start_soon(keep_running, port.boundary, "metrics", site.keep)
            _announce(port.url + base, logins, read_only, output)
            console = app.Console(site)
            # A page about thousands of partitions makes many objects that are soon freed. With
            # Python's defaults, the garbage collector scans them, and all modules, several times.
            gc.freeze()
            gc.set_threshold(20_000, 20, 50)
            await server.serve(console, port, body_bytes_max=guards.BODY_BYTES_MAX)

    with running.listening(listener, has_authentication=logins.required) as port:
        running.run(serve)


async def _greet(logins: Logins) -> None:
    """Contact a broker once, so that a wrong address or TLS setting fails in the terminal and not
    only in the browser."""
    from partitions import wire
    from partitions.client import ANY, ClientError
    from partitions.tools.admin.connecting import failure

    with closing(logins.anonymous.client) as client:
        try:
            await client.send(ANY, wire.api_versions.ApiVersionsRequest(), version=0)
            if not logins.required:
                await client.brokers()
        except ClientError as error:
            raise failure(error) from error


def _announce(url: str, logins: Logins, read_only: bool, output: str) -> None:
    target = logins.target
    settings = dict(target.client_settings)
    if not logins.required and any(name.startswith("ssl.certificate.") for name in settings):
        note("quorate: warning: whoever reaches the console acts with your certificate")
    if output == "json":
        about = {"bootstrap": target.servers, "login": logins.required, "read_only": read_only}
        emit_json({"console": url, **about})
    else:
        how = f" Users log in with {logins.mechanism}." if logins.required else ""
        echo(f"Console for {target.servers}: {url}", f"Ctrl-C stops it.{how}")
    flush_stdout()
