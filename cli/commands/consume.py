"""`quorate consume`: print records, from given partitions or as a member of a consumer group."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, TYPE_CHECKING, Any

import click
from click.shell_completion import CompletionItem

from cli.exits import CommandFailed, ExitCode
from cli.kafka import clients
from cli.kafka.group_reader import GroupReader
from cli.records.rendering import (
    DEFAULT_FORMAT,
    ENCODINGS,
    FORMAT_HELP,
    Printer,
    formatter,
    json_lines,
)
from cli.shared_options import Address, Target, output_option, partitions_option, target_options
from cli.terminal.completion import complete_groups, complete_topics
from cli.terminal.interrupts import Interrupts
from cli.terminal.output import note
from cli.terminal.progress import SILENT_S, Progress, Reachability, waiting
from raftlog.system import reader_left

if TYPE_CHECKING:
    from confluent_kafka import Consumer, KafkaError, Message, TopicPartition
    from confluent_kafka.admin import ClusterMetadata

POLL_S = 0.2
REFRESH_S = 2.0
RECORDS_PER_POLL = 1000


class StartOffset(click.ParamType[str | int]):
    """`earliest`, `latest`, or an offset."""

    name = "earliest|latest|N"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> str | int:
        if value in ("earliest", "latest") or isinstance(value, int):
            return value  # type: ignore[no-any-return]
        if not str(value).isdecimal() or int(value) >= 2**63:
            self.fail(f"{value!r} is neither earliest, latest nor an offset", param, ctx)
        return int(value)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Complete `earliest` and `latest`."""
        words = ("earliest", "latest")
        return [CompletionItem(word) for word in words if word.startswith(incomplete)]


@click.command(
    epilog="Example: quorate consume orders --until-end --format '%p %o %k=%s\\n'"
    "    or, one JSON object per line: quorate consume orders --count 10 --output json"
)
@click.argument("topic", shell_complete=complete_topics)
@partitions_option("Read only this partition.")
@click.option(
    "--offset",
    type=StartOffset(),
    default="earliest",
    show_default=True,
    help="Where to start. With --group it only applies to partitions without a committed offset.",
)
@click.option(
    "--group",
    "-g",
    shell_complete=complete_groups,
    help="Join this consumer group: start at its offsets, and commit printed records.",
)
@click.option(
    "--commit/--no-commit",
    default=True,
    show_default=True,
    help="With --group: whether to commit offsets.",
)
@click.option("--count", "-c", type=click.IntRange(min=1), help="Stop after this many records.")
@click.option(
    "--until-end",
    "-e",
    is_flag=True,
    help="Stop at the offsets that were the end when the command started.",
)
@click.option(
    "--format",
    "-f",
    "template",
    default=DEFAULT_FORMAT,
    show_default=True,
    help=FORMAT_HELP,
)
@click.option(
    "--key-encoding", type=click.Choice(ENCODINGS), default="text", help="How keys are printed."
)
@click.option(
    "--value-encoding", type=click.Choice(ENCODINGS), default="text", help="How values are printed."
)
@output_option
@target_options
def consume(
    topic: str,
    partitions: tuple[int, ...],
    offset: str | int,
    group: str | None,
    commit: bool,
    count: int | None,
    until_end: bool,
    template: str,
    key_encoding: str,
    value_encoding: str,
    output: str,
    target: Target,
) -> None:
    """Print a topic's records. Without --group nothing is committed.

    With --group the partitions are shared with its other members, and records are committed after
    they were printed: at least once delivery. --until-end then stops at the end of all partitions
    that are assigned to this member.

    --timeout limits the wait for the end offsets of partitions. The wait for new records is only
    limited with --until-end.
    """
    encodings = (key_encoding, value_encoding)
    printer = json_lines(*encodings) if output == "json" else formatter(template, *encodings)
    if group is not None:
        refuse_partitions(partitions, offset)
        reader = GroupReader(group, topic, str(offset), count, until_end, commit)
        shown = consume_group(reader, count, printer, target)
    else:
        shown = consume_partitions(topic, partitions, offset, count, until_end, printer, target)
    if until_end or count is not None:
        note(f"{shown} records")


def refuse_partitions(partitions: tuple[int, ...], offset: str | int) -> None:
    """With --group, partitions and offsets come from the group."""
    if partitions or isinstance(offset, int):
        raise CommandFailed(
            "--group determines partitions and offsets: leave out --partition, and use --offset "
            "only with earliest or latest; `quorate group reset-offsets` moves a group",
            ExitCode.USAGE,
        )


