"""`quorate meta watch`: print changes as they happen."""

import os
import stat
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from cli.commands.meta.connecting import use
from cli.commands.meta.keys import document, encoded
from cli.input.help_texts import examples
from cli.records.encodings import json_value
from cli.shared_options import StoreTarget, members_options, output_option
from cli.terminal.output import echo, emit_json
from metadata.input.text import printable
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from metadata import Event, Store


@click.command(
    epilog=examples(
        "quorate meta watch --prefix jobs/",
        "# To continue after the last revision seen:",
        "quorate meta watch --prefix jobs/ --after 1042 -o json",
    )
)
@click.argument("key", type=click.UNPROCESSED, required=False)
@click.option(
    "--prefix",
    type=click.UNPROCESSED,
    help="Watch all keys with this prefix; '' watches every key.",
)
@click.option(
    "--after",
    type=click.IntRange(min=0),
    help="Start with the changes after this revision. [default: new changes only]",
)
@output_option
@members_options
def watch(
    key: str | None, prefix: str | None, after: int | None, output: str, members: StoreTarget
) -> None:
    """Print every change of a key, or of all with a prefix, until Ctrl-C.

    A line has the revision, `put` or `del`, the key and its value; JSON has one object per line. If
    the connection breaks, the watch continues with another member, and nothing is missed or printed
    twice. Exits with 1 when --after is older than the store's history.
    """
    if (key is None) == (prefix is None):
        raise Invalid("give a key or --prefix")

    async def follow(store: Store) -> None:
        import trio

        with trio.CancelScope() as scope:
            store.nursery.start_soon(_until_nobody_reads, scope.cancel)
            async with store.watch(encoded(key), prefix=encoded(prefix), after=after) as events:
                async for event in events:
                    emit(event, output)
        raise BrokenPipeError

    use(members, follow)


def emit(event: Event, output: str) -> None:
    """Print one watch event, and flush it so that a pipe's reader sees it at once."""
    if output == "json":
        row = {} if event.current is None else document(event.current)
        row |= {"key": json_value(event.key), "value": json_value(event.value)}
        emit_json({"revision": event.revision, **row})
    elif event.value is None:
        echo(f"{event.revision} del {printable(event.key)}")
    else:
        echo(f"{event.revision} put {printable(event.key)} {printable(event.value)}")
    sys.stdout.flush()


async def _until_nobody_reads(then: Callable[[], None]) -> None:
    """Call `then` when stdout is a pipe and its reader closes it.

    A watch without events never writes, so it would not notice the closed pipe otherwise.
    """
    import trio

    if stat.S_ISFIFO(os.fstat(sys.stdout.fileno()).st_mode):
        await trio.lowlevel.wait_readable(sys.stdout.fileno())
        then()
