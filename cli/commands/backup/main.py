"""The command group `quorate backup` is assembled here from its five subcommands."""

import click

from cli.commands.backup.create import create
from cli.commands.backup.restore import restore
from cli.commands.backup.upkeep import list_, prune, verify

backup = click.Group(
    "backup",
    [create, list_, verify, prune, restore],
    help="Back up a cluster with its offsets; restore it, or some of its topics.",
)