def consume_group(reader: GroupReader, count: int | None, printer: Printer, target: Target) -> int:
    """Consume as a member of a group; returns how many records were printed."""
    there = Reachability(target.bootstrap)
    client = clients.consumer(
        target, **reader.settings(), error_cb=lambda error: on_error(error, there)
    )
    with Interrupts() as interrupts:
        found = clients.metadata(client, target, interrupts.check)
        try:
            there.also(Address(str(each.host), each.port) for each in found.brokers.values())
            assignment(found, reader.topic, (), "earliest")  # fails if the topic does not exist
            source = reader.batches(client, lambda event: is_record(event, None, target))
            source = reader.settled(watched(source, interrupts, there, sys.stdout.buffer))
            shown = copy(source, count, printer, sys.stdout.buffer, told=reader.ends)
            reader.printed_all()
            return shown
        finally:
            try:
                reader.commit_printed(client, target)
            finally:
                client.close()


def consume_partitions(
    topic: str,
    partitions: tuple[int, ...],
    offset: str | int,
    count: int | None,
    until_end: bool,
    printer: Printer,
    target: Target,
) -> int:
    """Consume without a group; returns how many records were printed."""
    there = Reachability(target.bootstrap)
    client = clients.consumer(
        target,
        **{
            "enable.partition.eof": True,
            "auto.offset.reset": "error",
            "error_cb": lambda error: on_error(error, there),
        },
    )
    with Interrupts() as interrupts:
        found = clients.metadata(client, target, interrupts.check)
        try:
            there.also(Address(str(each.host), each.port) for each in found.brokers.values())
            wanted = assignment(found, topic, partitions, offset)
            interrupts.check()
            ends = end_offsets(client, wanted, target) if until_end else None
            client.assign(wanted)
            source = watched(batches(client, ends, target), interrupts, there, sys.stdout.buffer)
            told = until_end or count is not None
            return copy(source, count, printer, sys.stdout.buffer, told=told)
        finally:
            client.close()


def on_error(error: KafkaError, there: Reachability) -> None:
    """Called by librdkafka for errors that belong to no message."""
    from confluent_kafka import KafkaError as Codes

    if error.code() == Codes._ALL_BROKERS_DOWN:
        there.suspect()


def watched(
    source: Iterator[list[Message]], interrupts: Interrupts, there: Reachability, sink: IO[bytes]
) -> Iterator[list[Message]]:
    """Yield the batches of `source`, with checks after each one, also after empty ones.

    Checks for Ctrl-C, for reachable brokers, and for a closed `sink` (BrokenPipeError).
    """
    for batch in source:
        yield batch
        interrupts.check()
        if reader_left(sink.fileno()):
            raise BrokenPipeError
        there.look()


def assignment(
    cluster: ClusterMetadata, topic: str, partitions: tuple[int, ...], offset: str | int
) -> list[TopicPartition]:
    """Partitions to read with their start offsets; CommandFailed when the topic or one does not
    exist."""
    from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, TopicPartition

    found = cluster.topics.get(topic)
    if found is None:
        raise CommandFailed(f"no such topic: {topic}; `quorate topic list` lists the topics")
    missing = sorted(set(partitions) - set(found.partitions))
    if missing:
        raise clients.no_partition(topic, missing[0], len(found.partitions))
    symbolic = {"earliest": OFFSET_BEGINNING, "latest": OFFSET_END}
    start = symbolic[offset] if isinstance(offset, str) else offset
    return [
        TopicPartition(topic, number, start)
        for number in sorted(set(partitions) or found.partitions)
    ]


def end_offsets(client: Consumer, wanted: list[TopicPartition], target: Target) -> dict[int, int]:
    """Partition -> current end offset, for partitions that have records to read."""
    from confluent_kafka import OFFSET_END

    ends, short = {}, []
    for place in wanted:
        low, high = watermarks(client, place, target)
        first = max(low, place.offset)
        if place.offset != OFFSET_END and first < high:
            ends[place.partition] = high
        if place.offset > high:
            short.append(str(place.partition))
    if short:
        many = len(short) > 1
        which = f"partition{'s' * many} {', '.join(short)} end{'s' * (not many)}"
        note(f"quorate: {which} before offset {wanted[0].offset}")
    return ends


