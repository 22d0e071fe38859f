"""`quorate log` shows the replicas on the brokers' disks, and dumps and verifies their files."""

import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.exits import ExitCode
from cli.input.completion import complete_topics
from cli.input.partitions import PartitionSelectionType
from cli.input.paths import UserPath
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_rows, note
from partitions.clients.tools.admin.topic_partitions import PartitionSelection
from partitions.clients.tools.errors import Denied, PreconditionFailed
from partitions.clients.tools.words import size

if TYPE_CHECKING:
    from cli.offline.dump.lines import DumpLine
    from partitions.clients.tools.admin.log_dirs import LogDirRow

_BROKERS = {
    "id": "BROKER",
    "directory": "DIRECTORY",
    "replicas": "REPLICAS",
    "offline": "OFFLINE",
    "bytes": "SIZE",
    "free_bytes": "FREE",
    "total_bytes": "TOTAL",
}
_TOPICS = {
    "topic": "TOPIC",
    "replicas": "REPLICAS",
    "bytes": "SIZE",
    "broker": "MOST ON BROKER",
    "broker_bytes": "SIZE THERE",
}
TOPICS_MAX = 20
_COPIES = {
    "id": "BROKER",
    "topic": "TOPIC",
    "partition": "PARTITION",
    "bytes": "SIZE",
    "offline": "OFFLINE",
}
PROGRESS_S = 5.0
AREAS = ("properties", "wal", "metadata", "store", "partitions")


@click.group()
def log() -> None:
    """Inspect replicas and files on the brokers' disks."""


