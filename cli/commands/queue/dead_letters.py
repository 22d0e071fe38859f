"""`quorate queue dead-letters` prints a queue's failed messages, or sends them to it again."""

import sys
import time
from functools import partial
from typing import NamedTuple

import click

from cli.commands.decoding import decode_option, decoding_if
from cli.input.completion import complete_topics
from cli.input.help_texts import examples
from cli.records.partition_reader import consume_partitions
from cli.records.printing import RecordOutput
from cli.records.ranges import RecordSelection
from cli.records.rendering import Printer, formatter, json_lines
from cli.shared_options import (
    Target,
    dry_run_option,
    output_option,
    registry_option,
    target_options,
)
from cli.terminal.output import emit_json, for_terminal, note
from metadata.input.text import hint, printable
from partitions.clients.tools.admin.connecting import complete, connected, run
from partitions.clients.tools.admin.queues.dead_letters import origin, topic_of
from partitions.clients.tools.admin.queues.journal import unsent_dead_letters
from partitions.clients.tools.admin.queues.lookup import ShareQueue, find_with_dead_letters
from partitions.clients.tools.admin.queues.replay import (
    Replay,
    ReplayOutcome,
    require_dead_letter_topic,
)
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import ProgressReporter
from partitions.clients.tools.words import counted
from partitions.protocol.records.unpacking import NeededFields, PartitionRecords
from partitions.protocol.records.unsent import Unsent


@click.command(
    "dead-letters",
    epilog=examples(
        "quorate queue dead-letters thumbnails",
        "# Once the cause is fixed:",
        "quorate queue dead-letters thumbnails --replay",
    ),
)
@click.argument("name", shell_complete=complete_topics)
@click.option(
    "--replay", is_flag=True, help="Send each dead letter back to the partition that it came from."
)
@click.option(
    "--accept-repeats",
    "accepts_repeats",
    is_flag=True,
    help="With --replay: also send dead letters to a topic that other groups read. They get those "
    "messages a second time.",
)
@dry_run_option("With --replay: only print what would be sent again.")
@decode_option
@output_option
@registry_option
@target_options
def dead_letters(
    name: str,
    replay: bool,
    accepts_repeats: bool,
    dry_run: bool,
    decode: bool,
    output: str,
    target: Target,
) -> None:
    """Print the messages that were rejected or ran out of deliveries, or replay them.

    Each line has the message's original offset and partition, with which you can find its exit code
    in the worker's log. Control characters are escaped; --output json has the exact messages.

    A replay can be interrupted and repeated, and sends no dead letter twice. If some dead letters
    cannot be sent back, it says why, and exits with 1.
    """
    queue = run(target, find_with_dead_letters, name)
    if dry_run or not replay:
        _print(queue, decode, output, target)
    if replay:
        _replay(queue, accepts_repeats, dry_run, output, target)


class _UnsentFilter(NamedTuple):
    """Selects the dead letters that no replay has sent back."""

    unsent: dict[int, Unsent]
    needed: NeededFields = NeededFields(timestamps=False, keys=False, headers=False)

    def select(self, records: PartitionRecords) -> PartitionRecords:
        """Return the records that are still to be sent."""
        if (known := self.unsent.get(records.partition)) is None:
            return records
        return records.select([row for row, at in enumerate(records.offsets) if at in known])


def _print(queue: ShareQueue, decode: bool, output: str, target: Target) -> None:
    topic = require_dead_letter_topic(queue)
    decoding = decoding_if(decode, target)
    unsent = run(target, unsent_dead_letters, topic)
    if output == "json":
        printer = json_lines(terminal=sys.stdout.isatty(), decode=decoding)
    else:
        printer = Printer(partial(lines, value=formatter("%s", decode=decoding), usual=queue.topic))
    out = RecordOutput(printer, _UnsentFilter({at.partition: x for at, x in unsent.items()}))
    consume_partitions(RecordSelection((topic,), until_end=True), out, target)
    note(f"{out.shown} dead letters")
    if decoding is not None:
        decoding.finish()


def lines(records: PartitionRecords, value: Printer, usual: str) -> bytes:
    """Format each dead letter as a line with its original offset and partition, the reason and the
    value.

    The position is worded as in the worker's log. The original topic is named unless it is `usual`.
    """
    found = []
    for row, headers in enumerate(records.headers):
        offset, partition, reason, _ = origin(headers)
        if (topic := topic_of(headers)) not in ("", usual):
            partition += b" of " + topic.encode()
        shown = value.render(records.cut(row, row + 1))
        text = b"message %s of partition %s, %s: %s" % (offset, partition, reason, shown)
        found.append(for_terminal(printable(text) + "\n"))
    return b"".join(found)


def _replay(
    queue: ShareQueue, accepts_repeats: bool, dry_run: bool, output: str, target: Target
) -> None:
    progress, began = ProgressReporter("dead letters"), time.monotonic()

    def goes_on(outcome: ReplayOutcome) -> bool:
        progress.look(outcome.destinations.total() + outcome.stayed)
        return True

    with connected(target) as client:
        may_repeat = None if accepts_repeats else ()
        replay = Replay(client, queue, dry_run=dry_run, may_repeat=may_repeat, goes_on=goes_on)
        try:
            outcome = complete(replay.run())
        finally:
            for sentence in replay.outcome.sentences(dry_run=dry_run):
                note(f"quorate: {sentence}")
    if dry_run:
        return
    sent = outcome.destinations.total()
    if output == "json":
        emit_json(
            {
                "sent": sent + outcome.stayed,
                "acknowledged": sent,
                "failed": outcome.stayed,
                "bytes": outcome.bytes,
                "seconds": round(time.monotonic() - began, 6),
                "destinations": dict(outcome.destinations),
                "stayed": [each._asdict() for each in outcome.reasons],
            }
        )
    else:
        note(
            f"{counted(sent, 'record')} acknowledged, {outcome.stayed} failed, "
            f"{counted(outcome.bytes, 'byte')}"
        )
    if replay.lacks_consent:
        raise Failed(
            f"{counted(outcome.stayed, 'dead letter')} could not be sent back",
            "if the other groups may get those messages a second time, add --accept-repeats",
        )
    if outcome.stayed:
        raise Failed(
            f"{counted(outcome.stayed, 'dead letter')} could not be sent back",
            "remove the reasons and replay again, or give dead letters up with "
            + hint(
                "quorate topic trim", require_dead_letter_topic(queue), options="--before OFFSET"
            ),
        )
    if not outcome.is_complete:
        raise Failed(
            "further dead letters are behind an open transaction in the dead-letter topic, and "
            "cannot be read until it ends",
            "replay again later",
        )
