"""`quorate log dump`: the content of a broker's files, with their checksums verified."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.exits import CommandFailed, ExitCode
from cli.input.paths import UserPath
from cli.kafka.topic_partitions import PartitionSelection, PartitionSelectionType
from cli.shared_options import output_option
from cli.terminal.output import echo, emit_json, note

if TYPE_CHECKING:
    from cli.offline.dump.lines import Line

PROGRESS_S = 5.0
AREAS = ("properties", "wal", "metadata", "store", "partitions")


@click.command(epilog="Example: quorate log dump /var/lib/quorate --topic orders:0 --records")
@click.argument("path", type=UserPath(exists=True))
@click.option(
    "--records", is_flag=True, help="Include records. Those of internal topics are decoded."
)
@click.option(
    "--topic",
    "places",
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
    places: tuple[PartitionSelection, ...],
    areas: tuple[str, ...],
    damage: bool,
    output: str,
) -> None:
    """Dump a broker's data directory, or a single file, read-only and without the broker.

    Shows every batch, transaction marker, sidecar record, round and metadata entry with its
    position, and verifies its checksum. `aborted` is a transaction whose records consumers with
    read_committed skip. `unsettled` is not damage: it is after the last checkpoint, and recovery
    replaces it from the write-ahead log. Exits with 5 if anything is damaged. JSON is one object
    per line.
    """
    from cli.offline.dump.directory import Selection
    from cli.offline.dump.directory import dump as lines
    from cli.offline.dump.trust import root_of

    root = root_of(path)
    if root is None:
        note("quorate: not in a broker's directory: everything invalid counts as damage")
    else:
        _warn_if_running(root.path)
    question = Selection(records, areas or (("partitions",) if places else AREAS), places)
    found = _told_if_none(_progress(lines(path, root, question)), of_topics=bool(places))
    count, first = _show(found, output, only_damage=damage)
    if first is not None:
        raise CommandFailed(
            f"{path}: damaged in {count} place{'s' if count != 1 else ''}, first "
            f"{first.file}{'' if first.at is None else f' at byte {first.at}'}: {first.damage}",
            ExitCode.PRECONDITION,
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


def _show(lines: Iterable[Line], output: str, *, only_damage: bool) -> tuple[int, Line | None]:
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


def _told_if_none(lines: Iterable[Line], *, of_topics: bool) -> Iterator[Line]:
    """Pass the lines on, with a note on stderr if there is none of the given topics."""
    none = True
    for line in lines:
        none = False
        yield line
    if none and of_topics:
        note("quorate: no files here belong to the topics or partitions of --topic")


def _progress(lines: Iterable[Line]) -> Iterator[Line]:
    """Pass the lines on, with progress on stderr unless stdout is a terminal."""
    said = time.monotonic()
    for count, line in enumerate(lines, 1):
        yield line
        if time.monotonic() - said > PROGRESS_S and not sys.stdout.isatty():
            said = time.monotonic()
            note(f"quorate: {count} lines, now in {line.file}")
