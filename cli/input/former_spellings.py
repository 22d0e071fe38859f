"""Accepts the option and command names of earlier releases and of Kafka's tools, as hidden aliases.

They are real but hidden options and commands, so code that walks the command tree still finds them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from copy import copy
from typing import Any, TypeVar

import click

Command = TypeVar("Command", bound=Callable[..., Any])


class Spelling(click.Option):
    """A hidden alias of an option. The visible option with the same name validates the value."""

    def handle_parse_result(
        self, ctx: click.Context, opts: Mapping[str, Any], args: list[str]
    ) -> tuple[Any, list[str]]:
        """Skip click's processing of this hidden alias. The parser has stored its value under the
        name of the visible option, which converts and validates it."""
        return None, args


def also_spelled(name: str, *flags: str, **form: Any) -> Callable[[Command], Command]:
    """Add `flags` as hidden aliases of the option whose parameter is called `name`. If that option
    has `is_flag` or `multiple`, pass the same in `form`."""
    return click.option(name, *flags, cls=Spelling, hidden=True, expose_value=False, **form)


def required(ctx: click.Context, parameter: click.Parameter, value: Any) -> Any:
    """Fail if an option has no value. Use this as the click callback of a mandatory option that was
    renamed, instead of `required=True`.

    With `required=True`, the compatibility check against earlier releases would see a new mandatory
    flag that old command lines lack.
    """
    if value is None and not ctx.resilient_parsing:
        raise click.MissingParameter(ctx=ctx, param=parameter)
    return value


def former_name(group: click.Group, name: str, now: str) -> None:
    """Add `name` as a hidden alias of the group's command `now`."""
    former = copy(group.commands[now])
    former.name, former.hidden = name, True
    group.add_command(former)
