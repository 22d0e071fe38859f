"""Reads a command's connection options, which `partitions.clients.tools.destination` resolves."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import click
from click.core import ParameterSource

from cli.terminal.output import note
from metadata.input.text import printable
from partitions.clients.tools.destination import ClusterChoice, CommandDestination
from partitions.clients.tools.errors import TimedOut, Unreachable
from partitions.clients.tools.target import CLIENT_CONFIG_VARIABLE, PROFILE_VARIABLE

DESTRUCTIVE: Final = frozenset(
    (
        *("delete", "del", "delete-offsets", "remove", "unset", "revoke", "trim", "compact"),
        *("reset-offsets", "abort", "decommission", "replace", "upgrade", "promote"),
        "re-replicate",
    )
)
"""Commands with these names destroy something or cannot be undone, so they first print which
cluster they use."""


def cluster_choice(ctx: click.Context) -> ClusterChoice:
    """Collect the cluster options that the user has typed, for a command with `target_options`."""
    return ClusterChoice(
        bootstrap=on_command_line(ctx, "bootstrap"),
        registry=on_command_line(ctx, "schema_registry"),
        profile=on_command_line(ctx, "profile"),
        client_config=on_command_line(ctx, "client_config"),
        client_settings=on_command_line(ctx, "client_settings") or (),
    )


def same_cluster_options(ctx: click.Context, servers: str) -> tuple[str, ...]:
    """Return the options with which another command reaches the same cluster, at `servers`.

    They include what the environment has chosen, since that command may run in another shell.
    Client settings are not repeated, because they may be passwords.
    """
    choice, options = cluster_choice(ctx), ["--bootstrap", servers]
    if profile := choice.profile or os.environ.get(PROFILE_VARIABLE):
        options += ["--profile", profile]
    if client_config := choice.client_config or os.environ.get(CLIENT_CONFIG_VARIABLE):
        options += ["--client-config", str(client_config)]
    return tuple(options)


def on_command_line(ctx: click.Context, name: str) -> Any:
    """Return an option's value if the user has typed it, or None if it comes from the environment
    or is the default."""
    is_typed = ctx.get_parameter_source(name) is ParameterSource.COMMANDLINE
    return ctx.params[name] if is_typed else None


@contextmanager
def announced(ctx: click.Context, destination: CommandDestination, kind: str) -> Iterator[None]:
    """Tell the user which cluster a command talks to: before a destructive command runs, and in the
    error if the command gets no response.

    `kind` labels the addresses: "cluster" for Kafka brokers, or "store" for a key-value store.
    """
    for warning in destination.warnings:
        note(f"quorate: warning: {printable(warning)}")
    if ctx.command.name in DESTRUCTIVE:
        note(f"{kind}: {destination}")
    try:
        yield
    except (Unreachable, TimedOut) as error:
        is_named = any(str(address) in error.message for address in destination.addresses)
        if destination.origin or not is_named:
            error.adding(f" [{kind}: {destination}]")
        raise
