"""`quorate monitoring` prints alerting rules for Prometheus, and dashboards for Grafana."""

import click

from cli.monitoring.alerts import RUNBOOK, as_yaml, rule_file
from cli.monitoring.dashboards import DASHBOARDS, for_grafana
from cli.terminal.output import emit_bytes, emit_json


@click.group()
def monitoring() -> None:
    """Print alerting rules for Prometheus, and dashboards for Grafana.

    Rules and dashboards assume one Prometheus job for each cluster. These commands need no broker.
    """


@monitoring.command(epilog="Example: quorate monitoring rules > /etc/prometheus/quorate.yaml")
@click.option("--job", default="", help="Alert only for this Prometheus job. [default: all jobs]")
@click.option(
    "--runbook-url",
    default=RUNBOOK,
    show_default=True,
    metavar="URL",
    help="The URL of your copy of the manual's troubleshooting page. Each alert links to its "
    "section there.",
)
@click.option(
    "--output",
    "-o",
    type=click.Choice(["yaml", "json"]),
    default="yaml",
    show_default=True,
    help="Output format. Prometheus reads both.",
)
def rules(job: str, runbook_url: str, output: str) -> None:
    """Print the alerting rules, as a file for Prometheus' rule_files."""
    found = rule_file(job, runbook_url.partition("#")[0])
    if output == "json":
        emit_json(found)
    else:
        emit_bytes(as_yaml(found).encode())


@monitoring.command(epilog="Example: quorate monitoring dashboard topics > quorate-topics.json")
@click.argument("name", type=click.Choice(list(DASHBOARDS)))
@click.option(
    "--output",
    "-o",
    type=click.Choice(["json"]),
    default="json",
    expose_value=False,
    help="Output format. Grafana reads only JSON.",
)
def dashboard(name: str) -> None:
    """Print a Grafana dashboard, which you can import or provision.

    `cluster` shows the brokers, `topics` the topics and groups, and `store` a key-value store.
    """
    emit_json(for_grafana(name))
