"""Accepts the option names of Kafka's tools, as hidden aliases.

They are real but hidden options, so code that walks the command tree still finds them.
"""

from collections.abc import Callable, Mapping
from typing import Any

import click


class Spelling(click.Option):
    """A hidden alias of an option. The visible option with the same name validates the value."""

    def handle_parse_result(
        self, ctx: click.Context, opts: Mapping[str, Any], args: list[str]
    ) -> tuple[Any, list[str]]:
        """Skip click's processing of this hidden alias. The parser has stored its value under the
        name of the visible option, which converts and validates it."""
        return None, args


def also_spelled[Command: Callable[..., Any]](
    name: str, *flags: str, **form: Any
) -> Callable[[Command], Command]:
    """Add `flags` as hidden aliases of the option whose parameter is called `name`. If that option
    has `is_flag` or `multiple`, pass the same in `form`."""
    return click.option(name, *flags, cls=Spelling, hidden=True, expose_value=False, **form)
