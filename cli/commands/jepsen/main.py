"""The command group `quorate jepsen` is assembled here from its subcommands."""

import click

from cli.commands.jepsen.brokers import brokers
from cli.commands.jepsen.mutants import mutants
from cli.commands.jepsen.run import run, test_all
from cli.commands.jepsen.simulate import simulate
from cli.commands.jepsen.stored_runs import analyze, list_, serve
from cli.commands.jepsen.suite import Suite


@click.group(cls=Suite)
def jepsen() -> None:
    """Inject faults into a system on this machine, and check the histories of its clients.

    Exit codes: 0 valid, 1 invalid, 2 unknown, 254 bad arguments, 255 the run failed to start or
    crashed.
    """


for command in (run, test_all, analyze, list_, serve, simulate, mutants, brokers):
    jepsen.add_command(command)
