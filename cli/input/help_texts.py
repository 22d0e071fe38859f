"""Keeps summaries and examples whole in `--help`, where click would shorten and wrap them."""

import sys
from collections.abc import Sequence

import click

_UNWRAPPED = "\b\n"
"""click does not wrap a paragraph that begins with this."""


def examples(*lines: str) -> str:
    """Return the epilog of a command with several examples. Each line is a command or a comment."""
    return "\n  ".join(["Examples:", *lines])


def keep_whole(command: click.Command, words: Sequence[str] = ()) -> None:
    """Prepare the help of a command, or of its subcommand that `words` begin with.

    A group lists the whole first sentence of each subcommand. An epilog's first paragraph has the
    examples, which can only be pasted if their lines are not broken.
    """
    if not isinstance(command, click.Group):
        command.epilog = command.epilog and _UNWRAPPED + command.epilog.removeprefix(_UNWRAPPED)
    elif words and words[0] in command.commands:
        keep_whole(command.commands[words[0]], words[1:])
    else:
        for inner in command.commands.values():
            inner.short_help = inner.get_short_help_str(sys.maxsize)
