"""The entry point of `quorate`: finds the command, runs it, and turns failures into exit codes."""

import gc
import importlib
import os
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

import click
from click.exceptions import NoArgsIsHelpError

from cli.exits import ExitCode, exit_code
from cli.input import pointers
from cli.input.encoding import require_text
from cli.input.help_texts import keep_whole
from cli.lean_imports import import_crc32c
from cli.terminal.output import (
    echo,
    flush_stdout,
    is_of_output,
    note,
    note_json,
    output_failed,
    replace_closed_streams,
    show_failure,
    tolerate_any_text,
)
from metadata.input.text import printable
from partitions.clients.tools import notices
from partitions.clients.tools.errors import (
    Failed,
    Incomplete,
    Invalid,
    PreconditionFailed,
    error_fields,
)
from raftlog.whole_writes import complete_short_writes

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

VARIABLE = "_QUORATE_COMPLETE"
"""The scripts of `quorate completion` set this environment variable to request completions."""


class Entry(NamedTuple):
    """Where to import a command from, and its one-line summary for `quorate --help`."""

    module: str
    attribute: str
    summary: str


COMMANDS = {
    "dev": Entry("cli.commands.dev", "dev", "Run a whole cluster on this machine."),
    "console": Entry("cli.commands.console", "console", "Look at a cluster in a browser."),
    "topic": Entry(
        "cli.commands.topic.main", "topic", "Create, list, describe, change and delete topics."
    ),
    "apply": Entry("cli.commands.apply", "apply", "Create topics, queues and schemas from a file."),
    "produce": Entry("cli.commands.produce", "produce", "Send lines to a topic."),
    "consume": Entry("cli.commands.consume", "consume", "Print a topic's records."),
    "sql": Entry("cli.commands.sql", "sql", "Query topics as tables; write CSV or Parquet."),
    "schema": Entry("cli.commands.schema", "schema", "List, register and check schemas."),
    "queue": Entry(
        "cli.commands.queue.main", "queue", "Run a shell command for each message of a queue."
    ),
    "delay": Entry("cli.commands.delay", "delay", "Delay topics: records that arrive later."),
    "group": Entry(
        "cli.commands.group.main", "group", "Consumer groups: members, lag, moving their offsets."
    ),
    "registry": Entry("cli.commands.registry", "registry", "Run a schema registry."),
    "txn": Entry("cli.commands.txn", "txn", "Inspect transactions, and abort hanging ones."),
    "config": Entry("cli.commands.config", "config", "Show and change settings, check files."),
    "client": Entry("cli.commands.client", "client", "See who writes and reads, and how much."),
    "quota": Entry("cli.commands.quota", "quota", "Limit what clients may send and receive."),
    "acl": Entry("cli.commands.acl", "acl", "ACLs: who may do what."),
    "user": Entry("cli.commands.user", "user", "Users who authenticate, and their passwords."),
    "security": Entry("cli.commands.security", "security", "Find security problems."),
    "cluster": Entry(
        "cli.commands.cluster.main", "cluster", "Cluster status; recovery from a lost majority."
    ),
    "backup": Entry(
        "cli.commands.backup.main", "backup", "Back up a cluster; restore it, or topics."
    ),
    "mirror": Entry(
        "cli.commands.mirror", "mirror", "Follow a Kafka or quorate; take over from it."
    ),
    "profile": Entry(
        "cli.commands.profile", "profile", "Save addresses and credentials as profiles."
    ),
    "log": Entry("cli.commands.log", "log", "Inspect the brokers' files on disk."),
    "broker": Entry("cli.commands.broker", "broker", "List, run, drain and remove brokers."),
    "storage": Entry("cli.commands.storage", "storage", "Prepare a broker's data directory."),
    "container": Entry(
        "cli.commands.container", "container", "Run a broker in a container; bootstrap a cluster."
    ),
    "meta": Entry(
        "cli.commands.meta.main", "meta", "Use a key-value store with locks and watches."
    ),
    "bench": Entry("cli.commands.bench", "bench", "Measure throughput and latency of a cluster."),
    "jepsen": Entry("cli.commands.jepsen.main", "jepsen", "Test consistency under faults."),
    "monitoring": Entry(
        "cli.commands.monitoring", "monitoring", "Print alerting rules and dashboards."
    ),
    "debug": Entry("cli.commands.debug", "debug", "Collect diagnostics for a problem report."),
    "completion": Entry(
        "cli.commands.completion", "completion", "Completion for bash, zsh and fish."
    ),
}
TASKS = {
    "Try it": ("dev", "console"),
    "Topics and records": (
        *("topic", "produce", "consume", "sql", "group"),
        *("queue", "delay", "txn", "schema", "apply"),
    ),
    "Operate a cluster": (
        *("cluster", "broker", "config", "client"),
        *("quota", "log", "monitoring", "debug"),
    ),
    "Copy and protect data": ("backup", "mirror"),
    "Security": ("user", "acl", "security"),
    "Set up servers": ("storage", "container", "registry"),
    "Key-value store": ("meta",),
    "Measure and test": ("bench", "jepsen"),
    "Set up this shell": ("profile", "completion"),
}
"""The sections of `quorate --help`. Each command is in one."""
COMPILED = {("broker", "start"), ("meta", "serve"), ("jepsen", "simulate")}
"""These commands use the modules that mypyc has compiled to native code. So do `consume`, and
`produce` with a schema. Other commands would gain nothing, and take longer to start."""


