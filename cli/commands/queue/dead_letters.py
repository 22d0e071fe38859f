"""`quorate queue dead-letters`: what was rejected, and another try for it."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

import click

from cli.commands.consume import consume_partitions, places_of, read_ranges
from cli.commands.produce import Tally, send_all
from cli.commands.queue.queues import PREFIX, SENT_S, require_queue, sender
from cli.kafka import clients
from cli.records.parsing import Outgoing
from cli.records.ranges import Selection, ranges_of
from cli.records.rendering import headers_of, json_lines
from cli.shared_options import Target, output_option, target_options
from cli.terminal.completion import complete_topics
from cli.terminal.output import for_terminal, note
from metadata.input.text import printable

if TYPE_CHECKING:
    from confluent_kafka import Message

HEADERS = "__dlq.errors."
"""What brokers add (KIP-1191)."""
REJECTED = b"Offset rejected by client"
EXHAUSTED = b"Offset delivery count exceeded the threshold"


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
    require_queue(name, target)
    letters = PREFIX + name
    if replay:
        send_again(name, letters, output, target)
        return
    printer = json_lines(terminal=sys.stdout.isatty()) if output == "json" else line
    shown = consume_partitions(Selection((letters,), until_end=True), None, printer, target)
    note(f"{shown} dead letters")


def line(message: Message) -> bytes:
    """A dead letter as text: which message it was, as in the worker's log, why it is here, and its
    value."""
    headers: Any = dict(headers_of(message))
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
    from confluent_kafka import TopicPartition

    settings = {"enable.partition.eof": True, "auto.offset.reset": "error"}
    source = clients.consumer(target, **settings)
    try:
        wanted = Selection((letters,), until_end=True)
        places = places_of(clients.metadata(source, target), wanted)
        ranges = ranges_of(source, places, wanted, target)
        copied = [TopicPartition(*place, each.stop) for place, each in ranges.items() if each]
        found = (revived(each) for batch in read_ranges(source, ranges, target) for each in batch)
        send_all(sender(queue, target), queue, -1, [], found, Tally(), SENT_S, output)
    finally:
        source.close()
    if copied:
        client = clients.admin(target)
        for future in client.delete_records(copied, request_timeout=target.timeout_s).values():
            clients.result_of(future, target, f"deleting what was copied from {letters}")


def revived(letter: Message) -> Outgoing:
    """The message as it was sent first."""
    key, value, headers = letter.key(), letter.value(), headers_of(letter)
    own: Any = [each for each in headers if not each[0].startswith(HEADERS)]
    return Outgoing(key, value, own)
