"""The options of `queue create` and `queue alter` that become settings of the share group."""

from collections.abc import Callable
from typing import Any

import click

from cli.input.values import Seconds
from cli.shared_options import Number, passed_as
from partitions.clients.tools.admin.queues.settings import OPTIONS


def _settings(given: dict[str, Any]) -> dict[str, str]:
    found = {}
    for option, name in OPTIONS.items():
        if (value := given.pop(option)) is not None:
            found[name] = str(round(value * 1000)) if name.endswith(".ms") else f"{value:g}"
    return found


def settings_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add --deliveries, --lock and the backoff options, passed on as a dict of group `settings`.

    Options that the user did not give are left out of the dict.
    """
    options = [
        click.option(
            "--deliveries",
            type=click.IntRange(2, 25),
            help="How many times a message is delivered before it becomes a dead letter. [default "
            "for a new queue: 5]",
        ),
        click.option(
            "--lock",
            type=Seconds(1, 3600),
            help="How long a message stays locked by a worker that hangs, before other workers "
            "get it. Workers renew their locks, so commands may take longer. [default for a "
            "new queue: 30]",
        ),
        click.option(
            "--backoff",
            type=Seconds(0, 86_400),
            help="The pause before a message is retried after its first failed delivery, such as "
            "10s. Other messages are not held up. [default for a new queue: 1s]",
        ),
        click.option(
            "--backoff-factor",
            type=Number(1, 100),
            help="The factor by which the pause grows with each further failure. [default for a "
            "new queue: 2]",
        ),
        click.option(
            "--backoff-max",
            type=Seconds(0, 86_400),
            help="The longest pause before a retry. [default for a new queue: 15m]",
        ),
    ]
    return passed_as("settings", _settings, options, command)
