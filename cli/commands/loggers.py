"""`quorate broker loggers` shows and changes the log levels of running brokers."""

import click

from cli.input.completion import complete_brokers
from cli.shared_options import Setting, Target, output_option, target_options
from cli.terminal.output import emit_rows
from partitions.clients.tools.errors import Incomplete, Invalid


@click.command(epilog="Example: quorate broker loggers kafka.request.logger=DEBUG --broker 1")
@click.argument("levels", type=Setting(), nargs=-1, metavar="[LOGGER=LEVEL]...")
@click.option(
    "--broker",
    "nodes",
    type=click.IntRange(0),
    multiple=True,
    metavar="ID",
    shell_complete=complete_brokers,
    help="Only this broker. May be repeated. [default: all that are running]",
)
@click.option(
    "--reset",
    multiple=True,
    metavar="LOGGER",
    help="Remove the level that was set for this logger. May be repeated.",
)
@output_option
@target_options
def loggers(
    levels: tuple[tuple[str, str], ...],
    nodes: tuple[int, ...],
    reset: tuple[str, ...],
    output: str,
    target: Target,
) -> None:
    """List the brokers' log levels, or set them until the next restart.

    The levels are TRACE, DEBUG, INFO, WARN, ERROR and FATAL. A logger without a level of its own
    has that of `root`. The exception is `kafka.request.logger`: set it to DEBUG by its name, and
    the broker logs each request of a client. No other logger has lines below INFO.

    If a broker does not respond, the command still changes the others, and then fails.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.loggers import set_and_list

    changes: dict[str, str | None] = {name: _kafkas_name(level) for name, level in levels}
    changes |= dict.fromkeys(reset)
    if len(changes) < len(levels) + len(reset):
        raise Invalid("a logger is named twice")
    rows, failures = run(target, set_and_list, nodes, changes)
    if rows or not failures:
        emit_rows(output, rows, {"broker": "BROKER", "logger": "LOGGER", "level": "LEVEL"})
    if failures:
        raise Incomplete(failures)


def _kafkas_name(level: str) -> str:
    """Translate the names that Python and the broker's own log lines use."""
    return {"WARNING": "WARN", "CRITICAL": "FATAL"}.get(level.upper(), level.upper())
