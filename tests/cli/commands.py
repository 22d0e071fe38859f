"""All commands, from the table of commands, each with arguments that it accepts."""

import re
import shlex
from collections.abc import Iterator
from typing import NamedTuple

import click

from cli.main import cli

ARGUMENTS = {
    "apply": ("/dev/null",),
    "backup create": ("backups",),
    "backup restore": ("backups",),
    "debug bundle": (),
    "meta auth disable": (),
    "meta auth status": (),
    "meta status": (),
    "mirror promote": ("--force", "--redeliver"),
    "mirror run": (),
    "mirror status": (),
    "registry serve": ("--listen=0", "--timeout=0.3"),
    "schema check-topic": (),
    "sql": ("from orders",),
    "queue work": ("thumbnails", "--", "true"),
}
"""For commands whose example in the help names other machines, or files that do not exist."""


class Command(NamedTuple):
    name: str
    definition: click.Command

    def has(self, option: str) -> bool:
        return any(option in each.opts for each in self.definition.params)

    def line(self) -> list[str]:
        """The command with the arguments of its first example."""
        if self.name in ARGUMENTS:
            return [*self.name.split(), *ARGUMENTS[self.name]]
        example = re.search(rf"quorate ({self.name}\b.*?)([;|&<>)\n]|$)", self.definition.epilog)
        return shlex.split(example[1])

    def with_options(self, *options: str) -> list[str]:
        """The line with these before its arguments, which may end with another program's."""
        words = len(self.name.split())
        return [*self.line()[:words], *options, *self.line()[words:]]


def _below(group: click.Group, words: tuple[str, ...]) -> Iterator[Command]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from _below(command, (*words, name))
        else:
            yield Command(" ".join((*words, name)), command)


ALL = list(_below(cli, ()))
OF_REGISTRIES = [x for x in ALL if x.name.startswith("schema ") and x.has("--schema-registry")]
"""They take a cluster's address, but only ask its registry."""
OF_CLUSTERS = [
    x for x in ALL if x.has("--profile") and x.has("--bootstrap") and x not in OF_REGISTRIES
]
OF_STORES = [each for each in ALL if each.has("--profile") and each.has("--address")]
