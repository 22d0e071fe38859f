"""`quorate console` serves the web console, which shows and manages a cluster in a browser."""

import gc
import re
from collections.abc import Callable
from contextlib import closing
from dataclasses import fields, replace
from typing import TYPE_CHECKING, Any

import click

from cli import logs
from cli.commands.listening import listener_options
from cli.input.addresses import AddressText
from cli.input.paths import InputFile
from cli.servers.console.oidc.settings import CALLBACK_PATH, SCOPES, OidcSettings, host_of
from cli.servers.web.listener import WebListener
from cli.shared_options import (
    Address,
    Target,
    output_option,
    passed_as,
    registry_option,
    target_options,
)
from cli.terminal.output import echo, emit_json, flush_stdout, note
from partitions.clients.tools import extras
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.servers.console.oidc.flow import SingleSignOn
    from cli.servers.web.logins import Logins

CLIENT_ID = "quorate-console"
PORT = 8080
ADMIN_PORT = 9644


def _oidc_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the options of single sign-on, passed on as OidcSettings, or None if none is given."""
    options = [
        click.option(
            "--oidc-issuer",
            "issuer",
            default="",
            metavar="URL",
            help="Offer single sign-on with this OpenID Connect provider. The brokers must accept "
            "its access tokens by OAUTHBEARER. Needs the extra `oidc`.",
        ),
        click.option(
            "--oidc-client-id",
            "client_id",
            default="",
            metavar="ID",
            help="The console's client id at the provider.",
        ),
        click.option(
            "--oidc-client-secret-file",
            "client_secret_file",
            type=InputFile(),
            help="A file with the client's secret, unless it is a public client. It is read again "
            "when it changes.",
        ),
        click.option(
            "--oidc-redirect-url",
            "redirect_url",
            default="",
            metavar="URL",
            help="The URL to which the provider sends users back: that of the console in their "
            f"browsers, followed by {CALLBACK_PATH}.",
        ),
        click.option(
            "--oidc-scope",
            "scopes",
            metavar="SCOPE",
            multiple=True,
            help=f"A scope to request besides {' and '.join(SCOPES)}, such as offline_access. "
            "May be repeated.",
        ),
        click.option(
            "--oidc-parameter",
            "parameters",
            metavar="NAME=VALUE",
            multiple=True,
            help="A further parameter for the provider's login page, such as prompt=consent or "
            "audience=kafka. May be repeated.",
        ),
    ]

    def settings(given: dict[str, Any]) -> OidcSettings | None:
        values = {each.name: given.pop(each.name) for each in fields(OidcSettings)}
        return OidcSettings(**values) if any(values.values()) else None

    return passed_as("oidc", settings, options, command)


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
@_oidc_options
@listener_options(PORT)
@output_option
@registry_option
@target_options
def console(
    read_only: bool,
    admin_ports: tuple[Address, ...],
    base_path: str,
    dev_fd: int | None,
    oidc: OidcSettings | None,
    listener: WebListener,
    output: str,
    target: Target,
) -> None:
    """Serve the web console for a quorate or Apache Kafka cluster, until Ctrl-C.

    At least one broker must respond at the start. If security.protocol is SASL_SSL or
    SASL_PLAINTEXT, users log in with their own names and passwords or by single sign-on, and the
    credentials in the client settings are not used. Otherwise, a console with credentials of its
    own, such as a client certificate, prints a link with a token. The Python package's extra
    `console` must be installed.
    """
    base = f"/{base_path.strip('/')}".rstrip("/")
    if not re.fullmatch(r"(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)*", base):
        raise Invalid(
            "--base-path may only have letters, digits and ._~- between slashes, such as /kafka"
        )
    extras.require("The console", "console", extras.CONSOLE)
    if oidc is not None:
        oidc.check(base, unsafe_no_tls=listener.unsafe_no_tls)
        extras.require("Single sign-on", "oidc", extras.OIDC)
        listener = replace(listener, hosts=(*listener.hosts, host_of(oidc.redirect_url)))
    logs.configure("text", "stderr")
    import trio

    from cli.dev.remote_control import RemoteControl
    from cli.servers.console import app, guards, login, metrics
    from cli.servers.console.site import Site
    from cli.servers.web import running, server
    from cli.servers.web.access_token import token_of
    from cli.servers.web.logins import Logins
    from partitions.clients.tools import notices
    from raftlog.host.faults import keep_running

    token = token_of(listener, target, uses_registry=True)
    logins = Logins(target, access_token=token, client_id=CLIENT_ID)
    sign_on = None if oidc is None else _sign_on(oidc, logins)
    if dev_fd is None:
        running.run(lambda: _greet(logins))
    notices.send_to(note, waits=False)
    read = metrics.reader(lambda: logins.tls.current().tls)
    plotted = metrics.Metrics(logins.anonymous.network, read, admin_ports)

    async def serve() -> None:
        async with trio.open_nursery() as nursery:
            dev = None if dev_fd is None else RemoteControl(dev_fd)
            site = Site(logins, nursery, plotted, read_only, dev, base_path=base, sign_on=sign_on)
            nursery.start_soon(keep_running, port.boundary, "metrics", site.keep)
            url = link = port.url + base
            if logins.access_token and listener.token_file is None:
                link += f"{login.LINK_PATH}?token={logins.access_token}"
            _announce(url, link, logins, read_only, oidc, output)
            console = app.Console(site)
            # A page about thousands of partitions makes many objects that are soon freed. With
            # Python's defaults, the garbage collector scans them, and all modules, several times.
            gc.freeze()
            gc.set_threshold(20_000, 20, 50)
            await server.serve(console, port, body_bytes_max=guards.BODY_BYTES_MAX)

    with running.listening(listener, has_authentication=logins.required) as port:
        running.run(serve)


def _sign_on(settings: OidcSettings, logins: Logins) -> SingleSignOn:
    """Contact the provider once, so that a wrong issuer fails in the terminal. Its outage is only a
    warning, because the other logins still work."""
    from cli.servers.console.oidc.errors import ProviderUnavailable, SignOnFailed
    from cli.servers.console.oidc.flow import SingleSignOn
    from cli.servers.console.oidc.provider import OpenIdProvider

    if not logins.required:
        raise Invalid("single sign-on needs security.protocol SASL_SSL or SASL_PLAINTEXT")
    provider = OpenIdProvider(settings)
    try:
        provider.discover()
    except ProviderUnavailable as error:
        note(f"quorate: warning: single sign-on does not work yet: {error}")
    except SignOnFailed as error:
        raise Invalid(f"--oidc-issuer: {error}") from error
    return SingleSignOn(provider, logins)


async def _greet(logins: Logins) -> None:
    """Contact a broker once, so that a wrong address or TLS setting fails in the terminal and not
    only in the browser."""
    from partitions.clients.kafka import ANY, ClientError
    from partitions.clients.tools.admin.connecting import failure
    from partitions.protocol import wire

    with closing(logins.anonymous.client) as client:
        try:
            await client.send(ANY, wire.api_versions.ApiVersionsRequest(), version=0)
            if not logins.required:
                await client.brokers()
        except ClientError as error:
            raise failure(error) from error


def _announce(
    url: str, link: str, logins: Logins, read_only: bool, oidc: OidcSettings | None, output: str
) -> None:
    target = logins.target
    if output == "json":
        has_login = logins.required or bool(logins.access_token)
        about = {"bootstrap": target.servers, "login": has_login, "read_only": read_only}
        emit_json({"console": url, "link": link, **about})
    else:
        also = "" if oidc is None else f", or by single sign-on at {oidc.console_url}"
        how = f" Users log in with {logins.mechanism}{also}." if logins.required else ""
        echo(f"Console for {target.servers}: {link}", f"Ctrl-C stops it.{how}")
    flush_stdout()
