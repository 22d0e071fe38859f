"""`quorate broker can-stop` checks whether the cluster can do without a broker right now."""

from typing import TYPE_CHECKING

import click

from cli.input.completion import complete_brokers
from cli.shared_options import Target, output_option, target_options, wait_option
from cli.terminal.output import echo, emit_json, note
from partitions.clients.tools.errors import Failed

if TYPE_CHECKING:
    from partitions.clients.kafka import Client


@click.command(
    "can-stop",
    epilog="Example: quorate broker can-stop 2 --wait 10m && ssh host2 systemctl restart quorate@2",
)
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@click.option(
    "--ignore-unreplicated",
    is_flag=True,
    help="List the partitions and quorums that have too few replicas to ever spare one, but do "
    "not fail because of them.",
)
@wait_option("How long to wait for the other replicas to catch up.", 0.0)
@output_option
@target_options
def can_stop(
    broker: int, ignore_unreplicated: bool, wait_s: float, output: str, target: Target
) -> None:
    """Check that writes would continue if this broker were stopped now.

    It names the partitions that would lose their majority or fall below min.insync.replicas, with
    one line for each reason; --output json lists them all. The metadata quorum appears as
    __cluster_metadata, and the brokers' key-value store as __store. A replica counts only if it has
    caught up, and is connected to the others that stay. Exits with 0 if nothing needs the broker,
    and otherwise with 1.

    The check reserves nothing, so stop only one broker at a time. It warns if the broker's
    certificate expires or its file is broken, which does not change the exit code.
    """
    from partitions.clients.tools.admin.broker_views import certificate_warnings
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.redundancy import TOO_FEW_REPLICAS, Risk, risks
    from partitions.protocol.stop_risks import by_reason

    async def check(client: Client) -> tuple[list[Risk], list[str]]:
        found = await risks(client, broker, wait_s, strict=not ignore_unreplicated)
        return found, await certificate_warnings(client, broker)

    found, warnings = run(target, check)
    for text in warnings:
        note(f"quorate: warning: {text}")
    if warnings:
        note("quorate: with an expired or refused certificate, a stopped broker may not rejoin")
    lasting = sum(risk.cause == TOO_FEW_REPLICAS for risk in found)
    needing = len(found) - (lasting if ignore_unreplicated else 0)
    rows = [risk._asdict() for risk in found]
    if output == "json":
        emit_json({"broker": broker, "can_stop": not needing, "risks": rows})
    elif rows:
        echo(*by_reason([(risk.topic, risk.partition, risk.reason) for risk in found]))
    else:
        echo(f"broker {broker} can be stopped: all its partitions and quorums keep their majority")
    if needing:
        advice = "--wait waits until the reasons above are gone; see also `quorate cluster health`"
        if lasting and not ignore_unreplicated:
            advice = (
                f"too few replicas are the cause for {lasting}: add replicas, or accept the outage "
                "with --ignore-unreplicated"
            )
        what = "1 partition or quorum" if needing == 1 else f"{needing} partitions or quorums"
        raise Failed(f"stopping broker {broker} could stop the writes to {what}; {advice}")
