"""`quorate mirror`: keep this cluster a copy of another one, and take over from it."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from cli.commands.backup.options import rate_option, store_options, unprotected_option
from cli.input.addresses import AddressText
from cli.input.paths import UserPath
from cli.input.values import Seconds
from cli.shared_options import (
    complete_profiles,
    output_option,
    passed_as,
    target_options,
    wait_option,
)
from cli.terminal.output import echo, emit_json, emit_rows, note
from partitions.clients.tools import destination
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.copying.mirrors import Pair
    from cli.copying.store import StoreAccess
    from partitions.clients.copy.copier import CopyCycle
    from raftlog.addresses import Address

COLUMNS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "source_end": "SOURCE",
    "end": "COPY",
    "lag": "LAG",
    "state": "STATE",
}
SHOWN_MAX = 20
"""At most this many notices or differences are printed at once. With --output json, all are."""


@click.group()
def mirror() -> None:
    """Mirror a Kafka or quorate cluster into this one, with its offsets; switch over to it."""


def pair_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the options of both clusters and of the topics, passed on as one Pair."""

    def pair(given: dict[str, Any]) -> Pair:
        from cli.copying.mirrors import Pair

        target, source = given.pop("target"), None
        named = given.pop("source"), given.pop("from_profile"), given.pop("from_config")
        if named != (None, None, None):
            found = destination.other_cluster(*named, "--from")
            for warning in found.warnings:
                note(f"quorate: warning: {warning}")
            source = found.target(target.timeout_s)
        topics, excluded = given.pop("topics"), given.pop("excluded")
        return Pair(source=source, target=target, topics=topics, excluded=excluded)

    options = [
        click.option(
            "--from",
            "source",
            metavar="HOST:PORT,...",
            help="Bootstrap addresses of the source cluster.",
        ),
        click.option(
            "--from-profile",
            metavar="NAME",
            shell_complete=complete_profiles,
            help="The source's address and credentials, from `quorate profile`.",
        ),
        click.option(
            "--from-config",
            type=UserPath(dir_okay=False),
            help="A client's settings file with the source's credentials. This cluster's "
            "credentials are never sent to the source.",
        ),
        click.option(
            "--topic",
            "-t",
            "topics",
            metavar="PATTERN",
            multiple=True,
            help="Select only the topics that match a shell pattern, such as 'shop.*'. May be "
            "repeated. [default: all]",
        ),
        click.option(
            "--exclude",
            "excluded",
            metavar="PATTERN",
            multiple=True,
            help="Leave out the topics that match. May be repeated.",
        ),
    ]
    return target_options(passed_as("pair", pair, options, command))


@mirror.command(epilog="Example: quorate mirror run --from kafka1:9092")
@click.option(
    "--interval",
    "interval_s",
    type=Seconds(min=0.1, max=3600),
    default=1.0,
    show_default=True,
    help="How often to check the source for new records, topics and groups' offsets.",
)
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(min=1, max=32767),
    help="Replicas of each new topic's partitions. [default: as in the source]",
)
@click.option(
    "--with-setting",
    "acting",
    metavar="NAME",
    multiple=True,
    help="Also copy a setting with side effects, such as remote.storage.enable. May be repeated.",
)
@click.option(
    "--metrics", type=AddressText(port=9645), help="Serve /metrics at this address, without TLS."
)
@unprotected_option
@rate_option
@output_option
@pair_options
def run(
    interval_s: float,
    replication_factor: int | None,
    acting: tuple[str, ...],
    metrics: Address | None,
    allow_unprotected: bool,
    rate: int | None,
    output: str,
    pair: Pair,
) -> None:
    """Copy a running Kafka or quorate cluster into this one, and keep following it.

    Records keep their offsets. Topics with their settings, schemas, groups' offsets, ACLs and
    quotas are copied too. The mirrored topics refuse producers until `quorate mirror promote`. The
    source is only read, and a topic that this cluster already had is never written to.

    It runs until Ctrl-C, or until all topics are promoted. After any interruption, it resumes where
    it stopped. With --output json, it prints one line for each cycle.
    """
    from cli.copying import mirrors, running

    if pair.source is None:
        raise Invalid("give the source's address with --from")
    running.run(
        partial(
            mirrors.follow,
            pair,
            interval_s=interval_s,
            replication_factor=replication_factor,
            acting=acting,
            bytes_per_second=rate,
            allows_unprotected=allow_unprotected,
            metrics=metrics,
            on_cycle=partial(_show_cycle, output, []),
            on_notice=lambda text: note(f"quorate: {text}"),
        )
    )


