"""Refuses arguments and variables that are not UTF-8, for all commands, before any of them runs.

A parameter takes any bytes only if its type says so: a path, `click.UNPROCESSED`, or a type with
`takes_bytes`. Its command gets them back with `os.fsencode`.
"""

import os
from collections.abc import Sequence

import click

from cli.input.other_spellings import Spelling
from metadata.input.text import is_utf8
from partitions.clients.tools.errors import Failed, Invalid

_SECRETS = (
    *("SECRET", "PEER_SECRET", "ALTERNATE_SECRET", "ALTERNATE_PEER_SECRET"),
    *("PASSWORD", "KEY_PASSWORD"),
)
"""`quorate meta` reads secrets from the environment variables that have these names after the
prefix QUORATE_META_. They belong to no click option, so they need their own check for valid
UTF-8."""


def takes_bytes(parameter: click.Parameter) -> bool:
    """Return whether a parameter accepts arbitrary bytes, so that it need not be UTF-8."""
    kind = parameter.type
    return kind is click.UNPROCESSED or isinstance(kind, click.Path) or hasattr(kind, "takes_bytes")


def not_text(name: str) -> Failed:
    """Build the error for an argument or variable that is not UTF-8. It omits the value, which may
    be secret."""
    return Invalid(f"{name} is not UTF-8; check the encoding of the terminal or script")


def require_text(ctx: click.Context, arguments: Sequence[str]) -> None:
    """Raise Invalid, naming the option or variable, if a value that must be text is not UTF-8.
    `arguments` are those that follow the click group of `ctx`."""
    variables = [
        name
        for name, value in os.environ.items()
        if name.startswith("QUORATE_") and not is_utf8(value)
    ]
    if not variables and all(map(is_utf8, arguments)):
        return
    if arguments[0] == "meta":
        for name in variables:
            if name.removeprefix("QUORATE_META_") in _SECRETS:
                raise not_text(name)
    while arguments and isinstance(ctx.command, click.Group):
        command = ctx.command.get_command(ctx, arguments[0])
        if command is None:
            return
        ctx = click.Context(command, ctx, arguments[0], **command.context_settings)
        values, arguments, _ = command.make_parser(ctx).parse_args(list(arguments[1:]))
        for parameter in command.params:
            if not takes_bytes(parameter) and not isinstance(parameter, Spelling):
                _check(parameter, values.get(parameter.name or ""), variables)


def _check(parameter: click.Parameter, value: object, variables: Sequence[str]) -> None:
    given = value if isinstance(value, list | tuple) else [value]
    if any(isinstance(each, str) and not is_utf8(each) for each in given):
        if isinstance(parameter, click.Option):
            raise not_text(f"the value of {parameter.opts[0]}")
        raise not_text(f"the argument {parameter.human_readable_name.strip('[].').upper()}")
    if parameter.envvar in variables:
        raise not_text(str(parameter.envvar))