def version(ctx: click.Context, parameter: click.Parameter, wanted: bool) -> None:
    """Handle `--version`: print the release, the feature levels (like Kafka's `metadata.version`)
    that it supports, and whether brokers use the mypyc-compiled build. Then exit."""
    if not wanted or ctx.resilient_parsing:
        return
    build = "compiled" if _use_compiled() else "plain Python"
    from metadata.cluster.feature_levels import LEVEL_MAX, LEVEL_MIN
    from raftlog import __version__

    echo(f"quorate {__version__} (feature levels {LEVEL_MIN} to {LEVEL_MAX}) [{build}]")
    ctx.exit()


def _use_compiled() -> bool:
    from raftlog.launcher import compiled

    try:
        return compiled.use()
    except compiled.NotCompiled as error:
        raise PreconditionFailed(str(error)) from None


def _runs_compiled(arguments: Sequence[str]) -> bool:
    """Return whether this command line should use the modules that mypyc has compiled.

    A simulation with `--mutant` does not. That option plants a bug for testing by replacing methods
    at run time, which only plain Python allows.
    """
    if arguments[0] == "produce":
        return any(each.startswith(("--key-schema", "--value-schema")) for each in arguments)
    has_mutants = any(argument.startswith("--mutant") for argument in arguments)
    return arguments[0] == "consume" or (tuple(arguments[:2]) in COMPILED and not has_mutants)


def _supervises_brokers(arguments: list[str]) -> bool:
    """Return whether this command line runs the brokers of `quorate dev` or of the fixture."""
    is_supervisor = arguments[:1] == ["dev"] or arguments[:2] == ["jepsen", "brokers"]
    return is_supervisor and {"-h", "--help"}.isdisjoint(arguments)


class LazyGroup(click.Group):
    """A click group that imports a command's module only to run it, so that `--help` stays fast."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the commands' names in the order of COMMANDS, which starts with those for
        newcomers."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return the command, or return None if there is none of that name."""
        entry = COMMANDS.get(cmd_name)
        if entry is None:
            return None
        command = getattr(importlib.import_module(entry.module), entry.attribute)
        assert isinstance(command, click.Command)
        return command

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the command line, in which a command may have the name that another tool uses."""
        return super().parse_args(ctx, pointers.in_our_words(ctx, args))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command to run. Reject arguments that are not UTF-8, and for a wrong command
        suggest the right one, which click cannot do because no command is imported yet."""
        wanted = args[0]
        if not ctx.resilient_parsing:
            require_text(ctx, args)
            if pointer := pointers.for_command(args):
                ctx.fail(pointer)
            if _runs_compiled(args):
                import_crc32c()
                _use_compiled()
        if wanted not in COMMANDS and not ctx.resilient_parsing:
            from difflib import get_close_matches

            near = get_close_matches(wanted, COMMANDS, n=1)
            if near:
                ctx.fail(f"No such command '{wanted}'. Did you mean '{near[0]}'?")
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing:
            keep_whole(command, rest)
        return name, None if command is None else pointers.with_aliases(command), rest

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete command names without importing any command, and then the top-level options."""
        from click.shell_completion import CompletionItem

        names = [name for name in COMMANDS if name.startswith(incomplete)]
        items = [CompletionItem(name, help=COMMANDS[name].summary) for name in names]
        return items + click.Command.shell_complete(self, ctx, incomplete)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by task in the help, without importing any of them."""
        width = max(map(len, COMMANDS))
        for task, names in TASKS.items():
            with formatter.section(task):
                formatter.write_dl([(x.ljust(width), COMMANDS[x].summary) for x in names])


