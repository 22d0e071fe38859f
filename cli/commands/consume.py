"""`quorate consume`: print records, from given partitions or as a member of a consumer group."""

import re
import sys
from collections.abc import Callable
from typing import Any

import click
from click.shell_completion import CompletionItem

from cli.commands.decoding import decode_option, decoding_if
from cli.input.completion import complete_groups, complete_topics
from cli.input.connection_options import cluster_choice
from cli.input.help_texts import examples
from cli.input.names import name_argument
from cli.input.param_type import ParamType
from cli.input.values import Amount, MomentType, as_given
from cli.records.encodings import ENCODINGS
from cli.records.partition_reader import consume_partitions
from cli.records.printing import RecordOutput
from cli.records.ranges import LAST_MAX, RESET_SETTINGS, RecordSelection
from cli.records.rendering import DEFAULT_FORMAT, FORMAT_HELP, formatter, json_lines
from cli.shared_options import (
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
from cli.terminal.output import note, require_stdout
from metadata.input.units import MILLISECONDS
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.words import noun_for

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


def selection_options[Command: Callable[..., Any]](command: Command) -> Command:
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
    epilog=examples(
        "quorate consume orders --until-end --format '%p %o %k=%s\\n'",
        "# One JSON object per line:",
        "quorate consume orders refunds --last 10 --output json",
        "quorate consume orders --since 2h --until 1h --field 'total>100'",
    )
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
    records to search. With --group, the offsets of records that do not match are committed too. A
    record that is too large for the filter is named, and the command then exits with 7.

    --timeout limits the wait for the partitions' end offsets. With --until-end, --until or --last,
    and without --group, it also limits the wait for records. Otherwise only --timeout-ms limits
    that wait. The command exits with 7 if --timeout-ms stops it before the end that these options
    set. If an open transaction holds back records that they select, the command waits for
    --timeout, or 30 s without it.

    If retention or a trim overtakes the read of a partition, the command fails. With --group it
    warns and goes on, and then exits with 7 if it ends by itself.
    """
    encodings = (key_encoding, value_encoding)
    decoding = decoding_if(decode, target)
    wants = None
    if contains or fields:
        from cli.records.selecting import MessageFilter

        wants = MessageFilter(contains, fields, regex=regex, decoding=decoding, count=count)
    if regex and not contains:
        raise Invalid("--regex is only used with --contains")
    how: dict[str, Any] = {"terminal": sys.stdout.isatty(), "decode": decoding}
    if output == "json":
        printer = json_lines(*encodings, **how)
    else:
        printer = formatter(as_given(template), *encodings, **how)
    out = RecordOutput(printer, wants, count, reports=wanted.ends or count is not None)
    if group is not None:
        from cli.records.group_consuming import consume_group
        from cli.records.group_reader import GroupReader
        from cli.records.joining import fitted

        refuse_partitions(wanted)
        require_stdout()
        start = str(wanted.offset)
        if not (is_given("offset") or is_given("from_beginning")):
            for name, value in target.client_settings:
                if name in RESET_SETTINGS:
                    start = value
        typed = dict(cluster_choice(click.get_current_context()).client_settings)
        target = fitted(target.without(*RESET_SETTINGS), group, typed)
        reader = GroupReader(
            group, wanted.topics, start, count, wanted.until_end, commit, target.patience_s
        )
        consume_group(reader, out, target, idle_ms)
    else:
        consume_partitions(wanted, out, target, idle_ms)
    if wanted.ends or count is not None or idle_ms is not None:
        note(f"{out.shown} {noun_for(out.shown, 'record')}")
    if decoding is not None:
        decoding.finish()
    if wants is not None:
        wants.finish()


def refuse_partitions(wanted: RecordSelection) -> None:
    """Raise Invalid for options that choose partitions or offsets, which --group decides itself."""
    of_group = RecordSelection(wanted.topics, offset=wanted.offset, until_end=wanted.until_end)
    if wanted != of_group or isinstance(wanted.offset, int):
        raise Invalid(
            "--group determines partitions and offsets: leave out --partition, --last, --since and "
            "--until, and use --offset only with earliest or latest; `quorate group reset-offsets` "
            "moves a group"
        )
