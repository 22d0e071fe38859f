"""`quorate txn` lists and describes producers' transactions, and aborts those that hang."""

import sys
import time
from collections.abc import Awaitable, Callable, Mapping
from datetime import UTC, datetime
from typing import Any

import click

from cli.input.completion import complete_topics, complete_transactional_ids
from cli.input.help_texts import examples
from cli.input.values import Int64, Seconds
from cli.shared_options import Target, dry_run_option, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_record, emit_rows, note
from metadata.input.text import hint, printable
from partitions.clients.kafka import (
    NO_RETRY,
    Client,
    ClientError,
    NodeDestination,
    TopicPartition,
    configs,
    transactions,
    visibility,
)
from partitions.clients.kafka.transactions import DescribedTransaction, Hanging, OpenTransaction
from partitions.clients.tools.admin.cluster_description import brokers
from partitions.clients.tools.admin.connecting import doing, retold, run, silent, told
from partitions.clients.tools.admin.error_codes import type_of
from partitions.clients.tools.errors import (
    BadReference,
    ClusterUnavailable,
    Denied,
    Failed,
    Incomplete,
    Invalid,
    NotFound,
    TimedOut,
)
from partitions.protocol.errors import ErrorCode

MAX_TIMEOUT = "transaction.max.timeout.ms"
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
    epilog=examples(
        "quorate txn list --longer-than 60",
        "# If consumers are stuck:",
        "quorate txn list --hanging",
    ),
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
def list_transactions(
    states: tuple[str, ...],
    longer_than_s: float | None,
    hanging: bool,
    output: str,
    target: Target,
) -> None:
    """List the transactional ids that you may describe, with their state.

    Each broker lists the ids that it coordinates. OPEN S is the age of an open transaction in
    seconds. PrepareCommit and PrepareAbort mean that the transaction is decided, but some of its
    partitions do not know it yet. Exits with 1 when a broker did not respond.

    --hanging needs the permission DESCRIBE on all transactional ids, because the transaction of a
    hidden id would seem to hang.
    """
    if hanging:
        if states:
            raise Invalid("--hanging and --state exclude each other")
        failures = run(target, _list_hanging, longer_than_s, output)
    else:
        failures = run(target, _list, states, longer_than_s, output)
    if failures:
        raise Incomplete([retold(x, f"the list is not complete: {x}") for x in failures])


async def _list(
    client: Client, states: tuple[str, ...], longer_than_s: float | None, output: str
) -> list[Failed]:
    client.retry = NO_RETRY  # what does not respond is named at once
    addresses = await brokers(client)
    answers = await transactions.list_transactions(client, addresses, set(states))
    found = [each for some in answers.values() if isinstance(some, list) for each in some]
    rows = [
        {key: document[key] for key in _LIST}
        for document in map(_document, sorted(found, key=lambda each: each.transactional_id))
        if longer_than_s is None or (document["open_s"] or 0) > longer_than_s
    ]
    emit_rows(output, rows, _LIST)
    return silent(addresses, answers)


async def _list_hanging(client: Client, longer_than_s: float | None, output: str) -> list[Failed]:
    client.retry = NO_RETRY
    hanging = await _find_hanging(client)
    if longer_than_s is None:
        nodes = hanging.coordinators if hanging.found else []
        longer_than_s = max([await _max_timeout_s(client, node) for node in nodes], default=0)
    rows = [row for row in map(_hanging, hanging.found) if row["last_record_s_ago"] > longer_than_s]
    emit_rows(output, rows, _HANGING)
    if rows:
        first = rows[0]
        start = f"--start-offset {first['start_offset']:d}"
        abort = hint("quorate txn abort", first["topic"], first["partition"], options=start)
        note(f"quorate: {abort} aborts the first of these transactions")
    if await visibility.hidden_topics(client) != 0:
        note("quorate: only the topics on which you have the permission DESCRIBE were searched")
    return _unsearched(client, hanging.failures)


