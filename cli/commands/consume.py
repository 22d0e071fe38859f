"""`quorate consume`: print records, from given partitions or as a member of a consumer group."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from math import inf
from typing import IO, TYPE_CHECKING, Any

import click
from click.shell_completion import CompletionItem

from cli.commands.decoding import decode_option, decoding_if
from cli.input.completion import complete_groups, complete_topics
from cli.input.names import name_argument
from cli.input.param_type import ParamType
from cli.input.values import Amount, MomentType, as_given
from cli.records.group_reader import RESET_SETTINGS, GroupReader, Wants
from cli.records.log_starts import LogStartFollower
from cli.records.ranges import (
    LAST_MAX,
    Ranges,
    ReadPlan,
    RecordSelection,
    by_time,
    extended,
    last_records,
    named,
    ranges_of,
    released,
)
from cli.records.rendering import (
    DEFAULT_FORMAT,
    ENCODINGS,
    FORMAT_HELP,
    Printer,
    exact_headers,
    formatter,
    json_lines,
)
from cli.shared_options import (
    Address,
    Command,
    Target,
    is_given,
    kafkas_property_option,
    lateness_option,
    output_option,
    partitions_option,
    passed_as,
    registry_option,
    target_options,
)
from cli.terminal.interrupts import Interrupts
from cli.terminal.output import note, require_stdout
from cli.terminal.progress import ReachabilityReporter
from metadata.input.text import hint
from metadata.input.units import MILLISECONDS
from partitions.tools.admin.connecting import run
from partitions.tools.admin.open_transactions import held_back_failure, read_ends
from partitions.tools.admin.topic_partitions import (
    PartitionSelection,
    TopicAndPartition,
    existing_in,
)
from partitions.tools.errors import Failed, Invalid, TimedOut
from partitions.tools.librdkafka import clients, renewing
from partitions.tools.librdkafka.logins import FailedLogins
from partitions.tools.librdkafka.messages import arrived
from partitions.tools.notices import SILENT_S, ProgressReporter
from partitions.tools.words import noun_for
from raftlog.system import reader_left

if TYPE_CHECKING:
    from confluent_kafka import Consumer, KafkaError, Message
    from confluent_kafka.admin import ClusterMetadata

RECORDS_PER_POLL = 1000
RESETS_TO_END = ("latest", "largest", "end")
FETCHING = {"fetch.queue.backoff.ms": 10}
"""Shortens librdkafka's pause when its fetch queue is full, which is a whole second by default."""
_STARTS = {"earliest": "earliest", "beginning": "earliest", "latest": "latest", "end": "latest"}


