"""`quorate meta get`, `put`, `del`, `range` and `compact` read and change a store's keys."""

import os
import sys
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from cli.commands.meta.connecting import ask
from cli.commands.meta.lease import LEASE
from cli.input.help_texts import examples
from cli.input.values import Seconds
from cli.records.encodings import json_value
from cli.shared_options import StoreTarget, dry_run_option, members_options, output_option
from cli.terminal.output import emit_bytes, emit_json, emit_record, emit_rows
from metadata.input.text import printable
from partitions.clients.tools.errors import Invalid, NotFound

if TYPE_CHECKING:
    from metadata import KeyValue, Store

revision_option = click.option(
    "--revision",
    type=click.IntRange(min=0),
    default=0,
    help="Read at this revision. [default: the latest]",
)
max_age_option = click.option(
    "--max-age",
    type=Seconds(min=0),
    default=0.0,
    help="Accept a response that is stale by up to this long. With inf, any member responds, even "
    "without a majority.",
)


@click.command(epilog="Example: quorate meta get greeting")
@click.argument("key", type=click.UNPROCESSED)
@revision_option
@max_age_option
@output_option
@members_options
def get(key: str, revision: int, max_age: float, output: str, members: StoreTarget) -> None:
    """Print a key's value as raw bytes. Exits with 1 if the key does not exist."""
    name = os.fsencode(key)
    found = ask(members, lambda store: store.get(name, revision=revision, max_age=max_age))
    if found is None:
        raise NotFound(f"no such key: {key}")
    if output == "json":
        emit_json(document(found))
        return
    emit_bytes(found.value)


@click.command(
    epilog=examples(
        "quorate meta put greeting hello",
        "quorate meta put settings - < file",
    )
)
@click.argument("key", type=click.UNPROCESSED)
@click.argument("value", type=click.UNPROCESSED)
@click.option("--lease", type=LEASE, help="Attach the key to this lease.")
@output_option
@members_options
def put(key: str, value: str, lease: int | None, output: str, members: StoreTarget) -> None:
    """Write a key, and print the new revision. The value `-` is read from standard input."""
    data = standard_input() if value == "-" else os.fsencode(value)
    revision = ask(members, lambda store: store.put(os.fsencode(key), data, lease=lease or 0))
    emit_record(output, {"revision": revision})


@click.command(
    "del",
    epilog=examples(
        "quorate meta del greeting",
        "quorate meta del --prefix a/",
    ),
)
@click.argument("key", type=click.UNPROCESSED, required=False)
@click.option(
    "--prefix",
    type=click.UNPROCESSED,
    help="Delete all keys with this prefix; '' deletes every key.",
)
@dry_run_option("Only count the keys that would be deleted.")
@output_option
@members_options
def delete(
    key: str | None, prefix: str | None, dry_run: bool, output: str, members: StoreTarget
) -> None:
    """Delete a key, or all with a prefix, and print the number of deleted keys."""
    if (key is None) == (prefix is None):
        raise Invalid("give a key or --prefix")
    if dry_run:
        emit_record(output, {"would_delete": ask(members, partial(_count, key, prefix))})
        return
    count = ask(members, lambda store: store.delete(encoded(key), prefix=encoded(prefix)))
    emit_record(output, {"deleted": count})


async def _count(key: str | None, prefix: str | None, store: Store) -> int:
    if key is not None:
        return int(await store.get(os.fsencode(key)) is not None)
    return await store.count(prefix=encoded(prefix))


@click.command(epilog="Example: quorate meta compact 5000")
@click.argument("revision", type=click.IntRange(min=1))
@dry_run_option("Only check that the history has this revision.")
@output_option
@members_options
def compact(revision: int, dry_run: bool, output: str, members: StoreTarget) -> None:
    """Delete the history before REVISION, which frees space in a full store.

    Old history is also compacted automatically: after 10,000 revisions, or as set by `serve
    --history`.
    """
    if dry_run:
        ask(members, lambda store: store.count(revision=revision))
        emit_record(output, {"would_compact": revision})
        return
    ask(members, lambda store: store.compact(revision))
    emit_record(output, {"compacted": revision})


@click.command(
    "range",
    epilog=examples(
        "quorate meta range --prefix jobs/",
        "# From a to before c:",
        "quorate meta range a c --keys-only",
    ),
)
@click.argument("start", type=click.UNPROCESSED, required=False)
@click.argument("end", type=click.UNPROCESSED, required=False)
@click.option("--prefix", type=click.UNPROCESSED, help="Only keys with this prefix.")
@click.option(
    "--limit", type=click.IntRange(min=0), default=0, help="Maximum number of keys; 0: no limit."
)
@click.option("--keys-only", is_flag=True, help="Leave out the values.")
@revision_option
@max_age_option
@output_option
@members_options
def range_(
    start: str | None,
    end: str | None,
    prefix: str | None,
    limit: int,
    keys_only: bool,
    revision: int,
    max_age: float,
    output: str,
    members: StoreTarget,
) -> None:
    """List keys in order: from START to before END, those with a prefix, or all.

    The table escapes bytes that cannot be printed as \\x00; JSON has them as {"base64": ...}.
    """
    if prefix is not None and start is not None:
        raise Invalid("give START and END, or --prefix")
    found = ask(
        members,
        lambda store: store.range(
            prefix=encoded(prefix),
            start=encoded(start),
            end=encoded(end),
            limit=limit,
            revision=revision,
            keys_only=keys_only,
            max_age=max_age,
        ),
    )
    rows = [document(each) for each in found]
    columns = {"key": "KEY", "value": "VALUE", "modified": "REVISION", "lease": "LEASE"}
    if output == "table":
        rows = [
            {**row, "key": printable(kv.key), "value": printable(kv.value)}
            for row, kv in zip(rows, found, strict=True)
        ]
    if keys_only:
        del columns["value"]
        for row in rows:
            del row["value"]
    emit_rows(output, rows, columns)


def encoded(text: str | None) -> bytes | None:
    """Return the raw bytes of a command-line argument, or None if it was not given."""
    return None if text is None else os.fsencode(text)


def document(found: KeyValue) -> dict[str, Any]:
    """Convert a key with its value, revisions and lease into an object for JSON output."""
    return {
        "key": json_value(found.key),
        "value": json_value(found.value),
        "created": found.created,
        "modified": found.modified,
        "version": found.version,
        "lease": str(found.lease) if found.lease else None,
    }


def standard_input() -> bytes:
    """Read all of standard input as a value. Raises Invalid if it exceeds the store's size
    limit."""
    from metadata.store.operations import VALUE_BYTES_MAX

    if sys.stdin is None:
        raise Invalid("standard input is closed")
    data = sys.stdin.buffer.read(VALUE_BYTES_MAX + 1)
    if len(data) > VALUE_BYTES_MAX:
        raise Invalid(f"standard input is larger than a value may be ({VALUE_BYTES_MAX} bytes)")
    return data
