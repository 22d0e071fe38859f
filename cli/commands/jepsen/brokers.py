"""This hidden command runs the brokers for the pytest fixture `kafka`."""

from __future__ import annotations

import shutil
from contextlib import ExitStack

import click


@click.command(hidden=True)
@click.argument("count", type=click.IntRange(1, 9))
def brokers(count: int) -> None:
    """Run brokers for the fixture `kafka`, which sends commands on standard input."""
    from cli.dev import temporary
    from jepsen.clients.client import Unsuitable
    from jepsen.live import fixture_brokers

    temporary.remove_abandoned()
    with temporary.locked_directory() as directory, ExitStack() as cleaning:
        cleaning.callback(shutil.rmtree, directory, ignore_errors=True)
        try:
            fixture_brokers.main(directory, count)
        except Unsuitable:  # logs say why
            temporary.keep(directory)
            cleaning.pop_all()
            raise
