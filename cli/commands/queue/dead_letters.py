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
from cli.commands.queue.queues import PREFIX, SENT_S, require_queue, sender
from cli.exits import CommandFailed
from cli.kafka import clients
from cli.kafka.completion import complete_topics
from cli.kafka.connecting import doing, run
from cli.records.parsing import Outgoing
from cli.records.ranges import Selection, ranges_of
from cli.records.rendering import HeaderReader, exact_headers, headers_of, json_lines
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import for_terminal, note
from metadata.input.text import printable
from partitions.client import Client, TopicPartition, results, topics

if TYPE_CHECKING:
    from confluent_kafka import Message

HEADERS = "__dlq.errors."
"""What brokers add (KIP-1191)."""
REJECTED = b"Offset rejected by client"
EXHAUSTED = b"Offset delivery count exceeded the threshold"
NOT_COPIED = b"The record is not copied"


@click.command(
    "dead-letters",
    epilog="Example: quorate queue dead-letters thumbnails    or, once the reason is gone: "
    "quorate queue dead-letters thumbnails --replay",
)
@click.argument("name", shell_complete=complete_topics)
@click.option("--replay", is_flag=True, help="Send them to the queue again, and delete them here.")
@output_option
@target_options
def dead_letters(name: str, replay: bool, output: str, target: Target) -> None:
    """Print the messages that are not delivered again, and whether they were rejected.

    Offset and partition are those in the worker's log, which has the exit code. Control characters
    are escaped; --output json has the exact messages.
    """
    run(target, require_queue, name)
    letters = PREFIX + name
    if replay:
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
    headers: Any = dict(read_headers(message))
    value: Any = message.value() or b""
    offset, partition, deliveries, why = [
        headers.get(HEADERS + name) or b"?"
        for name in ("offset", "partition", "delivery.count", "message")
    ]
    reason, _, fault = why.rstrip(b".").partition(b". ")
    reason = {REJECTED: b"rejected", EXHAUSTED: b"failed %s times" % deliveries}.get(reason, reason)
    fault = b" (%s)" % fault if fault else b""
    text = b"message %s of partition %s, %s%s: %s" % (offset, partition, reason, fault, value)
    return for_terminal(printable(text) + "\n")


def send_again(queue: str, letters: str, output: str, target: Target) -> None:
    """Copy first, then delete: if this fails in between, messages are delivered twice, not lost."""
    settings = {"enable.partition.eof": True, "auto.offset.reset": "error"}
    source = clients.consumer(target, **settings)
    try:
        wanted = Selection((letters,), until_end=True)
        places = places_of(clients.metadata(source, target), wanted)
        ranges = ranges_of(source, places, wanted, target)
        copied = {TopicPartition(*place): each.stop for place, each in ranges.items() if each}
        reviver = Reviver(queue, exact_headers(target))
        found = reviver.messages(chain.from_iterable(read_ranges(source, ranges, target)))
        send_all(sender(queue, target), queue, -1, [], found, Tally(), SENT_S, output)
    finally:
        source.close()
    if copied:
        run(target, _delete_copied, letters, copied)
    if reviver.missing:
        raise CommandFailed(f"{reviver.missing} dead letters had no copy of their message")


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
        """The messages as they were sent first. In the names of headers, bytes that are not UTF-8
        are replaced, as Java's clients do: the client library cannot send them."""
        for letter in letters:
            headers = self._read_headers(letter)
            about = dict(headers)
            if NOT_COPIED in (about.get(HEADERS + "message") or b""):
                self._tell_missing(about)
                continue
            own = [
                (name.encode(errors="surrogateescape").decode(errors="replace"), value)
                for name, value in headers
                if not name.startswith(HEADERS)
            ]
            yield Outgoing(letter.key(), letter.value(), own)

    def _tell_missing(self, about: dict[str, bytes | None]) -> None:
        self.missing += 1
        offset, partition = [
            printable(about.get(HEADERS + name) or b"?") for name in ("offset", "partition")
        ]
        note(
            f"quorate: message {offset} of partition {partition} is not sent again: its dead "
            f"letter has no copy. It stays in the topic {self._queue} until its retention ends"
        )
