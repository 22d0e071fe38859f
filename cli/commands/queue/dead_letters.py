"""`quorate queue dead-letters`: what was rejected, and another try for it."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any

import click

from cli.commands.consume import consume_partitions, places_of, read_ranges
from cli.commands.produce import Tally, send_all
from cli.commands.queue.queues import SENT_S, sender
from cli.errors import Failed
from cli.input.completion import complete_topics
from cli.kafka import clients
from cli.kafka.connecting import doing, run
from cli.kafka.queues.letters import Origin, origin, own_headers
from cli.kafka.queues.stats import PREFIX, require_queue
from cli.records.parsing import Outgoing
from cli.records.ranges import Selection, ranges_of
from cli.records.rendering import HeaderReader, exact_headers, headers_of, json_lines
from cli.shared_options import Target, dry_run_option, output_option, target_options
from cli.terminal.output import for_terminal, note
from metadata.input.text import printable
from partitions.client import Client, TopicPartition, results, topics

if TYPE_CHECKING:
    from confluent_kafka import Message


@click.command(
    "dead-letters",
    epilog="Example: quorate queue dead-letters thumbnails    or, once the reason is gone: "
    "quorate queue dead-letters thumbnails --replay",
)
@click.argument("name", shell_complete=complete_topics)
@click.option("--replay", is_flag=True, help="Send them to the queue again, and delete them here.")
@dry_run_option("With --replay: only print what would be sent again.")
@output_option
@target_options
def dead_letters(name: str, replay: bool, dry_run: bool, output: str, target: Target) -> None:
    """Print the messages that are not delivered again, and whether they were rejected.

    Offset and partition are those in the worker's log, which has the exit code. Control characters
    are escaped; --output json has the exact messages.
    """
    run(target, require_queue, name)
    letters = PREFIX + name
    if replay and not dry_run:
        send_again(name, letters, output, target)
        return
    headers = exact_headers(target)
    as_json = json_lines(terminal=sys.stdout.isatty(), headers=headers)
    printer = as_json if output == "json" else partial(line, read_headers=headers)
    shown = consume_partitions(Selection((letters,), until_end=True), None, printer, target)
    note(f"{shown} dead letters")


def line(message: Message, read_headers: HeaderReader = headers_of) -> bytes:
    """A dead letter as text: which message it was, as in the worker's log, why it is here, and its
    value."""
    value: Any = message.value() or b""
    offset, partition, reason, _ = origin(read_headers(message))
    text = b"message %s of partition %s, %s: %s" % (offset, partition, reason, value)
    return for_terminal(printable(text) + "\n")


def send_again(queue: str, letters: str, output: str, target: Target) -> None:
    """Copy first, then delete: if this fails in between, messages are delivered twice, not lost."""
    settings = {"enable.partition.eof": True, "auto.offset.reset": "error"}
    source = clients.consumer(target, **settings)
    try:
        wanted = Selection((letters,), until_end=True)
        places = places_of(clients.metadata(source, target), wanted, target)
        ranges = ranges_of(source, places, wanted, target)
        copied = {TopicPartition(*place): each.stop for place, each in ranges.items() if each}
        reviver = Reviver(queue, exact_headers(target))
        found = reviver.messages(chain.from_iterable(read_ranges(source, ranges, target)))
        send_all(sender(queue, target), queue, -1, [], found, Tally(), SENT_S, output)
    finally:
        clients.close(source)
    if copied:
        run(target, _delete_copied, letters, copied)
    if reviver.missing:
        raise Failed(f"{reviver.missing} dead letters had no copy of their message")


async def _delete_copied(client: Client, letters: str, ends: dict[TopicPartition, int]) -> None:
    with doing(f"deleting what was copied from {letters}"):
        results(await topics.trim(client, ends))


class Reviver:
    """Makes messages of dead letters, and counts those that have no copy of theirs."""

    def __init__(self, queue: str, read_headers: HeaderReader) -> None:
        self._queue = queue
        self._read_headers = read_headers
        self.missing = 0

    def messages(self, letters: Iterable[Message]) -> Iterator[Outgoing]:
        """The messages as they were sent first."""
        for letter in letters:
            headers = self._read_headers(letter)
            if (about := origin(headers)).has_copy:
                yield Outgoing(letter.key(), letter.value(), own_headers(headers))
            else:
                self._tell_missing(about)

    def _tell_missing(self, about: Origin) -> None:
        self.missing += 1
        offset, partition = printable(about.offset), printable(about.partition)
        note(
            f"quorate: message {offset} of partition {partition} is not sent again: its dead "
            f"letter has no copy. It stays in the topic {self._queue} until its retention ends"
        )
