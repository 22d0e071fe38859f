"""`quorate registry` runs the schema registry.

Only its options and its first line of output are here. `cli.servers.registry` has the process and
the REST API, and is imported when the registry starts, so that the other commands work without the
registry's libraries.
"""

from functools import partial
from typing import TYPE_CHECKING

import click

from cli.commands.listening import listener_options
from cli.servers.web.listener import WebListener
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import echo, emit_json, flush_stdout
from partitions.clients.tools import extras

if TYPE_CHECKING:
    from partitions.protocol.schemas.state import RegistryState


@click.group()
def registry() -> None:
    """Run a schema registry. `quorate schema` uses one."""


@registry.command(epilog="Example: quorate registry serve --listen 127.0.0.1:8081")
@click.option(
    "--topic",
    default="_schemas",
    show_default=True,
    help="The topic that has the schemas. It is created if it does not exist.",
)
@click.option(
    "--replication-factor",
    type=click.IntRange(1, 7),
    help="Replication factor of the schemas' topic, if it is created. [default: 3, or the number "
    "of brokers if that is less]",
)
@listener_options(8081)
@output_option
@target_options
def serve(
    topic: str, replication_factor: int | None, listener: WebListener, output: str, target: Target
) -> None:
    """Serve Confluent's REST API for Avro, Protobuf and JSON Schema, until Ctrl-C.

    The schemas are stored in a topic, so any number of instances can serve at once. The registry
    prints its URL once it has read that topic. Its log goes to stderr.

    If the client settings have SASL credentials, the registry uses them for its own connection. Its
    users must then authenticate with their Kafka names and passwords, and the ACLs of a subject's
    topic apply to them. With only a client certificate, users need a token: that of --token-file,
    or else the one in the printed URL.
    """
    extras.require("The schema registry", "registry", extras.REGISTRY)
    from cli.servers.registry import serving
    from cli.servers.web import running
    from cli.servers.web.access_token import token_of
    from cli.servers.web.logins import Logins

    logins = Logins(target, access_token=token_of(listener, target))
    with running.listening(listener, has_authentication=logins.required) as port:
        url = port.url
        if logins.access_token and listener.token_file is None:
            url = url.replace("://", f"://token:{logins.access_token}@")
        on_ready = partial(_tell, output, url)
        running.run(partial(serving.serve, logins, port, topic, replication_factor, on_ready))


def _tell(output: str, url: str, state: RegistryState) -> None:
    from cli import logs

    logs.configure("json" if output == "json" else "text", "stderr")
    counts = {"subjects": len(state.subjects), "schemas": len(state.schemas)}
    if output == "json":
        emit_json({"url": url, **counts, "skipped_records": state.skipped})
    else:
        told = ", ".join(f"{name}: {count}" for name, count in counts.items())
        echo(f"The schema registry serves at {url} ({told}).")
    flush_stdout()
