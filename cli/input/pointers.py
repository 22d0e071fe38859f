"""Suggests our equivalent when a user types a command or option of Redpanda's rpk or another tool.

These are not aliases: the command still fails, and its message says what to type instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import click

COMMANDS: Final = {
    "help": "quorate --help",
    "version": "quorate --version",
    "topics": "quorate topic list",
    "topic produce": "quorate produce TOPIC",
    "topic consume": "quorate consume TOPIC",
    "topic ls": "quorate topic list",
    "topic info": "quorate topic describe TOPIC",
    "topic alter-config": "quorate topic alter TOPIC --config KEY=VALUE",
    "topic trim-prefix": "quorate topic trim TOPIC --before OFFSET",
    "topic describe-storage": "quorate topic describe TOPIC",
    "group ls": "quorate group list",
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
    "security acl": "quorate acl --help",
    "security user": "quorate user --help",
    "acl user": "quorate user --help",
    "user update": "quorate user passwd NAME",
    "registry schema": "quorate schema --help",
    "registry subject": "quorate schema list",
    "registry compatibility-level": "quorate schema compatibility",
    "profile edit": "quorate profile alter NAME",
    "profile print": "quorate profile describe NAME",
    "profile current": "quorate profile list",
    "redpanda": "quorate broker --help",
    "generate": "quorate monitoring --help",
}
"""Our equivalents of other tools' commands."""
_CREDENTIALS: Final = "--client-config FILE, or a profile (`quorate profile create --help`)"
OPTIONS: Final = {
    ("", "--brokers"): "--bootstrap",
    ("", "--format"): "--output json",
    ("", "--user"): _CREDENTIALS,
    ("", "--password"): _CREDENTIALS,
    ("", "--sasl-mechanism"): _CREDENTIALS,
    ("", "--tls-enabled"): "-X security.protocol=SSL",
    ("", "--tls-truststore"): "-X ssl.ca.location=FILE",
    ("consume", "-n"): "--count",
    ("consume", "--num"): "--count",
    ("consume", "--partitions"): "--partition",
    ("consume", "--use-schema-registry"): "--decode",
    ("produce", "--format"): "--key-separator, or --input json",
    ("produce", "-z"): "--compression",
    ("produce", "--schema-id"): "--value-schema",
    ("produce", "--tombstone"): "--null",
    ("topic create", "--replicas"): "--replication-factor",
    ("topic create", "--topic-config"): "--config",
    ("topic alter", "--set"): "--config",
    ("topic alter", "--delete"): "--delete-config",
    ("topic add-partitions", "-n"): "--total, with the number of partitions afterwards",
    ("topic add-partitions", "--num"): "--total, with the number of partitions afterwards",
    ("topic trim", "--offset"): "--before",
    ("topic delete", "-r"): "the names that `quorate topic list --regex PATTERN` shows",
    ("topic delete", "--regex"): "the names that `quorate topic list --regex PATTERN` shows",
    ("topic list", "-i"): "--internal",
    ("user create", "--password"): "the prompt, stdin, or --generate",
    ("group reset-offsets", "--to"): "--to-earliest, --to-latest or --to-datetime",
    ("group reset-offsets", "--topics"): "--topic",
}
"""What an error suggests instead of an option of another tool such as rpk, by (our command, that
option). An entry whose command is "" applies to every command that has the suggested option."""


def for_command(words: Sequence[str]) -> str | None:
    """Return a message that suggests our command, if `words` begin with another tool's; else
    None."""
    for count in (2, 1):
        if len(words) >= count and (ours := COMMANDS.get(theirs := " ".join(words[:count]))):
            return f"No such command '{theirs}'. Use `{ours}`."
    return None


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
    if command and (command, flag) in OPTIONS:
        return f"Use {OPTIONS[command, flag]}."
    ours = OPTIONS.get(("", flag), "")
    if ours and ours.split()[0] in shown:
        return f"Use {ours}."
    if set(shown) <= {"--version"}:  # It is a group of commands.
        is_common = ours or flag in ("-b", "--bootstrap", "-X", "--profile", "-o", "--output")
        return f"Put {ours or flag} after the whole command." if is_common else ""
    return ""