class StartOffset(ParamType[str | int]):
    """Parses --offset: `earliest`, `latest`, an offset, or a negative distance from the end."""

    name = "earliest|latest|N|-N"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> str | int:
        if str(value).lower() in _STARTS:
            return _STARTS[value.lower()]
        if not re.fullmatch(r"[0-9]{1,19}|-[1-9][0-9]{0,17}", str(value)) or int(value) >= 2**63:
            self.fail(f"{value!r} is neither earliest, latest nor an offset", param, ctx)
        return int(value)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Complete `earliest` and `latest`."""
        words = ("earliest", "latest")
        return [CompletionItem(word) for word in words if word.startswith(incomplete)]


def selection_options(command: Command) -> Command:
    """Add the topics and the options that choose records, passed on as one RecordSelection."""
    options = [
        name_argument(
            "topics",
            "--topic",
            nargs=-1,
            required=True,
            metavar="TOPIC...",
            shell_complete=complete_topics,
        ),
        partitions_option("Read only this partition."),
        click.option(
            "--offset",
            type=StartOffset(),
            default="earliest",
            show_default=True,
            help="Where to start in each partition; -N is N offsets before its end. With --group "
            "it only applies to partitions without a committed offset.",
        ),
        click.option("--from-beginning", is_flag=True, help="The same as --offset earliest."),
        click.option(
            "--last",
            type=click.IntRange(1, LAST_MAX),
            help="Print this many of the newest records, of all partitions together, and stop.",
        ),
        click.option(
            "--since",
            "since_ms",
            type=MomentType(),
            help="Print only records from this time on: 1h (ago), 2026-11-28T13:30 (UTC), "
            "2026-11-28T13:30+02:00, or milliseconds since 1970.",
        ),
        click.option(
            "--until",
            "until_ms",
            type=MomentType(),
            help="Only records before this time. It implies --until-end.",
        ),
        lateness_option,
        click.option(
            "--until-end",
            "-e",
            is_flag=True,
            help="Stop at the offsets that were the end when the command started. Exits with 7 "
            "if an open transaction holds back other producers' records for too long.",
        ),
    ]
    return passed_as("wanted", _selection, options, command)


def _selection(given: dict[str, Any]) -> RecordSelection:
    """Build the RecordSelection from the options. Raises Invalid if they contradict each other."""
    wanted = RecordSelection(*[given.pop(name) for name in RecordSelection._fields])
    from_beginning = given.pop("from_beginning")
    starts = [from_beginning, wanted.offset != "earliest"]
    starts.append(wanted.since_ms is not None or wanted.last is not None)
    if sum(starts) > 1:
        raise Invalid("give only one start: --from-beginning, --offset, or --since and --last")
    if wanted.until_ms is not None and (wanted.since_ms or 0) > wanted.until_ms:
        raise Invalid("--since is after --until")
    if wanted.lateness_ms is not None and wanted.until_ms is None:
        raise Invalid("--lateness needs --until")
    names = [name for some in wanted.topics for name in some.split(",")]
    return wanted._replace(topics=tuple(dict.fromkeys(names)))


@click.command(
    epilog="Example: quorate consume orders --until-end --format '%p %o %k=%s\\n'"
    "    or, one JSON object per line: quorate consume orders refunds --last 10 --output json"
    "    or: quorate consume orders --since 2h --until 1h --field 'total>100'"
)
@selection_options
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
@click.option(
    "--count",
    "--max-messages",
    "-c",
    type=click.IntRange(min=1),
    help="Stop after this many records.",
)
@click.option(
    "--timeout-ms",
    "idle_ms",
    type=Amount(MILLISECONDS, 1, 2**31 - 1),
    help="Stop when no record has come for this long.",
)
@click.option(
    "--format",
    "-f",
    "template",
    type=click.UNPROCESSED,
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
@decode_option
@click.option(
    "--contains",
    default="",
    metavar="TEXT",
    help="Print only records with this text in the key, the value or a header (name=value), "
    "ignoring case.",
)
@click.option(
    "--regex", is_flag=True, help="Treat --contains as a regular expression in RE2's syntax."
)
@click.option(
    "--field",
    "fields",
    multiple=True,
    metavar="CONDITION",
    help="Print only records whose JSON meets this condition: customer.country=DE, total>100, "
    "key.id!=7, or name~text for a substring. May be repeated.",
)
@kafkas_property_option(
    "for print.key and the like use --format '%k\\t%s\\n' or --output json, and for "
    "schema.registry.url --decode with --schema-registry"
)
@output_option
@registry_option
@target_options
def consume(
    wanted: RecordSelection,
    group: str | None,
    commit: bool,
    count: int | None,
    idle_ms: int | None,
    template: str,
    key_encoding: str,
    value_encoding: str,
    decode: bool,
    contains: str,
    regex: bool,
    fields: tuple[str, ...],
    output: str,
    target: Target,
) -> None:
    r"""Print the records of topics. Without --group, no offsets are committed.

    Keys and values are written to a pipe or file byte for byte. On a terminal, unprintable bytes
    are escaped, as in \x1b.

    With --group, the partitions are shared with the group's other members, and offsets are
    committed after their records were printed (at-least-once delivery). --until-end then stops at
    the end of all partitions that are assigned to this member, and may also print records that
    arrive meanwhile.

    --contains and --field unescape JSON before they search it. With --decode they also search data
    that was serialized with a schema. --count counts matching records, whereas --last chooses the
    records to search. With --group, the offsets of records that do not match are committed too.

    --timeout limits the wait for the partitions' end offsets. With --until-end, --until or --last,
    and without --group, it also limits the wait for records. Otherwise only --timeout-ms limits
    that wait. If an open transaction holds back records that these options select, the command
    waits for --timeout, or 30 s without it.
    """
    encodings = (key_encoding, value_encoding)
    headers = exact_headers(target)
    decoding = decoding_if(decode, target, headers)
    wants: Wants | None = None
    if contains or fields:
        from cli.records.selecting import MessageFilter

        wants = MessageFilter(contains, fields, regex=regex, headers=headers, decoding=decoding)
    if regex and not contains:
        raise Invalid("--regex is only used with --contains")
    how: dict[str, Any] = {"terminal": sys.stdout.isatty(), "headers": headers, "decode": decoding}
    if output == "json":
        printer = json_lines(*encodings, **how)
    else:
        printer = formatter(as_given(template), *encodings, **how)
    if group is not None:
        refuse_partitions(wanted)
        require_stdout()
        start = str(wanted.offset)
        if not (is_given("offset") or is_given("from_beginning")):
            for name, value in target.client_settings:
                if name in RESET_SETTINGS:
                    start = value
        target = target.without(*RESET_SETTINGS)
        reader = GroupReader(
            group, wanted.topics, start, count, wanted.until_end, commit, wants, target.patience_s
        )
        shown = consume_group(reader, count, printer, target, idle_ms)
    else:
        shown = consume_partitions(wanted, count, printer, target, idle_ms, wants)
    if wanted.ends or count is not None or idle_ms is not None:
        note(f"{shown} {noun_for(shown, 'record')}")
    if decoding is not None:
        decoding.finish()


def refuse_partitions(wanted: RecordSelection) -> None:
    """Raise Invalid for options that choose partitions or offsets, which --group decides itself."""
    of_group = RecordSelection(wanted.topics, offset=wanted.offset, until_end=wanted.until_end)
    if wanted != of_group or isinstance(wanted.offset, int):
        raise Invalid(
            "--group determines partitions and offsets: leave out --partition, --last, --since and "
            "--until, and use --offset only with earliest or latest; `quorate group reset-offsets` "
            "moves a group"
        )


def consume_group(
    reader: GroupReader, count: int | None, printer: Printer, target: Target, idle_ms: int | None
) -> int:
    """Consume as a member of a group; returns how many records were printed."""
    there = ReachabilityReporter(target.bootstrap)
    logins = FailedLogins(lambda: clients.tls_refusal(target.renewed()))
    client = renewing.consumer(
        target, **FETCHING, **reader.settings(), error_cb=partial(on_error, there, logins)
    )
    with Interrupts() as interrupts:
        found = clients.metadata(client, target, interrupts.check, logins)
        try:
            there.also(Address(str(each.host), each.port) for each in found.brokers.values())
            clients.require_topics(found, reader.topics, target)
            reader.search = lambda ends, wanted: run(
                target, read_ends, ends, wanted, 0, on_step=interrupts.check
            )
            source = reader.batches(client, lambda x: is_record(x, None, target, in_group=True))
            source = reader.settled(watched(source, interrupts, there, sys.stdout.buffer))
            source = until_idle(source, idle_ms, reader.has_joined)
            source = reader.matching(source)
            shown = copy(source, count, printer, sys.stdout.buffer, told=reader.ends)
            reader.printed_all()
            if shown != count and (ends := reader.held_back()):
                raise held_back_failure(ends)
            return shown
        finally:
            try:
                reader.commit_printed(client, target)
            finally:
                clients.close(client)


def consume_partitions(
    wanted: RecordSelection,
    count: int | None,
    printer: Printer,
    target: Target,
    idle_ms: int | None = None,
    wants: Wants | None = None,
) -> int:
    """Consume without a group; returns how many records were printed."""
    there = ReachabilityReporter(target.bootstrap)
    logins = FailedLogins(lambda: clients.tls_refusal(target.renewed()))
    settings: dict[str, Any] = {
        **FETCHING,
        "enable.partition.eof": True,
        "auto.offset.reset": "error",
        "error_cb": partial(on_error, there, logins),
    }
    if wanted.ends:
        # A fetch at a partition's end must return soon and be reported: the next range waits.
        # But while the reader of the output pauses, such fetches repeat at this interval.
        settings["fetch.wait.max.ms"] = 50 if wanted.last is None else 10
        target = target.without("fetch.wait.max.ms", "enable.partition.eof")
    if wanted.follows_log_start:
        # The user's reset asks to go on after a deletion. At the end, that would skip all records.
        for name, value in target.client_settings:
            if name in RESET_SETTINGS and value.lower() in RESETS_TO_END:
                target = target.without(name)
                settings["auto.offset.reset"] = "earliest"
    client = renewing.consumer(target, **settings)

    def checked(source: Iterator[list[Message]]) -> Iterator[list[Message]]:
        return watched(source, interrupts, there, sys.stdout.buffer)

    with Interrupts() as interrupts:
        found = clients.metadata(client, target, interrupts.check, logins)
        try:
            there.also(Address(str(each.host), each.port) for each in found.brokers.values())
            partitions = partitions_in(found, wanted, target)
            interrupts.check()
            source, held_back = selected(
                client, partitions, wanted, checked, target, interrupts.check
            )
            source = matching(within_times(until_idle(source, idle_ms), wanted), wants)
            told = wanted.ends or count is not None
            shown = copy(source, count, printer, sys.stdout.buffer, told=told)
            if held_back:
                raise held_back_failure(held_back)
            return shown
        finally:
            clients.close(client)


def selected(
    client: Consumer,
    partitions: list[TopicAndPartition],
    wanted: RecordSelection,
    checked: Callable[[Iterator[list[Message]]], Iterator[list[Message]]],
    target: Target,
    on_wait: Callable[[], object],
) -> tuple[Iterator[list[Message]], dict[TopicAndPartition, int]]:
    """Assign the partitions to the consumer, and return batches of the records at the offsets that
    the command's options (`wanted`) select.

    If open transactions hold back final records, the batches end with Differs. A selection that
    counts from the end is wrong from its first record on, so for that, the ends of such partitions
    are returned instead.

    `checked` wraps every iterator of batches, including those that find the records for --last, so
    that the caller can run its checks between polls.
    """
    from confluent_kafka import TopicPartition

    def records(ranges: Ranges) -> Iterator[Message]:
        source = checked(read_ranges(client, ranges, wanted, target))
        return chain.from_iterable(within_times(source, wanted))

    def in_order(plan: ReadPlan) -> Iterator[list[Message]]:
        """Read first and wait later, because --count or a closed pipe may end the read early."""
        yield from read_ranges(client, plan.ranges, wanted, target)
        further, held_back = released(plan, wanted, target, on_wait)
        if further:
            yield from read_ranges(client, further, wanted, target, has_begun=True)
        if held_back:
            raise held_back_failure(held_back)

    if not wanted.ends:
        if wanted.since_ms is None and not str(wanted.offset).startswith("-"):
            starts = dict.fromkeys(partitions, _start(wanted.offset))
        else:
            ranges = ranges_of(client, partitions, wanted, target).ranges
            starts = {partition: offsets.start for partition, offsets in ranges.items()}
        client.assign([TopicPartition(*partition, start) for partition, start in starts.items()])
        return checked(batches(client, None, target)), {}
    plan = ranges_of(client, partitions, wanted, target)
    if not wanted.counts_from_end:
        return checked(in_order(plan)), {}
    further, held_back = released(plan, wanted, target, on_wait)
    ranges = extended(plan, further, wanted)
    if wanted.last is not None:
        ranges = last_records(ranges, wanted.last, records)
        if wanted.last <= RECORDS_PER_POLL:
            return iter([by_time(records(ranges))]), held_back
    return checked(read_ranges(client, ranges, wanted, target)), held_back


def _start(offset: str | int) -> int:
    from confluent_kafka import OFFSET_BEGINNING, OFFSET_END

    symbolic = {"earliest": OFFSET_BEGINNING, "latest": OFFSET_END}
    return symbolic[offset] if isinstance(offset, str) else offset


def read_ranges(
    client: Consumer,
    ranges: Ranges,
    wanted: RecordSelection,
    target: Target,
    *,
    has_begun: bool = False,
) -> Iterator[list[Message]]:
    """Assign the offset ranges to the consumer, and return batches of their records. A read that
    `has_begun` may not skip to a later log start."""
    from confluent_kafka import TopicPartition

    ends = {partition: offsets.stop for partition, offsets in ranges.items() if offsets}
    starts = {partition: ranges[partition].start for partition in ends}
    client.assign([TopicPartition(*partition, start) for partition, start in starts.items()])
    follows = wanted.follows_log_start and not has_begun
    follower = LogStartFollower(client, starts, target) if follows else None
    return batches(client, ends, target, follower)


def within_times(
    source: Iterator[list[Message]], wanted: RecordSelection
) -> Iterator[list[Message]]:
    """Apply --since and --until to each record, because timestamps need not rise with offsets."""
    if wanted.since_ms is None and wanted.until_ms is None:
        return source
    since = -inf if wanted.since_ms is None else wanted.since_ms
    until = inf if wanted.until_ms is None else wanted.until_ms
    return ([each for each in batch if since <= each.timestamp()[1] < until] for batch in source)


def matching(source: Iterator[list[Message]], wants: Wants | None) -> Iterator[list[Message]]:
    """Keep only the records that the filter `wants` accepts, or all records if it is None."""
    return source if wants is None else (list(filter(wants, batch)) for batch in source)


def until_idle(
    source: Iterator[list[Message]],
    idle_ms: int | None,
    has_begun: Callable[[], bool] = lambda: True,
) -> Iterator[list[Message]]:
    """Yield batches until no record has arrived for `idle_ms`, or without a limit if that is None.

    The idle time counts only once `has_begun()` is true, for example after a group was joined.
    """
    heard = time.monotonic()
    for batch in source:
        yield batch
        if batch or not has_begun():
            heard = time.monotonic()
        elif idle_ms is not None and time.monotonic() - heard > idle_ms / 1000:
            return


def on_error(there: ReachabilityReporter, logins: FailedLogins, error: KafkaError) -> None:
    """Handle librdkafka's error callback, so that the user is told when the cluster is unreachable
    or refuses the login."""
    from confluent_kafka import KafkaError as Codes

    logins.on_error(error)
    if error.code() == Codes._ALL_BROKERS_DOWN:
        there.suspect()


def watched(
    source: Iterator[list[Message]],
    interrupts: Interrupts,
    there: ReachabilityReporter,
    sink: IO[bytes],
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


def partitions_in(
    cluster: ClusterMetadata, wanted: RecordSelection, target: Target
) -> list[TopicAndPartition]:
    """Return the partitions to read. Raises Failed if a topic or a partition does not exist."""
    clients.require_topics(cluster, wanted.topics, target)
    counts = {name: len(topic.partitions) for name, topic in cluster.topics.items()}
    return [*existing_in(counts, [PartitionSelection(t, wanted.partitions) for t in wanted.topics])]


def batches(
    client: Consumer,
    ends: dict[TopicAndPartition, int] | None,
    target: Target,
    follower: LogStartFollower | None = None,
) -> Iterator[list[Message]]:
    """Poll the consumer, and yield batches of records, which may be empty.

    `ends` maps each partition to the offset at which to stop, and loses its entries as they are
    reached. If it is None, polling never stops. Otherwise TimedOut is raised when nothing arrives
    for the target's timeout.
    """
    from confluent_kafka import TopicPartition

    heard, told = time.monotonic(), False
    several = len({topic for topic, _ in ends or ()}) > 1
    while ends is None or ends:
        events = arrived(client, RECORDS_PER_POLL)
        silent_s = time.monotonic() - heard
        behind = "" if events or not ends else named(ends, several)
        if events:
            heard = time.monotonic()
        elif ends and silent_s > target.timeout_s:
            raise TimedOut(
                f"nothing received for {target.timeout_s:g} s, though the end is not reached in "
                f"partition {behind} ({target.servers}); see `quorate cluster status`"
            )
        elif ends and silent_s > SILENT_S and not told:
            told = True
            note(f"quorate: waiting for the records of partition {behind}")
        before = set(ends or ())
        if ends and follower is not None:
            events = follower.follow(events, ends)
        yield [event for event in events if is_record(event, ends, target)]
        if ends and len(ends) < len(before):  # or the rest of them would be fetched for nothing
            client.incremental_unassign([TopicPartition(*p) for p in before - ends.keys()])


def is_record(
    event: Message,
    ends: dict[TopicAndPartition, int] | None,
    target: Target,
    *,
    in_group: bool = False,
) -> bool:
    """Return whether a polled event is a record to print, and raise for errors that will not pass.

    A partition is removed from `ends` when the event reaches its end offset.
    """
    error = event.error()
    if error is not None and error.code() == error._AUTO_OFFSET_RESET:
        raise Failed(
            f"{event.topic()} partition {event.partition()} does not have the offset to read "
            f"from; {hint('quorate topic describe', event.topic(), options='--offsets')} "
            "shows the valid range"
        )
    if error is not None and error.code() != error._PARTITION_EOF:
        if error.fatal() or not clients.passes_by_itself(error, in_group=in_group):
            clients.fail(error, target, "consuming")
        return False
    if ends is None:
        return error is None
    partition, offset = (event.topic() or "", event.partition() or 0), event.offset() or 0
    end = ends.get(partition)
    if end is None:
        return False
    # Control records take offsets but are never delivered: the end may show as EOF only.
    if offset + (error is None) >= end:
        del ends[partition]
    return error is None and offset < end


def copy(
    source: Iterator[list[Message]],
    count: int | None,
    printer: Printer,
    sink: IO[bytes],
    *,
    told: bool = False,
) -> int:
    """Print the consumed records to `sink` until `source` ends or `count` records are printed, and
    return how many were printed.

    If `told` is true, progress is reported from time to time, unless stdout is a terminal.
    """
    shown = 0
    progress = ProgressReporter("records") if told and not sys.stdout.isatty() else None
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
