"""Keeps summaries and examples whole in `--help`, where click would shorten and wrap them."""

import sys

import click

_UNWRAPPED = "\b\n"
"""click does not wrap a paragraph that begins with this."""


def examples(*lines: str) -> str:
    """Return the epilog of a command with several examples. Each line is a command or a comment."""
    return "\n  ".join(["Examples:", *lines])


def keep_whole(command: click.Command) -> None:
    """Prepare the help of a command, and of the commands in it.

    The summary is the whole first sentence. The epilog's first paragraph has the examples, which
    can only be pasted if their lines are not broken.
    """
    command.short_help = command.get_short_help_str(sys.maxsize)
    if command.epilog:
        command.epilog = _UNWRAPPED + command.epilog.removeprefix(_UNWRAPPED)
    if isinstance(command, click.Group):
        for inner in command.commands.values():
            keep_whole(inner)
