"""`quorate txn`: transactions of producers, and the end of those that hang."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

import click

from cli.exits import CommandFailed, ExitCode
from cli.input.values import Seconds
from cli.shared_options import Address, Target, output_option, target_options
from cli.terminal.completion import complete_topics, complete_transactional_ids
from cli.terminal.output import echo, emit_json, emit_record, emit_rows, note
from metadata.input.text import hint, printable

if TYPE_CHECKING:
    from cli.kafka.transactions.coordinators import Transaction
    from cli.kafka.transactions.partitions import Leaders, OpenTransaction

T = TypeVar("T")
STATES = (
    *("Empty", "Ongoing", "PrepareCommit", "PrepareAbort"),
    *("CompleteCommit", "CompleteAbort"),
)
_LIST = {
    "transactional_id": "TRANSACTIONAL ID",
    "state": "STATE",
    "producer_id": "PRODUCER",
    "open_s": "OPEN S",
    "coordinator": "COORDINATOR",
}
_PARTITIONS = {"topic": "TOPIC", "partition": "PARTITION", "start_offset": "START OFFSET"}
_HANGING = {
    **_PARTITIONS,
    "producer_id": "PRODUCER",
    "producer_epoch": "EPOCH",
    "last_record_s_ago": "LAST RECORD S AGO",
}


@click.group()
def txn() -> None:
    """List and describe transactions; abort those that hang."""


@txn.command(
    "list",
    epilog="Example: quorate txn list --longer-than 60    or, if consumers are stuck: "
    "quorate txn list --hanging",
)
@click.option(
    "--state",
    "states",
    type=click.Choice(STATES, case_sensitive=False),
    multiple=True,
    help="List only ids in this state. May be repeated.",
)
@click.option(
    "--longer-than",
    "longer_than_s",
    type=Seconds(min=0),
    help="List only transactions that have been open for longer. [default with --hanging: "
    "transaction.max.timeout.ms]",
)
@click.option(
    "--hanging",
    is_flag=True,
    help="Search all partitions for open transactions that no coordinator will end.",
)
@output_option
@target_options
@click.pass_context
def list_transactions(
    ctx: click.Context,
    states: tuple[str, ...],
    longer_than_s: float | None,
    hanging: bool,
    output: str,
    target: Target,
) -> None:
    """List transactional ids with their state.

    Each broker lists the ids that it coordinates. OPEN S is the age of an open transaction in
    seconds. PrepareCommit and PrepareAbort mean that the transaction is decided, but some of its
    partitions do not know it yet. Exits with 1 when a broker did not respond.
    """
    if hanging:
        if states:
            raise CommandFailed("--hanging and --state exclude each other", ExitCode.USAGE)
        failures = _list_hanging(longer_than_s, output, target)
    else:
        from cli.kafka.transactions.coordinators import collect

        limit_s = -1.0 if longer_than_s is None else longer_than_s
        rows, failures = collect(_brokers(target), states, limit_s, target.timeout_s)
        emit_rows(output, rows, _LIST)
    for failure in failures:
        note(f"quorate: the list is not complete: {failure}")
    if failures:
        ctx.exit(ExitCode.FAILED)


def _list_hanging(longer_than_s: float | None, output: str, target: Target) -> list[str]:
    from cli.kafka.transactions.hanging import find

    leaders = _leaders(target)
    found, coordinated, failures = find(leaders, leaders.nodes, target.timeout_s)
    if longer_than_s is None:
        longer_than_s = coordinated.max_timeout_ms / 1000
    rows = [row for row in map(_hanging, found) if row["last_record_s_ago"] > longer_than_s]
    emit_rows(output, rows, _HANGING)
    if rows:
        first = rows[0]
        start = f"--start-offset {first['start_offset']:d}"
        abort = hint("quorate txn abort", first["topic"], first["partition"], options=start)
        note(f"quorate: {abort} ends the first")
    return failures


def _hanging(found: OpenTransaction) -> dict[str, Any]:
    ago_s = max(0, round(time.time() - found.last_ms / 1000))
    return {**found._asdict(), "last_record_s_ago": ago_s}


def _brokers(target: Target) -> dict[int, Address]:
    from cli.kafka.cluster_description import brokers
    from cli.kafka.connection import first_answer

    return first_answer(target, brokers)


def _leaders(target: Target) -> Leaders:
    from cli.kafka.connection import first_answer
    from cli.kafka.transactions.partitions import ask_leaders

    return first_answer(target, ask_leaders)


@txn.command(epilog="Example: quorate txn describe billing-1")
@click.argument(
    "names", nargs=-1, required=True, metavar="ID...", shell_complete=complete_transactional_ids
)
@output_option
@target_options
@click.pass_context
def describe(ctx: click.Context, names: tuple[str, ...], output: str, target: Target) -> None:
    """Show the state of transactional ids, and where consumers wait for them.

    START OFFSET is the first record of the open transaction in a partition: consumers with
    isolation.level=read_committed do not get past it until the transaction has ended there. `-`
    means that nothing waits: there is no record yet, or the partition already knows the end. Exits
    with 1 when an id does not exist, or when a partition's leader does not respond.
    """
    from cli.kafka.transactions.coordinators import describe as described

    answers = described(_brokers(target), list(dict.fromkeys(names)), target.timeout_s)
    failures = [each for each in answers.values() if isinstance(each, CommandFailed)]
    known = [each for each in answers.values() if not isinstance(each, CommandFailed)]
    documents, unknown = _with_offsets(known, target)
    if output == "json":
        emit_json(documents)
    else:
        for document in documents:
            _emit(document)
    if failures and len(names) == 1:
        raise failures[0]
    notes = [each.message for each in failures]
    notes += [f"a start offset is unknown: {reason}" for reason in unknown]
    for text in notes:
        note(f"quorate: {text}")
    if notes:
        ctx.exit(ExitCode.FAILED)


def _emit(document: dict[str, Any]) -> None:
    emit_record("table", {key: value for key, value in document.items() if key != "partitions"})
    echo()
    if document["partitions"]:
        emit_rows("table", document["partitions"], _PARTITIONS)
        echo()


def _with_offsets(
    found: list[Transaction], target: Target
) -> tuple[list[dict[str, Any]], list[str]]:
    """A document for each id, and the partitions whose leader does not respond."""
    from cli.kafka.transactions.partitions import collect

    places = {place for each in found for place in each.partitions}
    there, unknown = collect(_leaders(target), places, target.timeout_s) if places else ([], [])
    starts = {(each.producer_id, each.place): each.start_offset for each in there}
    documents = [
        {
            "transactional_id": each.transactional_id,
            "state": each.state,
            "coordinator": each.coordinator,
            "producer_id": each.producer_id,
            "producer_epoch": each.producer_epoch,
            "timeout_ms": each.timeout_ms,
            "started": each.started,
            "open_s": each.open_s,
            "partitions": [
                {
                    "topic": place[0],
                    "partition": place[1],
                    "start_offset": starts.get((each.producer_id, place)),
                }
                for place in sorted(each.partitions)
            ],
        }
        for each in found
    ]
    return documents, unknown


@txn.command(
    epilog="Example: quorate txn abort orders 3 --start-offset 1042    or: quorate txn abort --id "
    "billing-1"
)
@click.argument("topic", required=False, shell_complete=complete_topics)
@click.argument("partition", required=False, type=click.IntRange(0, 2**31 - 1))
@click.option(
    "--start-offset",
    type=click.IntRange(0, 2**63 - 1),
    help="The first record of the transaction, from `txn list --hanging`.",
)
@click.option(
    "--id",
    "name",
    shell_complete=complete_transactional_ids,
    help="A transactional id whose open transaction is to be aborted. This excludes its producer.",
)
@click.option("--yes", is_flag=True, help="Do not ask.")
@output_option
@target_options
def abort(
    topic: str | None,
    partition: int | None,
    start_offset: int | None,
    name: str | None,
    yes: bool,
    output: str,
    target: Target,
) -> None:
    """Abort an open transaction: consumers with read_committed skip its records and go on.

    TOPIC, PARTITION and --start-offset name a transaction that hangs: it is open in this
    partition, and no coordinator knows it. One that a coordinator knows is refused. If the producer
    had committed it, its records in other partitions stay.

    --id aborts a transaction that its coordinator knows. The coordinator does that by itself after
    the producer's transaction.timeout.ms, so it is rarely needed. The producer is excluded: if it
    still runs, its next request fails with PRODUCER_FENCED, and the program has to create a new
    one.
    """
    if name is not None and (topic, partition, start_offset) == (None, None, None):
        row = _abort_id(name, yes, target)
    elif name is None and topic and partition is not None and start_offset is not None:
        row = _abort_hanging((topic, partition), start_offset, yes, target)
    else:
        raise CommandFailed(
            "give TOPIC, PARTITION and --start-offset, or --id; `quorate txn list --hanging` and "
            "`quorate txn list` show them",
            ExitCode.USAGE,
        )
    emit_rows(output, [row], {key: key.upper().replace("_", " ") for key in row})


def _abort_id(name: str, yes: bool, target: Target) -> dict[str, Any]:
    from cli.kafka.transactions.coordinators import ONGOING, exclude_producer
    from cli.kafka.transactions.coordinators import describe as described

    places = _brokers(target)

    def find() -> Transaction:
        found = described(places, [name], target.timeout_s)[name]
        if isinstance(found, CommandFailed):
            raise found
        if found.state != ONGOING:
            raise CommandFailed(
                f"{name!r} has no transaction to abort: its state is {found.state}; "
                f"{hint('quorate txn describe', name)} shows what it waits for"
            )
        return found._replace(partitions=())  # it may get more meanwhile

    found = _confirmed(
        find,
        lambda found: (
            f"Abort the transaction of {name!r}, open for {found.open_s} s, and exclude "
            f"its producer {found.producer_id}?"
        ),
        yes,
    )
    exclude_producer(places[found.coordinator], found, target.timeout_s)
    return {"transactional_id": name, "outcome": "aborted"}


def _abort_hanging(
    place: tuple[str, int], start_offset: int, yes: bool, target: Target
) -> dict[str, Any]:
    from cli.kafka.transactions import partitions
    from cli.kafka.transactions.hanging import find as find_hanging

    leaders = _leaders(target)
    address = leaders.address(place)

    def find() -> OpenTransaction:
        found, coordinated, failures = find_hanging(leaders, [place], target.timeout_s)
        if failures:
            raise CommandFailed(f"nothing was aborted: {failures[0]}")
        for each in found:
            if each.start_offset == start_offset:
                return each
        known = sorted({name for (_, where), name in coordinated.owners.items() if where == place})
        raise CommandFailed(
            f"no transaction that hangs begins at offset {start_offset} of {place[0]} {place[1]}"
            + (f"; coordinators know those of {', '.join(known)}: see --id" if known else "")
        )

    found = _confirmed(
        find,
        lambda found: (
            f"Abort the transaction of producer {found.producer_id} in {place[0]} "
            f"{place[1]} from offset {start_offset} on?"
        ),
        yes,
    )
    partitions.abort(address, found, target.timeout_s)
    return {
        "topic": place[0],
        "partition": place[1],
        "start_offset": start_offset,
        "outcome": "aborted",
    }


def _confirmed(find: Callable[[], T], question: Callable[[T], str], yes: bool) -> T:
    """What `find` returns, if the user wants it aborted and it is the same afterwards."""
    found = find()
    if yes:
        return found
    try:
        wanted = click.confirm(printable(question(found)), err=True)
    except click.Abort as error:
        if sys.stdin.isatty():
            raise
        raise CommandFailed(
            "nothing was aborted: without a terminal, --yes is needed", ExitCode.USAGE
        ) from error
    if not wanted:
        raise CommandFailed("nothing was aborted")
    if find() != found:
        raise CommandFailed("nothing was aborted: the transaction has changed in the meantime")
    return found
