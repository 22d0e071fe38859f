"""Accepts a topic's or group's name as an argument, or with `--topic` or `--group` as in Kafka."""

import re
from collections.abc import Callable, Mapping
from typing import Any

import click

_TYPESET_OPTION = re.compile("[\u2010-\u2015\u2212]+-?[A-Za-z][A-Za-z.-]*(=.*)?")
"""An option such as `--partitions` whose dashes Word or a wiki has made typographic. It would
otherwise be taken for a name, and its value for another name."""


class _Names(click.Argument):
    """A positional argument that also receives the values of its equivalent option, such as
    `--topic`."""

    def handle_parse_result(
        self, ctx: click.Context, opts: Mapping[str, Any], args: list[str]
    ) -> tuple[Any, list[str]]:
        words = opts.get(self.name or "")
        if isinstance(words, tuple) and len(words) > 1 and not ctx.resilient_parsing:
            for word in filter(_TYPESET_OPTION.fullmatch, words):
                cause = f"{word.partition('=')[0]} begins with a typographic dash; type - or --"
                raise click.BadParameter(cause, ctx, self)
        more = opts.get(f"{self.name}_option")
        if isinstance(more, list):
            own = opts.get(self.name or "")
            own = (own,) if isinstance(own, str) else own
            names = (*own, *more) if isinstance(own, tuple) else tuple(more)
            if self.nargs == 1 and len(names) > 1 and not ctx.resilient_parsing:
                raise click.BadParameter("give only one name", ctx, self)
            opts = {**opts, self.name or "": names[0] if self.nargs == 1 else names}
        return super().handle_parse_result(ctx, opts, args)


def name_argument[Command: Callable[..., Any]](
    name: str, flag: str, **more: Any
) -> Callable[[Command], Command]:
    """Add the argument `name`, which may also be given with `flag`. `more` is for click."""
    option = click.option(
        flag,
        f"{name}_option",
        multiple=True,
        expose_value=False,
        metavar="NAME",
        shell_complete=more.get("shell_complete"),
        help="The same as the argument, as in Kafka's tools.",
    )
    return lambda command: click.argument(name, cls=_Names, **more)(option(command))