def watermarks(client: Consumer, place: TopicPartition, target: Target) -> tuple[int, int]:
    """First and next offset. Waits for a leader, which librdkafka does not do here by itself."""
    from confluent_kafka import KafkaError as Codes
    from confluent_kafka import KafkaException

    # librdkafka maps LEADER_NOT_AVAILABLE to the first; that the partition exists was checked
    # before.
    between_leaders = (Codes._UNKNOWN_PARTITION, Codes.NOT_LEADER_FOR_PARTITION)
    deadline = time.monotonic() + target.timeout_s
    doing = f"asking for the end of {place.topic} partition {place.partition}"
    with waiting(f"{doing}: waiting for its leader"):
        while True:
            try:
                return client.get_watermark_offsets(place, timeout=target.timeout_s)
            except KafkaException as error:
                if error.args[0].code() not in between_leaders or time.monotonic() > deadline:
                    clients.fail(error.args[0], target, doing)
            client.poll(POLL_S)  # nothing is assigned yet: this only returns errors
            # It answers from its metadata cache, which only this refreshes soon.
            with suppress(KafkaException):
                client.list_topics(place.topic, timeout=REFRESH_S)


def batches(
    client: Consumer, ends: dict[int, int] | None, target: Target
) -> Iterator[list[Message]]:
    """Batches of records as they arrive; stops when all `ends` are reached, if there are any."""
    heard, told = time.monotonic(), False
    while ends is None or ends:
        events = client.consume(RECORDS_PER_POLL, POLL_S)
        silent_s = time.monotonic() - heard
        behind = ", ".join(map(str, sorted(ends or ())))
        if events:
            heard = time.monotonic()
        elif ends and silent_s > target.timeout_s:
            raise CommandFailed(
                f"nothing received for {target.timeout_s:g} s, though the end is not reached in "
                f"partition {behind} ({target.servers}); see `quorate cluster status`",
                ExitCode.TIMED_OUT,
            )
        elif ends and silent_s > SILENT_S and not told:
            told = True
            note(f"quorate: waiting for the leaders of partition {behind}")
        yield [event for event in events if is_record(event, ends, target)]


def is_record(event: Message, ends: dict[int, int] | None, target: Target) -> bool:
    """True for a record to print; removes partitions whose end is reached from `ends`."""
    from confluent_kafka import KafkaError as Codes

    error = event.error()
    if error is not None and error.code() == Codes._AUTO_OFFSET_RESET:
        raise CommandFailed(
            f"{event.topic()} partition {event.partition()} does not have the offset to read "
            f"from; `quorate topic describe {event.topic()} --offsets` shows the valid range"
        )
    if error is not None and error.code() != Codes._PARTITION_EOF:
        if error.fatal() or not _passes_by_itself(error):
            clients.fail(error, target, "consuming")
        return False
    if ends is None:
        return error is None
    partition, offset = event.partition() or 0, event.offset() or 0
    end = ends.get(partition)
    if end is None:
        return False
    # Control records take offsets but are never delivered: the end may show as EOF only.
    if offset + (error is None) >= end:
        del ends[partition]
    return error is None and offset < end


def _passes_by_itself(error: KafkaError) -> bool:
    """True for errors that librdkafka reports while it keeps retrying."""
    from confluent_kafka import KafkaError as Codes

    passing = (
        Codes._MAX_POLL_EXCEEDED,  # the reader of the output was slow: librdkafka rejoins the group
        Codes._UNKNOWN_PARTITION,  # no leader for now: that it exists was checked before
        Codes._TRANSPORT,
        Codes._ALL_BROKERS_DOWN,
        Codes._UNSUPPORTED_FEATURE,
        Codes.COORDINATOR_NOT_AVAILABLE,
    )
    return error.retriable() or error.code() in passing


def copy(
    source: Iterator[list[Message]],
    count: int | None,
    printer: Printer,
    sink: IO[bytes],
    *,
    told: bool = False,
) -> int:
    """Print until `source` ends or `count` is reached; returns how many were printed.

    `told`: report the count from time to time, unless the records go to the terminal.
    """
    shown = 0
    progress = Progress("records") if told and not sys.stdout.isatty() else None
    for batch in source:
        some = batch if count is None else batch[: count - shown]
        sink.write(b"".join(map(printer, some)))
        sink.flush()
        shown += len(some)
        if progress is not None:
            progress.look(shown)
        if shown == count:
            break
    return shown
