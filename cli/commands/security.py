"""`quorate security` reports what is unprotected in a running cluster."""

import click

from cli.exits import ExitCode
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_rows


@click.group()
def security() -> None:
    """Find security problems."""


@security.command(epilog="Example: quorate security check --output json")
@output_option
@target_options
@click.pass_context
def check(ctx: click.Context, output: str, target: Target) -> None:
    """List a running cluster's security problems, worst first, and how to fix them.

    It checks every broker's settings, the certificates of its ports, the ACLs and the users. Ports
    on loopback addresses count as protected, except for the peer port if clients log in. Exits with
    1 if it finds a problem, or if something cannot be checked.

    If ACLs are enforced, you need the permissions to describe the cluster and its settings. To see
    the brokers' certificates, the command connects without a client certificate, so the brokers'
    logs may show refused connections.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.security.collector import collect
    from partitions.clients.tools.security.rules import findings

    found = findings(run(target, collect))
    rows = [each._asdict() for each in found]
    if output == "json":
        emit_json(rows)
    elif found:
        columns = {"problem": "PROBLEM", "brokers": "BROKERS", "advice": "WHAT TO DO"}
        emit_rows(output, [{**row, "brokers": row["brokers"] or "all"} for row in rows], columns)
    else:
        echo("no problems found")
    if found:
        ctx.exit(ExitCode.FAILED)
