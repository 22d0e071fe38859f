"""The hidden command that runs the brokers for the pytest fixture `kafka`."""

import json
import shutil
from contextlib import ExitStack

import click

from cli.shared_options import output_option


@click.command(hidden=True)
@click.argument("count", type=click.IntRange(1, 9))
@click.option("--secure", is_flag=True)
@click.option("--fixture-settings", default="{}")
@click.option("--fixture-port", default=0)
@output_option
def brokers(
    count: int, secure: bool, fixture_settings: str, fixture_port: int, output: str
) -> None:
    """Run brokers for the fixture `kafka`, which sends commands on standard input."""
    from cli.dev import temporary
    from cli.supervision.forking import SERVER
    from jepsen.clients.client import Unsuitable
    from jepsen.live import fixture_brokers

    settings = json.loads(fixture_settings)
    temporary.remove_abandoned()
    with temporary.locked_directory() as directory, ExitStack() as cleaning:
        cleaning.callback(shutil.rmtree, directory, ignore_errors=True)
        try:
            fixture_brokers.main(
                directory, count, settings, secure=secure, port=fixture_port, forks=SERVER
            )
        except Unsuitable:  # logs say why
            temporary.keep(directory)
            cleaning.pop_all()
            raise
