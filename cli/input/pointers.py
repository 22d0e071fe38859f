"""Handles the commands and options that users type out of habit from Kafka's tools, rpk or kcat.

A habit with exactly one meaning here is `Accepted` as an alias. Any other fails with a hint that
says what to type instead. So does every habit that would delete or reconfigure something. Neither
kind is part of the tree of commands, so help and completion do not offer them.
"""

from collections.abc import Sequence
from copy import copy
from itertools import takewhile
from typing import Final, NamedTuple

import click

from cli.input.other_spellings import Spelling


class Accepted(NamedTuple):
    """Our spelling of a habit, which is run in its place."""

    ours: str


_CREDENTIALS: Final = "--client-config FILE, or a profile (`quorate profile create --help`)"
HABITS: Final[dict[str, Accepted | str]] = {
    "* ls": Accepted("list"),
    "* help": Accepted("--help"),
    "version": Accepted("--version"),
    "topic produce": Accepted("produce"),
    "topic consume": Accepted("consume"),
    "topic info": Accepted("topic describe"),
    "produce -t": Accepted("--topic"),
    "produce -z": Accepted("--compression"),
    "consume -t": Accepted("--topic"),
    "consume -n": Accepted("--count"),
    "consume --num": Accepted("--count"),
    "ls": "quorate topic list",
    "topic --create": "quorate topic create TOPIC",
    "topic --list": "quorate topic list",
    "topic --describe": "quorate topic describe TOPIC",
    "topic --alter": "quorate topic add-partitions TOPIC --total N",
    "topic --delete": "quorate topic delete TOPIC",
    "topic purge": "quorate topic trim TOPIC --everything",
    "group --list": "quorate group list",
    "group --describe": "quorate group describe GROUP",
    "group --delete": "quorate group delete GROUP",
    "group --reset-offsets": "quorate group reset-offsets GROUP",
    "topics": "quorate topic list",
    "topic alter-config": "quorate topic alter TOPIC --config KEY=VALUE",
    "topic trim-prefix": "quorate topic trim TOPIC --before OFFSET",
    "topic describe-storage": "quorate topic describe TOPIC",
    "group seek": "quorate group reset-offsets GROUP --all-topics --to-earliest",
    "group offset-delete": "quorate group delete-offsets GROUP --topic TOPIC",
    "cluster info": "quorate cluster status",
    "cluster metadata": "quorate cluster status",
    "cluster config": "quorate config list --cluster",
    "cluster logdirs": "quorate log dirs",
    "cluster maintenance": "quorate broker drain ID",
    "cluster partitions": "quorate topic reassign --list",
    "cluster quotas": "quorate quota list",
    "cluster txn": "quorate txn list",
    "cluster self-test": "quorate bench",
    "config get": "quorate config describe SETTING",
    "acl add": "quorate acl create",
    "acl remove": "quorate acl delete",
    "security acl": "quorate acl --help",
    "security user": "quorate user --help",
    "acl user": "quorate user --help",
    "user update": "quorate user passwd NAME",
    "registry schema": "quorate schema --help",
    "registry subject": "quorate schema list",
    "registry compatibility-level": "quorate schema compatibility",
    "profile edit": "quorate profile alter NAME",
    "profile set": "quorate profile alter NAME",
    "profile print": "quorate profile describe NAME",
    "profile current": "quorate profile list",
    "store": "quorate meta --help",
    **{f"store {verb}": f"quorate meta {verb} KEY" for verb in ("get", "put", "del", "watch")},
    "redpanda": "quorate broker --help",
    "generate": "quorate monitoring --help",
    "-J": "--output json",
    "--brokers": "--bootstrap",
    "--format": "--output json",
    "--user": _CREDENTIALS,
    "--password": _CREDENTIALS,
    "--sasl-mechanism": _CREDENTIALS,
    "--tls-enabled": "-X security.protocol=SSL",
    "--tls-truststore": "-X ssl.ca.location=FILE",
    "consume --partitions": "--partition",
    "consume --use-schema-registry": "--decode",
    "produce --format": "--key-separator, or --input json",
    "produce --schema-id": "--value-schema",
    "produce --tombstone": "--null",
    "topic create --replicas": "--replication-factor",
    "topic create --topic-config": "--config",
    "topic alter --partitions": "`quorate topic add-partitions TOPIC --total N`",
    "topic alter --replication-factor": "`quorate topic reassign TOPIC --replication-factor N`",
    "topic alter --add-config": "--config",
    "topic list -i": "--internal",
    "topic alter --set": "--config",
    "topic alter --delete": "--delete-config",
    "topic add-partitions -n": "--total, with the number of partitions afterwards",
    "topic add-partitions --num": "--total, with the number of partitions afterwards",
    "topic trim --offset": "--before",
    "topic delete -r": "the names that `quorate topic list --regex PATTERN` shows",
    "topic delete --regex": "the names that `quorate topic list --regex PATTERN` shows",
    "user create --password": "the prompt, stdin, or --generate",
    "group reset-offsets --to": "--to-earliest, --to-latest or --to-datetime",
    "group reset-offsets --topics": "--topic",
}
"""What users type, with its alias or its hint. `*` is any group of commands. An option without a
command applies to every command that has the suggested option."""