async def _find_hanging(client: Client, partitions: list[TopicPartition] | None = None) -> Hanging:
    try:
        return await transactions.find_hanging(client, partitions)
    except ClientError as error:
        if error.code is not ErrorCode.COORDINATOR_NOT_AVAILABLE:
            raise
        raise ClusterUnavailable(
            error.reason
        ) from error  # it was not waited for, so it is no timeout


async def _max_timeout_s(client: Client, node: int) -> float:
    """Return a broker's transaction.max.timeout.ms in seconds.

    A transaction that its coordinator knows cannot stay open for longer.
    """
    kind, name = configs.ConfigOwnerType.BROKER, str(node)
    with doing(f"asking broker {node} for {MAX_TIMEOUT}", "this broker"):
        found = await configs.describe(client, kind, [name], [MAX_TIMEOUT], NodeDestination(node))
    return int(found[name][MAX_TIMEOUT].value or 0) / 1000


def _unsearched(client: Client, failures: Mapping[TopicPartition, ClientError]) -> list[Failed]:
    """Convert the errors of partitions that could not be searched, naming a silent broker only
    once."""
    nodes = {address: node for node, address in client.routes.brokers.items()}
    reasons = {
        f"broker {nodes[error.address]} at {error.address}: {told(error)}"
        if error.address in nodes
        else f"{topic} {number}: {told(error)}": error
        for (topic, number), error in sorted(failures.items())
    }
    return [retold(error, reason) for reason, error in reasons.items()]


def _seconds_since(time_ms: int) -> int:
    return max(0, round(time.time() - time_ms / 1000))


def _hanging(found: OpenTransaction) -> dict[str, Any]:
    ago = {"last_record_s_ago": _seconds_since(found.last_ms)}
    return {"topic": found.partition.topic} | found._asdict() | found.partition._asdict() | ago


def _document(found: DescribedTransaction) -> dict[str, Any]:
    at_ms = found.started_ms
    started = None if at_ms is None else datetime.fromtimestamp(at_ms / 1000, UTC)
    return {
        "transactional_id": found.transactional_id,
        "state": found.state,
        "coordinator": found.coordinator,
        "producer_id": found.producer_id,
        "producer_epoch": found.producer_epoch,
        "timeout_ms": found.timeout_ms,
        "started": started and started.isoformat(timespec="seconds"),
        "open_s": None if at_ms is None else _seconds_since(at_ms),
    }


@txn.command(epilog="Example: quorate txn describe billing-1")
@click.argument(
    "names", nargs=-1, required=True, metavar="ID...", shell_complete=complete_transactional_ids
)
@output_option
@target_options
def describe(names: tuple[str, ...], output: str, target: Target) -> None:
    """Show the state of transactional ids, and where their transactions block consumers.

    START OFFSET is the first record of the open transaction in a partition. Consumers with
    isolation.level=read_committed cannot read past it until the transaction has ended there. `-`
    means that nothing is blocked: the transaction has no record there yet, or has already ended in
    that partition. Exits with 1 if an id does not exist, or if a partition's leader does not
    respond.
    """
    documents, failures, unknown = run(target, _describe, list(dict.fromkeys(names)))
    if output == "json":
        emit_json(documents)
    else:
        for document in documents:
            _emit(document)
    failures += [retold(each, f"a start offset is unknown: {each}") for each in unknown]
    if failures:
        raise Incomplete(failures)


def _emit(document: dict[str, Any]) -> None:
    emit_record("table", {key: value for key, value in document.items() if key != "partitions"})
    echo()
    if document["partitions"]:
        emit_rows("table", document["partitions"], _PARTITIONS)
        echo()


