"""Moves partitions: `quorate topic reassign`, `quorate broker decommission`, `replace`, `refill`,
`remove`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from cli.exits import CommandFailed, ExitCode
from cli.shared_options import (
    Target,
    output_option,
    partitions_option,
    target_options,
    wait_option,
)
from cli.terminal.completion import complete_brokers, complete_topics
from cli.terminal.output import emit_record, emit_rows

if TYPE_CHECKING:
    from metadata.cluster.decisions.balance import Place

COLUMNS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "adding": "ADDING",
    "removing": "REMOVING",
    "bytes_left": "BYTES LEFT",
    "bytes_per_s": "BYTES/S",
    "seconds_left": "S LEFT",
}
until_moved = wait_option(
    "How long to wait until the partitions have moved. Then the command ends, but they keep moving."
)


@click.command(epilog="Example: quorate topic reassign orders --brokers 4,2,3")
@click.argument("name", required=False, shell_complete=complete_topics)
@click.option(
    "--brokers", metavar="IDS", help="The new brokers, separated by commas: one replica on each."
)
@click.option("--cancel", is_flag=True, help="Return to the brokers before the reassignment.")
@click.option(
    "--list",
    "listing",
    is_flag=True,
    help="Show how far partitions are: of NAME, or of all topics.",
)
@partitions_option("Only this partition.")
@until_moved
@output_option
@target_options
def reassign(
    name: str | None,
    brokers: str | None,
    cancel: bool,
    listing: bool,
    partitions: tuple[int, ...],
    wait_s: float,
    output: str,
    target: Target,
) -> None:
    """Move a topic's partitions to other brokers, or change the number of their replicas.

    Clients can write and read meanwhile. Old replicas are deleted when the new ones have all
    records. The brokers take turns as preferred leaders.

    Exits with 0 when everything has moved, and with 4 when something has not after --wait: it is
    printed.
    """
    from cli.kafka import reassignments

    if cancel + listing + (brokers is not None) != 1:
        raise CommandFailed("one of --brokers, --cancel and --list is needed", ExitCode.USAGE)
    if name is None and not listing:
        raise CommandFailed("the name of a topic is needed", ExitCode.USAGE)
    there = reassignments.layout(target).replicas
    if name is None:
        emit_rows(output, reassignments.list_moving(target), COLUMNS)
        return
    places = [place for place in sorted(there) if place[0] == name]
    wanted = [place for place in places if not partitions or place[1] in partitions]
    if not places:
        raise CommandFailed(f"there is no topic {name}")
    if not wanted or len(wanted) < len(set(partitions)):
        raise CommandFailed(f"topic {name} has {len(places)} partitions, not those")
    if listing:
        emit_rows(output, reassignments.list_moving(target, set(wanted)), COLUMNS)
        return
    nodes = _nodes(brokers)
    plan = {place: nodes and _turned(nodes, place[1]) for place in wanted}
    reassignments.reassign(plan, target)
    _finish(set(plan), target, wait_s, output)


def _nodes(brokers: str | None) -> list[int] | None:
    if brokers is None:
        return None
    try:
        return [int(each) for each in brokers.split(",")]
    except ValueError:
        raise CommandFailed(f"--brokers {brokers}: not ids like 4,2,3", ExitCode.USAGE) from None


def _turned(nodes: list[int], by: int) -> list[int]:
    start = by % len(nodes)
    return nodes[start:] + nodes[:start]


def _finish(places: set[Place], target: Target, wait_s: float, output: str) -> None:
    from cli.kafka import reassignments

    left = reassignments.wait(places, target, wait_s)
    if left or output == "json":
        emit_rows(output, reassignments.list_moving(target, left) if left else [], COLUMNS)
    if left:
        raise CommandFailed(
            f"{len(left)} of {len(places)} partitions have not moved after {wait_s:g} s. They move "
            "when the brokers to add are running",
            ExitCode.TIMED_OUT,
        )


@click.command(epilog="Example: quorate broker decommission 4")
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@until_moved
@output_option
@target_options
def decommission(broker: int, wait_s: float, output: str, target: Target) -> None:
    """Move partitions and vote of a broker to others.

    Then it can be stopped, and removed with `quorate broker remove`. It may also be lost already.
    It gets nothing new from now on; to keep it after all, run `quorate broker drain --undo`.

    Exits with 0 when the broker has no partitions and the brokers' store can do without it, and
    with 4 when that is not so after --wait: the partitions are printed.
    """
    from cli.kafka import draining, reassignments, voters
    from cli.kafka.reassignments import balance

    there = reassignments.layout_with(broker, target)
    seen = balance.ask_all(target)
    plan = balance.without(broker, there, seen)
    live = reassignments.locations(there, without=broker)
    candidates = [node for node in live if node not in seen or not seen[node].is_draining]
    voters.hand_over(broker, live, candidates, target)
    draining.drain(broker, target)
    reassignments.reassign(plan, target)
    voters.wait_for_store(broker, target, wait_s)
    _finish({*plan, *there.moving_away(broker)}, target, wait_s, output)


@click.command(epilog="Example: quorate broker replace 3 --with 6")
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@click.option(
    "--with",
    "successor",
    type=click.IntRange(0),
    metavar="ID",
    required=True,
    help="The new broker, which must be running.",
    shell_complete=complete_brokers,
)
@until_moved
@output_option
@target_options
def replace(broker: int, successor: int, wait_s: float, output: str, target: Target) -> None:
    """Replace a broker whose machine is lost by a new one.

    The new broker gets all partitions, and the vote in the metadata quorum if there was one. Then
    the lost one is removed from the cluster.

    Exits with 0 when the new broker has everything, and with 4 when partitions are missing after
    --wait: they are printed. Repeat the command then.
    """
    from cli.kafka import reassignments, voters

    there = reassignments.layout_with(broker, target)
    plan = reassignments.replacing(broker, successor, there)
    voters.hand_over(broker, reassignments.locations(there, without=broker), [successor], target)
    reassignments.reassign(plan, target)
    voters.wait_for_store(broker, target, wait_s)
    _finish({*plan, *there.moving_away(broker)}, target, wait_s, output)
    reassignments.unregister(broker, target)


@click.command(epilog="Example: quorate broker refill 3")
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@until_moved
@output_option
@target_options
def refill(broker: int, wait_s: float, output: str, target: Target) -> None:
    """Copy lost partitions to a broker again.

    They were lost with its data directory, or their files are damaged and the replicas offline.

    If the directory was lost, start the broker first with a new one (`quorate storage format
    --directory-id new`). The files of offline replicas are deleted.

    Exits with 0 when the broker has all its partitions, and with 4 when some are missing after
    --wait: they are printed.
    """
    from cli.kafka import reassignments

    there = reassignments.layout_with(broker, target)
    reassignments.remove_offline(broker, there.replicas, target, wait_s)
    plan = {place: nodes for place, nodes in there.replicas.items() if broker in nodes}
    reassignments.reassign(plan, target)
    _finish(set(plan), target, wait_s, output)


@click.command(epilog="Example: quorate broker remove 4")
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@output_option
@target_options
def remove(broker: int, output: str, target: Target) -> None:
    """Remove a stopped broker from the cluster for good.

    It must not have partitions or a vote: see `quorate broker decommission`.
    """
    from cli.kafka import reassignments

    reassignments.unregister(broker, target)
    emit_record(output, {"broker": broker, "removed": True})
