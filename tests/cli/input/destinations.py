"""Where a command would connect."""

import click

from cli.input.connection_options import cluster_choice
from cli.shared_options import target_options
from partitions.clients.tools.destination import cluster_of


def decided(*arguments):
    command = click.command()(target_options(lambda target: None))
    return cluster_of(cluster_choice(command.make_context("c", list(arguments))))