def in_our_words(ctx: click.Context, words: list[str]) -> list[str]:
    """Replace an alias of a command at the start of a command line. Arguments stay as they are."""
    names = [*takewhile(lambda word: not word.startswith("-"), words)]
    for count in range(1, min(2, len(names)) + 1):
        alias = HABITS.get(" ".join(names[:count]))
        if isinstance(alias, Accepted) and names[0].isalpha():
            return [*alias.ours.split(), *words[count:]]
    if not any(f"* {name}" in HABITS for name in names):
        return words  # Nothing may be imported before the compiled build is chosen.
    command, count = _resolve(ctx, names)
    if not isinstance(command, click.Group) or count == len(names):
        return words
    alias = HABITS.get(f"* {names[count]}")
    if not isinstance(alias, Accepted):
        return words
    if alias.ours == "--help":
        return _help_of(ctx, [name for name in names if name != names[count]])
    if command.get_command(ctx, alias.ours) is None:
        return words
    return [*words[:count], alias.ours, *words[count + 1 :]]


def _help_of(ctx: click.Context, names: list[str]) -> list[str]:
    """Return the command line that shows a command's help.

    Its arguments are dropped: after them, some commands take `--help` for one more, and run.
    """
    names = in_our_words(ctx, names)
    command, count = _resolve(ctx, names)
    is_unknown = isinstance(command, click.Group) and count < len(names)
    return names if is_unknown else [*names[:count], "--help"]


def _resolve(ctx: click.Context, names: Sequence[str]) -> tuple[click.Command, int]:
    """Return the command or group that `names` begin with, and the number of its words."""
    command = ctx.command
    for count, name in enumerate(names):
        inner = command.get_command(ctx, name) if isinstance(command, click.Group) else None
        if inner is None:
            return command, count
        command = inner
    return command, len(names)


def with_aliases(command: click.Command) -> click.Command:
    """Return a copy of a top-level command that also accepts the aliases of its options."""
    command = copy(command)
    for habit, alias in HABITS.items():
        if isinstance(alias, Accepted) and habit.startswith(f"{command.name} -"):
            (ours,) = [each for each in command.params if alias.ours in each.opts]
            names = [habit.split()[-1], str(ours.name)]
            theirs = Spelling(names, hidden=True, expose_value=False, multiple=ours.multiple)
            command.params = [*command.params, theirs]
    return command


def for_command(words: Sequence[str]) -> str | None:
    """Return a message that suggests our command if `words` are another tool's, or else None."""
    habits = [" ".join(words[:2]), words[0]]
    if len(words) > 1 and words[1].startswith("-"):  # Kafka's tools take their action anywhere.
        habits += [f"{words[0]} {word}" for word in words[2:] if word.startswith("--")]
    for theirs in habits:
        if (ours := _hint(theirs)).startswith("quorate "):
            return f"No such command '{theirs}'. Use `{ours}`."
    return None


def _hint(habit: str) -> str:
    found = HABITS.get(habit)
    return found if isinstance(found, str) else ""


def explain(error: click.UsageError) -> None:
    """Rewrite a usage error in place: suggest our equivalent of another tool's option, and keep
    click from suggesting hidden options."""
    if error.ctx is None:
        return
    command = error.ctx.command_path.partition(" ")[2]
    options = [each for each in error.ctx.command.params if isinstance(each, click.Option)]
    shown = [flag for x in options if not x.hidden for flag in (*x.opts, *x.secondary_opts)]
    if isinstance(error, click.NoSuchOption):
        advice = _for_option(command, error.option_name, shown)
        if advice:
            error.message += f" {advice}"  # type: ignore[misc]
        if advice or error.possibilities:
            from difflib import get_close_matches

            near = [] if advice else get_close_matches(error.option_name, shown)
            error.possibilities = near  # type: ignore[misc]
    elif isinstance(error, click.BadParameter) and error.param is not None:
        if error.param.name == "output" and "--offset" in shown:
            error.message += " To choose where to start, use --offset."  # type: ignore[misc]


def _for_option(command: str, flag: str, shown: Sequence[str]) -> str:
    if ours := _hint(f"{command} {flag}"):
        return f"Use {ours}."
    ours = _hint(flag)
    if ours and ours.split()[0] in shown:
        return f"Use {ours}."
    if set(shown) <= {"--version"}:  # It is a group of commands.
        common = ("-b", "--bootstrap", "--bootstrap-server", "-X", "--profile", "-o", "--output")
        is_common = ours or flag in common
        return f"Put {ours or flag} after the whole command." if is_common else ""
    return ""
