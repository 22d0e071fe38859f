"""`python -m docs.generators.commands` prints docs/reference/cli.md, from the commands."""

import copy
from collections.abc import Iterator

import click

from cli.exits import ExitCode
from cli.main import COMMANDS, cli

WIDTH = 100
_CLIENT = ("--bootstrap", "--timeout", "--profile", "--client-config", "--client-setting")
_SHARED = {
    "Cluster options": ("topic list", _CLIENT),
    "Registry options": ("schema list", ("--schema-registry", *_CLIENT)),
    "Store options": (
        "meta get",
        ("--address", "--timeout", "--profile", "--user", "--cacert", "--cert", "--key"),
    ),
    "Output option": ("topic list", ("--output",)),
}
"""Options that are printed once, by their heading: a command that has them, and their flags."""
_HEAD = """# The command line

Generated from the commands by `make generate`;
a test keeps it current. `quorate COMMAND --help` shows the same texts, and spells out the
[shared options](#shared-options).

Every command that prints results supports `--output json`; stdout is JSON or empty then, and errors
are on stderr. [Connecting](../use/connecting.md) says which cluster a command uses. `quorate
jepsen` has [exit codes of its own](../jepsen/jepsen.md).

Commands are `quorate NOUN VERB`, with the verbs `list`, `describe`, `create`, `alter` and `delete`
where these fit; `quorate meta` has those of etcdctl. Whatever deletes or moves something has
`--dry-run`, which changes nothing and shows what would happen. It needs permission to describe the
thing, and in general does not prove the permission to change it. A data directory is `--data-dir`.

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
| `differs` | 7 | the result lacks something that was asked for, or differs from its source |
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
    ExitCode.DIFFERS: "the result lacks something that was asked for, or differs from its source: "
    "for example an export, a backup, a restore or a promotion. The command has saved what it "
    "could, and names the rest",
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


_Help = tuple[str, str]
"""An option's flags and its description."""


def reference() -> str:
    """The page: exit codes, shared options, then the help of every command."""
    shared = {title: _help_of(*source) for title, source in _SHARED.items()}
    parts = [_HEAD, *_exit_codes(), *_shared_options(shared)]
    for name, entry in COMMANDS.items():
        parts.append(f"## quorate {name}\n\n{entry.summary}\n")
        parts += _sections((name,), shared)
    return "\n".join(parts)


def _exit_codes() -> Iterator[str]:
    yield "| Exit code | |\n|---|---|"
    for code in ExitCode:
        yield f"| {code.value} | {_ENDS[code]} |"
    yield f"| 70 | {_BROKEN_PROMISE} |\n"


def _shared_options(shared: dict[str, list[_Help]]) -> Iterator[str]:
    yield "## Shared options\n"
    yield "Every command has `-h, --help`. Below its help, it names which of these it also takes.\n"
    for title, options in shared.items():
        formatter = click.HelpFormatter(width=WIDTH)
        with formatter.indentation():
            formatter.write_dl(options)
        yield f"### {title}\n\n{_fenced(formatter.getvalue())}"


def _sections(path: tuple[str, ...], shared: dict[str, list[_Help]]) -> Iterator[str]:
    """A command's help, then those of the commands in it."""
    context = _context(path)
    command = context.command
    if len(path) > 1:
        yield f"### quorate {' '.join(path)}\n"
    # A command that lacks one option of a set, or describes it differently, prints them all.
    records = [param.get_help_record(context) for param in command.params]
    taken = [title for title, options in shared.items() if set(options) <= set(records)]
    left_out = {option for title in taken for option in shared[title]}
    short = copy.copy(command)
    short.params = [
        param
        for param, record in zip(command.params, records, strict=True)
        if record not in left_out
    ]
    short.add_help_option = False
    yield _fenced(short.get_help(context))
    if taken:
        links = (f"[{title.lower()}](#{title.lower().replace(' ', '-')})" for title in taken)
        yield f"Also: {', '.join(links)}.\n"
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            if inner is not None and not inner.hidden:
                yield from _sections((*path, name), shared)


def _help_of(command: str, flags: tuple[str, ...]) -> list[_Help]:
    context = _context(tuple(command.split()))
    by_flag = {
        flag: record
        for param in context.command.params
        if (record := param.get_help_record(context))
        for flag in param.opts
    }
    return [by_flag[flag] for flag in flags]


def _context(path: tuple[str, ...]) -> click.Context:
    context = click.Context(cli, info_name="quorate", **cli.context_settings)
    for name in path:
        assert isinstance(context.command, click.Group)
        command = context.command.get_command(context, name)
        assert command is not None
        context = click.Context(command, info_name=name, parent=context)
    # Not the terminal's width, nor what this machine's environment sets.
    context.terminal_width = context.max_content_width = WIDTH
    return context


def _fenced(text: str) -> str:
    return "```text\n" + "\n".join(line.rstrip() for line in text.splitlines()) + "\n```\n"


if __name__ == "__main__":
    click.echo(reference(), nl=False)