@click.group(
    cls=LazyGroup,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog="Exit codes: 0 done, 1 failed, 2 wrong arguments, 3 cluster unreachable, "
    "4 no response in time, 5 precondition on this machine not met (port taken, wrong directory), "
    "6 a part of the cluster is unavailable (cluster health), "
    "7 the result lacks something that was asked for, or differs from its source.",
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=version,
    help="Show the version and exit.",
)
def cli() -> None:
    """A Kafka-protocol message broker with Raft inside.

    Start with `quorate dev`: it runs three brokers on this machine and suggests first commands.

    Durations and sizes take units, in options and in settings: 10s, 1h30m, 7d, 1GB, 512MiB.
    """


def run_process() -> int:
    """Run the command line of this process, which must exit next, and return its exit code."""
    if _supervises_brokers(sys.argv[1:]):
        from cli.supervision import forking

        try:
            forking.launch()  # Each forked broker goes on here, with its own arguments.
        except KeyboardInterrupt:
            return ExitCode.INTERRUPTED
    complete_short_writes()
    code = main()
    if "jepsen" not in sys.modules:  # It runs users' modules, which may have files left to flush.
        gc.collect()  # This closes any client that is only left in a cycle.
        gc.freeze()  # Otherwise, Python's exit frees every class and function, one by one.
    return code


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command, and return its exit code (see ExitCode)."""
    replace_closed_streams()
    tolerate_any_text()
    notices.send_to(note)
    code = _run(arguments)
    problem = flush_stdout()
    if problem is not None and code == ExitCode.OK:
        show_failure(output_failed(problem))
        return ExitCode.FAILED
    return code


def _run(arguments: Sequence[str] | None) -> int:
    if VARIABLE in os.environ:
        # Importing the module registers our completion classes with click.
        importlib.import_module("cli.input.shells")  # click finds them there
    given: dict[str, str] = {}  # `output_option` puts its value here
    try:
        result = cli.main(args=arguments, prog_name="quorate", standalone_mode=False, obj=given)
    except (Failed, click.ClickException) as error:
        return _show(error, given.get("output"))
    except ValueError as error:
        return _show(_of_input(error), given.get("output"))
    except click.Abort, KeyboardInterrupt:
        return ExitCode.INTERRUPTED
    except BrokenPipeError:
        # The reader of the output has gone (`| head`), so an error message would be lost.
        flush_stdout()
        return ExitCode.FAILED
    except OSError as error:
        if not is_of_output(error):
            raise
        flush_stdout()
        show_failure(output_failed(error))
        return ExitCode.FAILED
    return result if isinstance(result, int) else ExitCode.OK


def _of_input(error: ValueError) -> Failed:
    """Convert a ValueError that invalid input has caused into a failure, and re-raise any other."""
    from metadata.input.files import InvalidFile

    if isinstance(error, InvalidFile):
        return Invalid(str(error))
    if isinstance(error, UnicodeError):  # from a library, which does not say whose text it is
        return Failed(f"a name or value is not valid text: {error}")
    raise error


def _show(error: Failed | click.ClickException, output: str | None) -> int:
    """Print the failure for people, and with `--output json` also for programs. Both go to stderr,
    because stdout has results only."""
    if isinstance(error, Failed):
        failures = error.causes if isinstance(error, Incomplete) else [error]
        code = int(exit_code(error))
        for failure in failures:
            show_failure(failure)
    else:
        is_usage = isinstance(error, click.UsageError)
        if isinstance(error, click.UsageError) and not isinstance(error, NoArgsIsHelpError):
            pointers.explain(error)
            error.message = printable(error.message)  # type: ignore[misc]
        error.show()
        failures = [(Invalid if is_usage else Failed)(error.format_message())]
        code = error.exit_code
    if output == "json":
        for failure in failures:
            note_json(error_fields(failure))
    return code


if __name__ == "__main__":
    sys.exit(run_process())
