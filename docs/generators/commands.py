"""`python -m docs.generators.commands` prints docs/reference/cli.md, from the commands."""

from __future__ import annotations

from collections.abc import Iterator

import click

from cli.exits import ExitCode
from cli.main import COMMANDS, cli

WIDTH = 100
_HEAD = """# The command line

Generated from the commands by `python -m docs.generators.commands > docs/reference/cli.md`;
a test keeps it current. `quorate COMMAND --help` shows the same texts.

Every command that prints results supports `--output json`; stdout is JSON or empty then, and errors
are on stderr. [Connecting](../use/connecting.md) says which cluster a command uses. `quorate
jepsen` has [exit codes of its own](../jepsen/jepsen.md).

Commands are `quorate NOUN VERB`, with the verbs `list`, `describe`, `create`, `alter` and `delete`
where these fit; `quorate meta` has those of etcdctl. Whatever deletes or moves something has
`--dry-run`, which changes nothing and shows what would happen. It needs permission to describe the
thing, and in general does not prove the permission to change it. A data directory is `--data-dir`.
Spellings of earlier releases, such as `acl add`, `--data` and `--validate-only`, keep working.

## Failures

With `--output json`, a command that fails ends its stderr with a line of JSON for each failure:
`{"error": "no such topic: orders; ...", "error_kind": "not_found"}`. Rows that report the outcome
of one item have `error_kind` too; where the result says why, as that of `log dirs` does, stderr
does not repeat it. If a row lacks a detail, its field `unknown` has the kind by the detail's name,
and the command does not fail for it. The texts may change; the kinds do not:

| `error_kind` | Exit code | |
|---|---|---|
| `denied` | 1 | you lack a permission; the thing may or may not exist |
| `not_found` | 1; 2 for a profile, and in most commands for a partition \
| the thing does not exist |
| `already_exists` | 1 | the thing to create exists |
| `login_failed` | 1 | the server wants other credentials, or other settings of TLS |
| `unavailable` | 1 | the cluster responds, but a leader or a broker is missing now |
| `invalid` | 2 | the arguments are wrong |
| `unreachable` | 3 | there is no connection |
| `timed_out` | 4 | there was no response in time; a change may have been made |
| `precondition` | 5 | something on this machine is in the way |
| `differs` | 7 | a copy is complete, but something is not as in its source |
| `terminated` | 143 | SIGTERM |
| `failed` | 1 | anything else, or several kinds at once |

A command that reports several items exits with 1 if only some of them fail, whatever the kinds are.
Lists have only what you may describe, because brokers leave out the rest: ask for a thing by name,
and the kind tells `not_found` from `denied`.

## Exit codes
"""

_ENDS = {
    ExitCode.OK: "done",
    ExitCode.FAILED: "the cluster reported an error or is not healthy, or a part of the work "
    "failed; a broker cannot start because its disk is full",
    ExitCode.USAGE: "the arguments are invalid; nothing was done. At an invalid line of input, "
    "`produce` and `queue send` have sent the lines before it",
    ExitCode.UNREACHABLE: "no address of the cluster could be connected to",
    ExitCode.TIMED_OUT: "connected, but no response in time: the request may or may not have been "
    "applied. Most commands with `--wait` also exit with 4 when that time is over",
    ExitCode.PRECONDITION: "a precondition on this machine is not met: a port is taken, or a "
    "directory is lost, damaged or formatted differently; a restart does not help",
    ExitCode.UNAVAILABLE: "`cluster health` only: brokers respond, but a part of the cluster is "
    "unavailable",
    ExitCode.DIFFERS: "`backup restore` or `mirror promote --force` is complete, but something "
    "that it names is not as in the source; `mirror status` finds that the target lacks more than "
    "the newest records",
    ExitCode.INTERRUPTED: "Ctrl-C. These run until then, and exit with 0 instead: `dev`, "
    "`broker start`, `container start`, `console`, `registry serve`, `meta serve`, `mirror run`, "
    "`backup create --follow`, and `queue work` without `--until-end`",
    ExitCode.TERMINATED: "`SIGTERM`, likewise. A consumer of a group commits the printed records "
    "and leaves the group first",
}
_BROKEN_PROMISE = (
    "`broker start` and `container start` only: a fatal error, for example a failed sync of the "
    "disk; the last line of the log has the reason"
)


def reference() -> str:
    """The page: exit codes, then the help of every command."""
    parts = [_HEAD, *_exit_codes()]
    for name, entry in COMMANDS.items():
        command = cli.get_command(click.Context(cli), name)
        assert command is not None
        parts.append(f"## quorate {name}\n\n{entry.summary}\n")
        parts += _sections(
            (name,), command, click.Context(cli, info_name="quorate", **cli.context_settings)
        )
    return "\n".join(parts)


def _exit_codes() -> Iterator[str]:
    yield "| Exit code | |\n|---|---|"
    for code in ExitCode:
        yield f"| {code.value} | {_ENDS[code]} |"
    yield f"| 70 | {_BROKEN_PROMISE} |\n"


def _sections(path: tuple[str, ...], command: click.Command, above: click.Context) -> Iterator[str]:
    """A command's help, then those of the commands in it."""
    context = click.Context(command, info_name=path[-1], parent=above)
    # Not the terminal's width, nor what this machine's environment sets.
    context.terminal_width = context.max_content_width = WIDTH
    if len(path) > 1:
        yield f"### quorate {' '.join(path)}\n"
    lines = (line.rstrip() for line in command.get_help(context).splitlines())
    yield "```text\n" + "\n".join(lines) + "\n```\n"
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            if inner is not None and not inner.hidden:
                yield from _sections((*path, name), inner, context)


if __name__ == "__main__":
    click.echo(reference(), nl=False)