async def _describe(
    client: Client, names: list[str]
) -> tuple[list[dict[str, Any]], list[Failed], list[Failed]]:
    """Describe transactional ids, with the start offset of each open transaction in each partition.

    Returns the descriptions, the errors of ids that could not be described, and the errors of
    partitions that did not respond.
    """
    client.retry = NO_RETRY
    answers = await _find(client, names)
    known = [each for each in answers if isinstance(each, DescribedTransaction)]
    partitions = {partition for each in known for partition in each.partitions}
    there, unknown = await transactions.open_transactions(client, partitions)
    starts = {(each.producer_id, each.partition): each.start_offset for each in there}
    documents = [_document(each) for each in known]
    for document, each in zip(documents, known, strict=True):
        document["partitions"] = [
            at._asdict() | {"start_offset": starts.get((each.producer_id, at))}
            for at in each.partitions
        ]
    failures = [each for each in answers if isinstance(each, Failed)]
    return documents, failures, _unsearched(client, unknown)


async def _find(client: Client, names: list[str]) -> list[DescribedTransaction | Failed]:
    addresses = await brokers(client)
    found: list[DescribedTransaction | Failed] = []
    for name, said in (await transactions.describe(client, addresses, names)).items():
        if isinstance(said, DescribedTransaction):
            found.append(said)
        elif any(type_of(error.code) is Denied for error in said.values()):
            text = f"you may not describe the transactional id {name!r}, nor know whether it exists"
            advice = "that takes the permission DESCRIBE on it"
            found.append(Denied(f"{text} [TRANSACTIONAL_ID_AUTHORIZATION_FAILED]", advice))
        elif said:
            causes = silent(addresses, said)
            reasons = ", ".join(map(str, causes))
            found.append(
                retold(causes[0], f"the coordinator of {name!r} does not respond: {reasons}")
            )
        else:
            text = f"there is no transactional id {name!r}"
            found.append(NotFound(text, "`quorate txn list` lists them"))
    return found


