"""The options of `queue create` and `queue alter` that are settings of the workers' group."""

from __future__ import annotations

from typing import Any

import click

from cli.input.values import Seconds
from cli.shared_options import Command, Number, passed_as

DEFAULTS = {"share.delivery.count.limit": "5", "share.record.lock.duration.ms": "30000"}
"""Those of a new queue, whatever the brokers' are."""
_DURATIONS = {
    "lock_s": "share.record.lock.duration.ms",
    "backoff_s": "share.redelivery.backoff.ms",
    "backoff_max_s": "share.redelivery.backoff.max.ms",
}
_NUMBERS = {
    "deliveries": "share.delivery.count.limit",
    "backoff_factor": "share.redelivery.backoff.factor",
}


def _settings(given: dict[str, Any]) -> dict[str, str]:
    found = {}
    for option, name in (_DURATIONS | _NUMBERS).items():
        if (value := given.pop(option)) is not None:
            found[name] = str(round(value * 1000)) if option in _DURATIONS else f"{value:g}"
    return found


def settings_options(command: Command) -> Command:
    """Add the options; those that are given are passed on as `settings`."""
    options = [
        click.option(
            "--deliveries",
            type=click.IntRange(2, 25),
            help="How often a message is delivered before it goes to the dead letters. [a new "
            "queue: 5]",
        ),
        click.option(
            "--lock",
            "lock_s",
            type=Seconds(1, 3600),
            help="When others get the messages of a worker that hangs. Workers renew their locks, "
            "so commands may take longer. [a new queue: 30]",
        ),
        click.option(
            "--backoff",
            "backoff_s",
            type=Seconds(0, 86_400),
            help="The pause after a message's first delivery has failed, such as 10s. Other "
            "messages go on meanwhile. [a new queue: 0, no pauses]",
        ),
        click.option(
            "--backoff-factor",
            type=Number(1, 100),
            help="How many times longer each further pause is. [a new queue: 2]",
        ),
        click.option(
            "--backoff-max",
            "backoff_max_s",
            type=Seconds(0, 86_400),
            help="The length at which the pauses stop growing. [a new queue: 15m]",
        ),
    ]
    return passed_as("settings", _settings, options, command)
