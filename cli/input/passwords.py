"""Reads a new password without showing it."""

import sys
from typing import Final

import click

from cli.input.encoding import not_text
from metadata.input import files
from metadata.input.text import is_utf8, printable
from partitions.clients.tools.errors import Invalid

CHARACTERS_MAX: Final = 1_000


def read_password(prompt: str) -> str:
    """Read a new password: with a prompt and a confirmation on a terminal, or else as the next line
    of standard input."""
    if sys.stdin is not None and sys.stdin.isatty():
        given = str(
            click.prompt(printable(prompt), hide_input=True, confirmation_prompt=True, err=True)
        )
    else:
        command = click.get_current_context().meta
        given = next(command.setdefault(__name__, files.text_lines("-", files.PASSWORDS)), "")
    if not is_utf8(given):
        raise not_text("the password")
    if not 0 < len(given) <= CHARACTERS_MAX:
        raise Invalid(
            f"a password must have 1 to {CHARACTERS_MAX} characters: give it on standard input"
        )
    return given