def _show_cycle(output: str, shown: list[str], done: CopyCycle) -> None:
    from cli.copying import documents

    document = documents.of_mirror_cycle(done)
    line = f"mirroring {document['topics']} topic(s) and {document['groups']} group(s)"
    if output == "json":
        emit_json(document)
    elif [line] != shown:
        shown[:] = [line]
        echo(f"{document['time']}  {line}")


@mirror.command(epilog="Example: quorate mirror status --from kafka1:9092")
@output_option
@pair_options
def status(output: str, pair: Pair) -> None:
    """Show how far each mirrored partition is behind its source, and what else differs.

    SOURCE and COPY are the partition's end offsets in the two clusters. Without --from, only this
    cluster is queried. Exits with 1 if the mirroring of a topic has stopped, and with 7 if a topic,
    group, ACL, quota or user is missing or differs. Lag alone is not a failure; use
    `quorate mirror promote --dry-run` to check that the clusters are equal.
    """
    from cli.copying import mirrors, running
    from partitions.clients.copy.comparison import CopyVerdict
    from partitions.clients.tools.outcomes import require_whole
    from partitions.clients.tools.security.collector import warn_of_ignored_groups

    found = running.run(partial(mirrors.compare, pair))
    emit_rows(output, [each._asdict() for each in found.partitions], COLUMNS)
    _tell(found.comparison.notices, output)
    differences = found.comparison.texts(CopyVerdict.DIFFERENT)  # They come before mere lag.
    _tell(list(dict.fromkeys(differences + found.comparison.differences)), output)
    warn_of_ignored_groups(pair.target)
    require_whole(found.findings())


def _tell(sentences: Sequence[str], output: str, *, shows_all: bool = False) -> None:
    shown = sentences if shows_all or output == "json" else sentences[:SHOWN_MAX]
    for text in shown:
        note(f"quorate: {text}")
    if more := len(sentences) - len(shown):
        note(f"quorate: and {more} more, which --output json shows")


@mirror.command(epilog="Example: quorate mirror promote --from kafka1:9092")
@click.option(
    "--force",
    is_flag=True,
    help="Copy what can be copied, and open the topics even if the source is unreachable or still "
    "in use.",
)
@click.option(
    "--redeliver",
    is_flag=True,
    help="If the source did not report which records a delay topic has delivered, let it deliver "
    "all of them again.",
)
@unprotected_option
@click.option("--dry-run", is_flag=True, help="Only compare the two clusters, and open nothing.")
@store_options
@wait_option("How long to wait for the source's clients to stop.")
@output_option
@pair_options
def promote(
    force: bool,
    redeliver: bool,
    allow_unprotected: bool,
    dry_run: bool,
    store: StoreAccess,
    wait_s: float,
    output: str,
    pair: Pair,
) -> None:
    """Finish mirroring, and open the mirrored topics for producers. This cannot be undone.

    Stop the source's producers and consumers first. The command copies the remaining records, and
    waits until the source is idle, with no open transactions and no members in groups. Then it
    compares the end offsets and last records of all partitions, and all topics, groups, ACLs,
    quotas and users of the source.

    Exits with 0 if the clusters are equal and the topics are open. Exits with 7 if the topics are
    open, but something may be missing or be delivered twice. That includes whatever stays in the
    source, unless this command leaves it out: topics that are not mirrored or are hidden from this
    user, and the keys of the source's key-value store. A dry run also exits with 7 for those.

    Exits with 1 if the mirroring of a topic has stopped, or a dry run finds a difference, and with
    4 if the source is still in use or differs after --wait. In these cases nothing is opened.
    """
    from cli.copying import mirrors, running
    from partitions.clients.tools.outcomes import require_whole
    from partitions.clients.tools.security.collector import warn_of_ignored_groups

    if pair.source is None and not force:
        raise Invalid("give the source's address with --from", "if it is lost, use --force")
    done = running.run(
        partial(
            mirrors.promote,
            pair,
            wait_s=wait_s,
            force=force,
            dry_run=dry_run,
            store=store,
            redelivers=redeliver,
            allows_unprotected=allow_unprotected,
        )
    )
    rows = [
        each._asdict()
        | ({"state": "open"} if done.is_open and not (each.reason and each.end is None) else {})
        for each in done.partitions
    ]
    if output == "json":
        emit_json({**done._asdict(), "partitions": rows, "dry_run": dry_run})
    else:
        emit_rows(output, rows, COLUMNS)
    _tell(done.notices, output, shows_all=done.is_open)  # The command cannot be repeated then.
    _tell(done.obstacles, output)
    _tell(done.left_behind, output)
    warn_of_ignored_groups(pair.target)
    state = "are open for producers" if done.is_open else "can be opened"
    require_whole(done.findings(dry_run=dry_run), state=state, wait_s=wait_s)
