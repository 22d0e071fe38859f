"""`quorate client` shows who uses the cluster, and how much."""

import shutil
import sys
import time
from typing import TYPE_CHECKING, Final

import click

from cli.input.completion import complete_topics
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import echo, emit_json, show_failure, table_lines
from metadata.input.partition_names import shortened
from partitions.clients.tools.errors import Failed, Incomplete, TimedOut, Unreachable
from partitions.clients.tools.words import duration, number, size

if TYPE_CHECKING:
    from partitions.clients.kafka import Client
    from partitions.clients.tools.admin.clients import ClientListing, ClientRow, TopicRate

COLUMNS: Final = {
    "user": "USER",
    "client_id": "CLIENT ID",
    "host": "HOST",
    "in": "IN/S",
    "out": "OUT/S",
    "requests": "REQUESTS/S",
    "connections": "CONNECTIONS",
    "throttled": "THROTTLED",
    "errors": "ERRORS",
    "writes": "WRITES",
    "reads": "READS",
    "software": "SOFTWARE",
}
TOPICS_SHOWN: Final = 3
GROUPS_SHOWN: Final = 5
WATCH_S: Final = 2.0


@click.group()
def client() -> None:
    """Show who uses the cluster, and how much."""


@client.command("list", epilog="Example: quorate client list --topic orders --watch")
@click.option(
    "--topic",
    shell_complete=complete_topics,
    help="Only the clients that write or read this topic, its busiest writer first.",
)
@click.option("--user", metavar="NAME", help="Only the clients of this user.")
@click.option("--watch", is_flag=True, help="Refresh every two seconds, until Ctrl-C.")
@output_option
@target_options
def list_clients(
    topic: str | None, user: str | None, watch: bool, output: str, target: Target
) -> None:
    """List the clients of all brokers with their topics, those with the most bytes first.

    A client is a user, a client id and a host. Rates are averages of the last minute, and clients
    that have disconnected in that time are listed too. CONNECTIONS are those open now, and new ones
    a second. THROTTLED is how long quotas have paused them. A broker sums up clients that are too
    many for it as (others). Topics that you may not describe are (hidden). JSON has all topics.

    ERRORS counts those of logins, Produce and Fetch in the last minute, and every denied
    permission, and names the last one. WRITES has only what was accepted.

    USER'S GROUPS are those that ACLs see, as of each connection's last authentication. The column
    appears if there are any, and has all of them with --user.

    To slow a client down, set a quota. It covers all hosts with that user or client id:

    \b
    quorate quota set --user alice --client-id importer producer_byte_rate=1MB/s

    Needs DESCRIBE on the cluster. Exits with 1 if a broker is down or of an earlier release; the
    clients of the others are listed.
    """
    from partitions.clients.tools.admin.connecting import run

    found = run(target, _selected, topic, user)
    while True:
        if output == "json":
            emit_json(found.rows)
        else:
            _emit_table(found, watch, has_all_groups=user is not None)
        if not watch:
            break
        for failure in _named(found.missing):
            show_failure(failure)
        time.sleep(WATCH_S)
        try:
            found = run(target, _selected, topic, user)
        except (Unreachable, TimedOut) as failure:  # the cluster may come back
            found = found._replace(rows=[], missing=[failure])
    if found.missing:
        raise Incomplete(_named(found.missing))


async def _selected(client: Client, topic: str | None, user: str | None) -> ClientListing:
    from partitions.clients.tools.admin import clients
    from partitions.clients.tools.admin.topic_partitions import why_unlisted
    from partitions.clients.tools.security.typed_acls import stored_user

    found = await clients.collect(client)
    rows = found.rows if topic is None else clients.of_topic(found.rows, topic)
    if topic is not None and not rows and not (await client.metadata([topic])).topics[0].partitions:
        raise await why_unlisted(client, topic)
    if user is not None:
        name = stored_user(user, {row["user"] or "" for row in rows})
        rows = [row for row in rows if row["user"] == name]
    return found._replace(rows=rows)


def _named(missing: list[Failed]) -> list[Failed]:
    return [type(each)(f"clients are missing: {each.reason}") for each in missing]


def _emit_table(found: ClientListing, watch: bool, *, has_all_groups: bool) -> None:
    """Print plain columns, since a table that is fitted to the terminal would cut the names. With
    `watch`, replace the screen's contents, and leave out the rows that would scroll it."""
    columns = dict(COLUMNS)
    if any(row["groups"] for row in found.rows):
        columns["groups"] = "USER'S GROUPS"
    lines = table_lines([_cells(row, has_all_groups) for row in found.rows], columns)
    if watch and sys.stdout.isatty():
        screen = shutil.get_terminal_size()
        free = screen.lines - 2 - 2 * len(found.missing)
        fitting = max(2, free // -(-max(map(len, lines)) // screen.columns))
        if len(lines) > fitting:
            lines[fitting:] = [f"and {len(lines) - fitting:,} more"]
        click.clear()
    elif watch:
        lines.append("")
    echo(*lines)


def _cells(row: ClientRow, has_all_groups: bool) -> dict[str, str | None]:
    from partitions.clients.tools.admin.clients import names

    new = row["new_connections_per_s"]
    groups_max = len(row["groups"]) if has_all_groups else GROUPS_SHOWN
    errors = "unknown" if row["errors"] is None else None
    return {
        **{column: text or None for column, text in names(row).items()},
        "connections": f"{row['connections']}" + (f" +{number(new)}/s" if new >= 0.1 else ""),
        "requests": number(row["requests_per_s"]),
        "in": size(row["bytes_in_per_s"]),
        "out": size(row["bytes_out_per_s"]),
        "throttled": duration(row["throttled_ms"]) if row["throttled_ms"] else None,
        "errors": f"{row['errors']:,} {row['last_error']}" if row["errors"] else errors,
        "writes": _topics(row["writes"]),
        "reads": _topics(row["reads"]),
        "groups": shortened(row["groups"], 0, "group", groups_max) or None,
    }


def _topics(rates: list[TopicRate]) -> str | None:
    shown = [f"{each['topic']} {size(each['bytes_per_s'])}/s" for each in rates[:TOPICS_SHOWN]]
    if len(rates) > TOPICS_SHOWN:
        shown.append(f"{len(rates) - TOPICS_SHOWN:,} more")
    return ", ".join(shown) or None
