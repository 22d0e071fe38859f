"""The commands that move partitions between brokers.

They are `quorate topic reassign`, and `quorate broker decommission`, `replace`, `re-replicate` and
`remove`.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.input.completion import complete_brokers, complete_topics
from cli.input.help_texts import examples
from cli.input.names import name_argument
from cli.input.paths import InputFile
from cli.shared_options import (
    Target,
    dry_run_option,
    output_option,
    partitions_option,
    target_options,
    wait_option,
)
from cli.terminal.output import emit_json, emit_record, emit_rows, note
from partitions.clients.tools.errors import ClusterUnavailable, Failed, Invalid, NotFound, TimedOut

if TYPE_CHECKING:
    from metadata.cluster.decisions.balance import TopicAndPartition
    from partitions.clients.tools.admin.reassignments.moving import ClusterLayout, MovingRow

COLUMNS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "adding": "ADDING",
    "removing": "REMOVING",
    "bytes_left": "BYTES LEFT",
    "bytes_per_s": "BYTES/S",
    "seconds_left": "S LEFT",
    "problem": "PROBLEM",
}
_ACTIONS = (
    "one of --brokers, --cancel and --list is needed, or --replication-factor, or --export, or "
    "--reassignment-json-file with at most one of --execute, --verify, --cancel and --list"
)
until_moved = wait_option(
    "How long to wait until the partitions have moved. After that the command exits, but the "
    "partitions keep moving."
)


@click.command(
    epilog=examples(
        "quorate topic reassign orders --brokers 4,2,3",
        "# Export a plan, and apply it after you have edited it:",
        "quorate topic reassign orders --export > plan.json",
        "quorate topic reassign --reassignment-json-file plan.json",
    )
)
@name_argument("name", "--topic", required=False, shell_complete=complete_topics)
@click.option(
    "--brokers", metavar="IDS", help="The new brokers, separated by commas: one replica on each."
)
@click.option(
    "--replication-factor",
    type=click.IntRange(min=1, max=32767),
    help="Instead of --brokers: add or remove replicas until each partition has this many, spread "
    "over all brokers, machines and racks.",
)
@click.option(
    "--cancel",
    is_flag=True,
    help="Cancel a reassignment in progress, and return to the former brokers.",
)
@click.option(
    "--list",
    "listing",
    is_flag=True,
    help="Show the progress of moving partitions, of topic NAME or of all topics.",
)
@click.option(
    "--reassignment-json-file",
    "file",
    type=InputFile(stdin=True),
    help="A plan with partitions and their new brokers, in the JSON of kafka-reassign-partitions, "
    "instead of NAME and --brokers.",
)
@click.option(
    "--export",
    is_flag=True,
    help="Change nothing, and print a plan for --reassignment-json-file, with the current brokers "
    "or those of --brokers or --replication-factor.",
)
@click.option(
    "--verify",
    is_flag=True,
    help="Change nothing, and exit with 0 only if the partitions are on the file's brokers.",
)
@click.option("--execute", is_flag=True, help="Move the partitions. This is the default.")
@partitions_option("Only this partition.")
@until_moved
@dry_run_option("Only show the partitions that would move.")
@output_option
@target_options
def reassign(
    name: str | None,
    brokers: str | None,
    replication_factor: int | None,
    cancel: bool,
    listing: bool,
    file: Path | None,
    export: bool,
    verify: bool,
    execute: bool,
    partitions: tuple[int, ...],
    wait_s: float,
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Move a topic's partitions to other brokers, or change the number of their replicas.

    Clients can write and read meanwhile. The old replicas are deleted once the new ones have all
    records. With --brokers, the preferred leader rotates through the list from partition to
    partition. Partitions that already have the wanted replicas are skipped.

    If a broker that is being decommissioned or replaced gets a replica, or keeps one because of
    --cancel, its `broker decommission` or `replace` is cancelled, and it is no longer drained.

    Exits with 0 when everything has moved. Exits with 4 if some partitions have not moved after
    --wait, and prints them.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import balance, moving
    from partitions.clients.tools.admin.reassignments.files import read_plan, to_document

    moves = not (cancel or listing or export or verify)
    if cancel + listing + export + verify + execute > 1 or (verify and file is None):
        raise Invalid(_ACTIONS)
    if brokers is not None and replication_factor is not None:
        raise Invalid("give either --brokers or --replication-factor")
    has_replicas = brokers is not None or replication_factor is not None
    if file is None and not export and moves is not has_replicas:
        raise Invalid(_ACTIONS)
    _check_names(
        name,
        file,
        has_plan=has_replicas or bool(partitions),
        needs_name=cancel or has_replicas,
    )
    nodes, plan = _nodes(brokers), None if file is None else read_plan(file)
    there = run(target, moving.layout)
    _require_topics([name] if name is not None else [x for x, _ in plan or ()], there, target)
    if replication_factor is not None:
        chosen = _topic_partitions(name, partitions, there)
        plan = run(target, balance.with_factor, chosen, replication_factor, there)
    elif plan is None:
        topic_partitions = _topic_partitions(name, partitions, there)
        plan = {
            p: _turned(nodes, p[1]) if nodes else [*there.replicas[p]] for p in topic_partitions
        }
    else:
        _require_existing(plan, there, with_brokers=moves)
    if moves:
        run(target, balance.require_minimum, plan, there)
        run(target, balance.require_space, plan, there)
    if export:
        emit_json(to_document(plan))
    elif listing:
        emit_rows(output, run(target, moving.list_moving, set(plan)), COLUMNS)
        _count_hidden(there, is_wanted=name is None and file is None)
    elif verify:
        _verify(plan, there, output)
    elif dry_run:
        _preview(plan, there, target, output, cancel=cancel)
    else:
        _begin(_changes(plan, there, cancel=cancel), there, target)
        _warn_of_two_replicas(plan if moves else {}, target)
        _finish(set(plan), target, wait_s, output)


def _count_hidden(there: ClusterLayout, *, is_wanted: bool) -> None:
    from metadata.input.partition_names import not_described

    if is_wanted and (hidden := there.arriving.keys() - there.replicas.keys()):
        note(f"quorate: also moving: {not_described(len(hidden), 'partition')}")


def _changes(
    plan: Mapping[TopicAndPartition, Sequence[int]], there: ClusterLayout, *, cancel: bool
) -> Mapping[TopicAndPartition, Sequence[int] | None]:
    return dict.fromkeys(plan.keys() & there.leaving.keys()) if cancel else plan


def _preview(
    plan: dict[TopicAndPartition, list[int]],
    there: ClusterLayout,
    target: Target,
    output: str,
    *,
    cancel: bool,
) -> None:
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import moving, pending_operations

    if cancel:
        emit_rows(output, run(target, moving.list_moving, set(plan)), COLUMNS)
    else:
        _require_existing(plan, there, with_brokers=True)
        _show_moves(plan, there, output)
    gaining = _gaining(_changes(plan, there, cancel=cancel), there)
    if gaining:
        for broker, command in run(target, pending_operations.of_brokers).items():
            if broker in gaining:
                note(
                    f"quorate: warning: broker {broker} would get a replica, which ends `{command}`"
                )


def _gaining(
    changes: Mapping[TopicAndPartition, Sequence[int] | None], there: ClusterLayout
) -> set[int]:
    """Return the brokers that would get a new replica, or keep one whose removal is cancelled."""
    return {
        node
        for partition, nodes in changes.items()
        for node in (there.leaving[partition] if nodes is None else nodes)
        if node not in there.replicas[partition]
    }


def _begin(
    changes: Mapping[TopicAndPartition, Sequence[int] | None], there: ClusterLayout, target: Target
) -> None:
    """Send the reassignments, and warn of each decommission or replacement that they have
    cancelled."""
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import moving, pending_operations

    if not changes:
        note("quorate: none of these partitions is moving")
        return
    before = run(target, pending_operations.of_brokers)
    try:
        run(target, moving.reassign, changes)
    finally:
        after = run(target, pending_operations.of_brokers) if before else {}
        for broker in sorted(before.keys() - after.keys()):
            note(
                f"quorate: warning: broker {broker} is to have this replica, so `{before[broker]}` "
                "has ended for all its partitions; run that again to go on with it"
            )


def _warn_of_two_replicas(plan: Mapping[TopicAndPartition, Sequence[int]], target: Target) -> None:
    from partitions.clients.tools.admin import two_replicas
    from partitions.clients.tools.admin.connecting import run

    topics = sorted({topic for (topic, _), nodes in plan.items() if len(nodes) == 2})
    if topics:
        run(target, two_replicas.warn, topics, 2)


def _check_names(name: str | None, file: Path | None, *, has_plan: bool, needs_name: bool) -> None:
    if file is not None and (name is not None or has_plan):
        raise Invalid(
            "the file already names topics, partitions and brokers: leave out NAME, "
            "--brokers, --replication-factor and --partition"
        )
    if name is None and file is None and needs_name:
        raise Invalid("the name of a topic is needed")


def _require_topics(names: list[str], there: ClusterLayout, target: Target) -> None:
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.topic_partitions import require_listed

    listed = {topic for topic, _ in there.replicas}
    if not listed.issuperset(names):
        run(target, require_listed, names, listed)


def _show_moves(
    plan: Mapping[TopicAndPartition, Sequence[int]],
    there: ClusterLayout,
    output: str,
    *,
    unchanged: bool = False,
) -> None:
    """Print each partition's brokers before and after the plan, for a dry run.

    With `unchanged`, partitions that keep their brokers are printed too.
    """
    rows = [
        {"topic": partition[0], "partition": partition[1], "before": before, "after": [*nodes]}
        for partition, nodes in sorted(plan.items())
        if (before := [*there.replicas[partition]]) != [*nodes] or unchanged
    ]
    emit_rows(output, rows, {key: key.upper() for key in ("topic", "partition", "before", "after")})


def _topic_partitions(
    name: str | None, partitions: tuple[int, ...], there: ClusterLayout
) -> list[TopicAndPartition]:
    """Return the chosen partitions of topic `name`, or all partitions of all topics if it is
    None."""
    if name is None:
        return sorted(there.replicas)
    topic_partitions = [partition for partition in sorted(there.replicas) if partition[0] == name]
    wanted = [
        partition for partition in topic_partitions if not partitions or partition[1] in partitions
    ]
    if not wanted or len(wanted) < len(set(partitions)):
        raise NotFound(
            f"topic {name} has {len(topic_partitions)} partitions, so a given --partition "
            "does not exist"
        )
    return wanted


def _require_existing(
    plan: dict[TopicAndPartition, list[int]], there: ClusterLayout, *, with_brokers: bool
) -> None:
    """Raise if the plan names a partition, or with `with_brokers` a broker, that does not exist.

    The controller accepts each partition separately, so a mistake would otherwise leave the plan
    partly applied.
    """
    from partitions.clients.tools.admin.configs import no_broker

    for (topic, number), nodes in plan.items():
        if (topic, number) not in there.replicas:
            raise NotFound(f"there is no partition {number} of topic {topic!r}")
        if with_brokers:
            for node in nodes:
                if node not in there.nodes:
                    raise no_broker(node, there.nodes)


def _verify(plan: dict[TopicAndPartition, list[int]], there: ClusterLayout, output: str) -> None:
    rows = []
    for partition, nodes in sorted(plan.items()):
        state = "moving" if partition in there.leaving else "done"
        now = [*there.replicas[partition]]
        row = {"topic": partition[0], "partition": partition[1], "planned": nodes, "replicas": now}
        rows.append(row | {"state": state if now == nodes else "different"})
    emit_rows(output, rows, {key: key.upper() for key in rows[0]})
    left = sum(row["state"] != "done" for row in rows)
    if left:
        raise Failed(f"{left} of {len(rows)} partitions are not where the file has them")


def _nodes(brokers: str | None) -> list[int] | None:
    if brokers is None:
        return None
    try:
        return [int(each) for each in brokers.split(",")]
    except ValueError:
        raise Invalid(f"--brokers {brokers}: expected broker ids like 4,2,3") from None


def _turned(nodes: list[int], by: int) -> list[int]:
    start = by % len(nodes)
    return nodes[start:] + nodes[:start]


def _finish(
    topic_partitions: set[TopicAndPartition], target: Target, wait_s: float, output: str
) -> None:
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import moving

    left = run(target, moving.wait, topic_partitions, wait_s)
    rows = _show_left(left, target, output)
    if left:
        problems = (f"{x['topic']}-{x['partition']}: {x['problem']}" for x in rows if x["problem"])
        raise TimedOut(
            f"{len(left)} of {len(topic_partitions)} partitions have not moved after {wait_s:g} s",
            next(problems, "they keep moving"),
        )


def _show_left(left: set[TopicAndPartition], target: Target, output: str) -> list[MovingRow]:
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import moving

    rows = run(target, moving.list_moving, left, with_waiting=True) if left else []
    if rows or output == "json":
        emit_rows(output, rows, COLUMNS)
    return rows


def _warn_of_lost_replicas(broker: int, there: ClusterLayout) -> None:
    from partitions.clients.tools.admin.reassignments import lost_replicas

    if advice := lost_replicas.advice(broker, there):
        note(f"quorate: warning: {advice}")


def _fulfil(
    kind: str, broker: int, target: Target, wait_s: float, output: str, successor: int = -1
) -> None:
    """Ask the controller to decommission, replace or re-replicate a broker, as `kind` says, and
    wait for it to finish.

    For a decommission or a replacement, also wait until the brokers' key-value store no longer
    needs the broker.
    """
    from partitions.clients.tools.admin import voters
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import pending_operations

    left, failure = run(target, pending_operations.fulfil, kind, broker, wait_s, successor)
    if failure is None and kind != pending_operations.RE_REPLICATE:
        run(target, voters.wait_for_store, broker, wait_s)
    _show_left(left, target, output)
    if failure is not None:
        raise failure


@click.command(epilog="Example: quorate broker decommission 4")
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@until_moved
@dry_run_option("Only show the partitions that would move.")
@output_option
@target_options
def decommission(broker: int, wait_s: float, dry_run: bool, output: str, target: Target) -> None:
    """Move a broker's partitions, and its vote in the metadata quorum, to other brokers.

    Afterwards you can stop the broker, and remove it with `quorate broker remove`. This also works
    for a broker that is already lost. From now on, the broker gets no new partitions. The
    controller does the work, and continues if this command exits. To keep the broker after all, run
    `quorate cluster operations cancel`.

    Exits with 0 when the broker has no partitions, and the brokers' key-value store no longer needs
    it. Exits with 4 if that is not so after --wait, and prints the remaining partitions.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import balance, moving, pending_operations

    there = run(target, moving.layout_with, broker)
    _warn_of_lost_replicas(broker, there)
    if dry_run or not run(
        target, pending_operations.is_pending, pending_operations.DECOMMISSION, broker
    ):
        plan = balance.without(broker, there, run(target, balance.ask_all))
        if dry_run:
            _show_moves(plan, there, output)
            return
    _fulfil(pending_operations.DECOMMISSION, broker, target, wait_s, output)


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
@dry_run_option("Only show the partitions that would move.")
@output_option
@target_options
def replace(
    broker: int, successor: int, wait_s: float, dry_run: bool, output: str, target: Target
) -> None:
    """Replace a broker whose machine is lost with a new broker.

    The new broker gets all of the lost broker's partitions, and its vote in the metadata quorum if
    it had one. Then the lost broker is removed from the cluster. The controller does the work, and
    continues if this command exits.

    Exits with 0 when the new broker has everything. Exits with 4 if partitions are still missing
    after --wait, and prints them. Repeat the command to keep waiting.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import balance, moving, pending_operations

    if dry_run or not run(
        target, pending_operations.is_pending, pending_operations.REPLACE, broker, [successor]
    ):
        there = run(target, moving.layout_with, broker)
        plan = moving.replacing(broker, successor, there)
        _warn_of_lost_replicas(broker, there)
        run(target, balance.require_space, plan, there)
        if dry_run:
            _show_moves(plan, there, output)
            return
    _fulfil(pending_operations.REPLACE, broker, target, wait_s, output, successor)


@click.command("re-replicate", epilog="Example: quorate broker re-replicate 3")
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@click.option(
    "--recreate-lost",
    is_flag=True,
    help="Give up the records of partitions whose only replica was in the lost directory. These "
    "partitions restart empty at offset 0, unless they are tiered or moving. Consumer groups "
    "read them from their new start.",
)
@until_moved
@dry_run_option("Only show the partitions that the broker is to have.")
@output_option
@target_options
def re_replicate(
    broker: int, recreate_lost: bool, wait_s: float, dry_run: bool, output: str, target: Target
) -> None:
    """Copy a broker's lost or damaged replicas back to it from the other brokers.

    Use this when the broker has lost its data directory, or has replicas that are offline because
    their files are damaged.

    If the directory was lost, first start the broker with a new one (`quorate storage format
    --directory-id new`). The files of an offline replica are deleted if a majority of that
    partition's replicas is healthy. The controller does the work, and continues if this command
    exits.

    Exits with 0 when the broker has all its partitions. Exits with 4 if some are still missing
    after --wait, and prints them. Exits with 1 if those partitions have no majority to copy from.
    """
    from partitions.clients.kafka.pending_operations import request
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import (
        lost_replicas,
        moving,
        pending_operations,
    )

    there = run(target, moving.layout_with, broker)
    if advice := lost_replicas.advice(broker, there):
        raise ClusterUnavailable(f"broker {broker} must be running to be re-replicated", advice)
    plan = {partition: nodes for partition, nodes in there.replicas.items() if broker in nodes}
    offline = run(target, moving.replicas_on, broker)
    for at in sorted(there.held_by(broker) - offline.keys()):
        if there.holders(at) == {broker}:
            first_step = lost_replicas.first_step(at, there)
            way_out = f"--recreate-lost gives it up{first_step}"
            if recreate_lost and not first_step:
                way_out = f"it {'would begin' if dry_run else 'begins'} again, empty"
            note(f"quorate: {at[0]}-{at[1]} has lost its only replica; if never tiered, {way_out}")
    if dry_run:
        _show_moves(plan, there, output, unchanged=True)
        for topic, number in sorted(partition for partition in offline if offline[partition]):
            note(f"quorate: the files of the offline replica {topic}-{number} would be deleted")
        return
    if recreate_lost:
        run(target, request, "recreate", broker)
    _fulfil(pending_operations.RE_REPLICATE, broker, target, wait_s, output)


@click.command(epilog="Example: quorate broker remove 4")
@click.argument("broker", type=click.IntRange(0), metavar="ID", shell_complete=complete_brokers)
@dry_run_option("Only check that the broker is stopped, and has neither partitions nor a vote.")
@output_option
@target_options
def remove(broker: int, dry_run: bool, output: str, target: Target) -> None:
    """Remove a stopped broker from the cluster permanently.

    The broker must have no partitions, and no vote in the metadata quorum.
    `quorate broker decommission` moves both to other brokers.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments import lost_replicas, moving

    try:
        run(target, moving.check_removal if dry_run else moving.unregister, broker)
    except Failed as failed:
        is_refused = type(failed) is Failed
        if is_refused and (advice := lost_replicas.advice(broker, run(target, moving.layout))):
            failed.adding(f". But {advice}")
        raise
    emit_record(output, {"broker": broker, "removed": not dry_run})