@log.command(epilog="Example: quorate log dirs --topic orders --partitions")
@click.option(
    "--topic",
    "topics",
    multiple=True,
    shell_complete=complete_topics,
    help="Count this topic only. May be repeated.",
)
@click.option("--partitions", is_flag=True, help="List every replica instead of the topics.")
@output_option
@target_options
@click.pass_context
def dirs(
    ctx: click.Context, topics: tuple[str, ...], partitions: bool, output: str, target: Target
) -> None:
    """Show every broker's data directory: replicas, their size, and the free space.

    The largest topics follow, each with the size of all its replicas, and with the broker that has
    the most of it. JSON has the sizes in bytes.

    OFFLINE counts replicas that are out of service; their files are kept, so the size includes
    them. JSON always lists every replica. Exits with 1 unless all brokers respond and no replica is
    offline.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.log_dirs import collect, without_copies
    from partitions.clients.tools.admin.topic_partitions import why_unlisted

    rows = run(target, collect, topics)
    if output == "json":
        emit_json(rows)
    else:
        _emit_tables(rows, partitions)
    if absent := without_copies(rows, topics):
        raise run(target, why_unlisted, *absent)
    if any(row["reason"] or row["offline"] for row in rows):
        ctx.exit(ExitCode.FAILED)


def _emit_tables(rows: list[LogDirRow], partitions: bool) -> None:
    from metadata.input.partition_names import HIDDEN, not_described
    from partitions.clients.tools.admin.log_dirs import topic_sizes

    emit_rows("table", _with_units(rows), _BROKERS)
    if partitions:
        echo()
        copies: list[dict[str, Any]] = [
            {"id": row["id"], **copy} for row in rows for copy in row["partitions"]
        ]
        emit_rows("table", _with_units(sorted(copies, key=lambda copy: -copy["bytes"])), _COPIES)
    elif topics := topic_sizes(rows):
        echo()
        emit_rows("table", _with_units(topics[:TOPICS_MAX]), _TOPICS)
        if len(topics) > TOPICS_MAX:
            note(f"smaller topics: {len(topics) - TOPICS_MAX}; --partitions lists everything")
    if hidden := sum(copy["topic"] == HIDDEN for row in rows for copy in row["partitions"]):
        note(f"quorate: {HIDDEN} stands for {not_described(hidden, 'replica')}")
    for row in rows:
        if row["reason"]:
            note(f"broker {row['id']} ({row['address']}): {row['reason']}")
    if any(row.get("error_kind") == Denied.kind for row in rows):
        note("quorate: that takes the permission DESCRIBE on the cluster")


def _with_units(rows: Iterable[Mapping[str, Any]]) -> list[dict[str, Any]]:
    return [
        {
            name: size(it) if name.endswith("bytes") and it is not None else it
            for name, it in row.items()
        }
        for row in rows
    ]


@log.command(epilog="Example: quorate log dump /var/lib/quorate --topic orders:0 --records")
@click.argument("path", type=UserPath(exists=True))
@click.option(
    "--records", is_flag=True, help="Include records. Those of internal topics are decoded."
)
@click.option(
    "--topic",
    "partitions",
    type=PartitionSelectionType(),
    multiple=True,
    help="Only the files of a topic, or of some of its partitions. May be repeated.",
)
@click.option(
    "--only",
    "areas",
    type=click.Choice(AREAS),
    multiple=True,
    help="Only this kind of file. May be repeated.",
)
@click.option("--damage", is_flag=True, help="Show only what is damaged.")
@output_option
def dump(
    path: Path,
    records: bool,
    partitions: tuple[PartitionSelection, ...],
    areas: tuple[str, ...],
    damage: bool,
    output: str,
) -> None:
    """Dump a broker's data directory, or a single file, read-only and without the broker.

    It shows every batch, transaction marker, record of a sidecar (a segment's .raft file), group
    commit of the write-ahead log and metadata entry with its position, and verifies its checksum.

    `aborted` marks a transaction whose records read_committed consumers skip. `unsettled` marks
    data after the last checkpoint. That is not damage, because recovery rewrites it from the
    write-ahead log. Exits with 5 if anything is damaged. JSON output has one object per line.
    """
    from cli.offline.dump.directory import DumpSelection
    from cli.offline.dump.directory import dump as lines
    from cli.offline.dump.trust import root_of
    from cli.offline.workers import note_skipped_workers

    root = root_of(path)
    if root is None:
        note("quorate: not in a broker's directory: everything invalid counts as damage")
    else:
        _warn_if_running(root.path)
        note_skipped_workers(path)
    question = DumpSelection(
        records, areas or (("partitions",) if partitions else AREAS), partitions
    )
    found = _told_if_none(_progress(lines(path, root, question)), of_topics=bool(partitions))
    count, first = _show(found, output, only_damage=damage)
    if first is not None:
        raise PreconditionFailed(
            f"{path}: damaged in {count} place{'s' if count != 1 else ''}, first "
            f"{first.file}{'' if first.at is None else f' at byte {first.at}'}: {first.damage}"
        )


def _warn_if_running(root: Path) -> None:
    from raftlog.disk.properties import LOCK_NAME
    from raftlog.system import lock_holder

    holder = lock_holder(root / LOCK_NAME)
    if holder is not None:
        note(
            f"quorate: a broker is running on {root} (process {holder}): its current writes may "
            "look torn or damaged; repeat the dump, or dump a copy of the directory"
        )


def _show(
    lines: Iterable[DumpLine], output: str, *, only_damage: bool
) -> tuple[int, DumpLine | None]:
    """Print the lines; returns the number of damaged ones, and the first of them."""
    count, first, file = 0, None, None
    for line in lines:
        if line.damage is not None:
            count, first = count + 1, first or line
        elif only_damage:
            continue
        if output == "json":
            emit_json(line.document())
            continue
        if line.file != file:
            file = line.file
            size = f" ({line.facts['bytes']} bytes)" if line.facts.keys() == {"bytes"} else ""
            echo(f"{line.file}{size}")
        if line.what != "file" or line.damage is not None:
            echo(line.text())
    return count, first


def _told_if_none(lines: Iterable[DumpLine], *, of_topics: bool) -> Iterator[DumpLine]:
    """Pass the dump's lines on, and print a note if --topic was given but matched no file."""
    none = True
    for line in lines:
        none = False
        yield line
    if none and of_topics:
        note("quorate: no files here belong to the topics or partitions of --topic")


def _progress(lines: Iterable[DumpLine]) -> Iterator[DumpLine]:
    """Pass the lines on, with progress on stderr unless stdout is a terminal."""
    said = time.monotonic()
    for count, line in enumerate(lines, 1):
        yield line
        if time.monotonic() - said > PROGRESS_S and not sys.stdout.isatty():
            said = time.monotonic()
            note(f"quorate: {count} lines, now in {line.file}")