@txn.command(
    epilog=examples(
        "quorate txn abort orders 3 --start-offset 1042",
        "quorate txn abort --id billing-1",
    )
)
@click.argument("topic", required=False, shell_complete=complete_topics)
@click.argument("partition", required=False, type=click.IntRange(0, 2**31 - 1))
@click.option(
    "--start-offset",
    type=Int64(0),
    help="The offset of the transaction's first record, as `txn list --hanging` shows it.",
)
@click.option(
    "--id",
    "name",
    shell_complete=complete_transactional_ids,
    help="Abort the open transaction of this transactional id. This fences its producer.",
)
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@dry_run_option("Only check that the transaction can be found.")
@output_option
@target_options
def abort(
    topic: str | None,
    partition: int | None,
    start_offset: int | None,
    name: str | None,
    yes: bool,
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Abort an open transaction, so that read_committed consumers skip it and continue.

    TOPIC, PARTITION and --start-offset name a hanging transaction: one that is open in this
    partition, but that no coordinator knows. The command refuses a transaction that a coordinator
    knows, and so needs the permission DESCRIBE on all transactional ids. If the producer had
    committed the transaction, its records in other partitions stay committed.

    --id aborts a transaction that its coordinator knows. This is rarely needed, because the
    coordinator aborts it anyway after the producer's transaction.timeout.ms. The producer is
    fenced: if it is still running, its next request fails with PRODUCER_FENCED, and the application
    has to create a new producer.
    """
    if name is not None and (topic, partition, start_offset) == (None, None, None):
        row = run(target, _abort_id, name, yes=yes, dry_run=dry_run)
    elif name is None and topic and partition is not None and start_offset is not None:
        topic_partition = TopicPartition(topic, partition)
        row = run(target, _abort_hanging, topic_partition, start_offset, yes=yes, dry_run=dry_run)
    else:
        raise Invalid(
            "give TOPIC, PARTITION and --start-offset, or --id; `quorate txn list --hanging` and "
            "`quorate txn list` show them"
        )
    emit_rows(output, [row], {key: key.upper().replace("_", " ") for key in row})


async def _abort_id(client: Client, name: str, *, yes: bool, dry_run: bool) -> dict[str, Any]:
    async def find() -> DescribedTransaction:
        (found,) = await _find(client, [name])
        if isinstance(found, Failed):
            raise Incomplete([found])
        if found.state != transactions.ONGOING:
            raise Failed(
                f"{name!r} has no transaction to abort: its state is {found.state}; "
                f"{hint('quorate txn describe', name)} shows what it waits for"
            )
        return found._replace(partitions=())  # it may get more meanwhile

    if dry_run:
        await find()
        return {"transactional_id": name, "outcome": "would be aborted"}
    found = await _confirmed(
        find,
        lambda found: (
            f"Abort the transaction of {name!r}, open for {_seconds_since(found.started_ms or 0)} "
            f"s, and fence its producer {found.producer_id}?"
        ),
        yes,
    )
    text = f"aborting the transaction of {name!r}"
    with doing(text, "its coordinator and the leaders of its partitions"):
        try:
            await transactions.fence_producer(client, found)
        except ClientError as error:
            if error.code is not ErrorCode.CONCURRENT_TRANSACTIONS:
                raise
            raise TimedOut(
                f"{text}: it has begun, and is not complete after {client.timeout_s:g} s: "
                f"{hint('quorate txn describe', name)} shows which partitions it waits for"
            ) from error
    return {"transactional_id": name, "outcome": "aborted"}


async def _abort_hanging(
    client: Client, topic_partition: TopicPartition, start_offset: int, *, yes: bool, dry_run: bool
) -> dict[str, Any]:
    client.retry = NO_RETRY

    async def find() -> OpenTransaction:
        hanging = await _find_hanging(client, [topic_partition])
        if error := hanging.failures.get(topic_partition):
            if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                text = (
                    f"there is no partition {topic_partition.partition} of {topic_partition.topic}"
                )
                raise BadReference(text, "`quorate topic list` lists the topics")
            (reason,) = _unsearched(client, hanging.failures)
            advice = "" if isinstance(reason, Denied) else "; see `quorate cluster status`"
            raise Incomplete([retold(reason, f"nothing was aborted: {reason}{advice}")])
        for each in hanging.found:
            if each.start_offset == start_offset:
                return each
        known = sorted(
            {x.transactional_id for x in hanging.coordinated if topic_partition in x.partitions}
        )
        raise NotFound(
            f"no hanging transaction begins at offset {start_offset} of "
            f"{topic_partition.topic} {topic_partition.partition}"
            + (f"; coordinators know those of {', '.join(known)}: see --id" if known else "")
        )

    if dry_run:
        await find()
        return topic_partition._asdict() | {
            "start_offset": start_offset,
            "outcome": "would be aborted",
        }
    found = await _confirmed(
        find,
        lambda found: (
            f"Abort the transaction of producer {found.producer_id} in {topic_partition[0]} "
            f"{topic_partition[1]} from offset {start_offset} on?"
        ),
        yes,
    )
    with doing(
        f"aborting the transaction in {topic_partition.topic} {topic_partition.partition}",
        "its leader",
    ):
        await transactions.abort_hanging(client, found)
    return topic_partition._asdict() | {"start_offset": start_offset, "outcome": "aborted"}


async def _confirmed[T](
    find: Callable[[], Awaitable[T]], question: Callable[[T], str], yes: bool
) -> T:
    """Find a transaction, ask the user to confirm its abort unless `yes` is set, and return it.

    The user may take long to answer, so the transaction is looked up again afterwards. Raises
    Failed if the user declines, or if the transaction has changed.
    """
    found = await find()
    if yes:
        return found
    unanswered = Invalid("nothing was aborted: without a terminal, --yes is needed")
    if sys.stdin is None:
        raise unanswered
    try:
        wanted = click.confirm(printable(question(found)), err=True)
    except click.Abort as error:
        if sys.stdin.isatty():
            raise
        raise unanswered from error
    if not wanted:
        raise Failed("nothing was aborted")
    if await find() != found:
        raise Failed("nothing was aborted: the transaction has changed in the meantime")
    return found
