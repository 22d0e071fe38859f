"""Print the output of `quorate cluster recover`, with all its warnings."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from cli.terminal.output import echo, emit_record, emit_rows
from metadata.input.text import shell_word
from partitions.broker.recover import (
    LOG_NAME,
    ExaminedDirectory,
    Following,
    Forced,
    LocalReplica,
    RecoveryReport,
    ReplicaComparison,
    Salvage,
)
from raftlog.core.membership import voters_of
from raftlog.disk.properties import Properties
from raftlog.types import METADATA_GROUP, ReplicaId

COLUMNS = {
    "group": "GROUP",
    "name": "NAME",
    "voter": "VOTER",
    "voters": "VOTERS",
    "last_term": "LAST TERM",
    "last_index": "LAST INDEX",
    "end_offset": "END OFFSET",
    "state": "STATE",
}


def show(
    data: Path,
    here: ExaminedDirectory,
    alone: Sequence[LocalReplica],
    plan: Forced | None,
    compared: Sequence[ReplicaComparison],
    report: str | None,
) -> None:
    """Print the text output of `quorate cluster recover`: the directory's replicas, how they
    compare with other brokers' replicas, what the recovery changes, and what to do next.

    `report` is the path of the report file that the recovery wrote, or None for a dry run.
    """
    _show_directory(data, here)
    for each in compared:
        echo("", _compared_line(each))
    for copy in alone:
        echo("", f"{copy.name}: nothing to do, this copy is the only voter already.")
    if plan is None:
        if not alone:
            echo(*_WHAT_TO_DO.split("\n"))
        return
    me, done = here.properties.replica, report is not None
    for salvage in plan.salvages:
        _show_salvage(data, salvage, me, done=done)
    if not all(copy.alone(me) for copy in plan.copies):
        _show_copies(plan, me, done=done)
    _show_left_out(here, plan)
    _show_split(here.properties.replica, plan)
    if report is None:
        echo(
            "",
            "Nothing was changed. Repeat this with --force-unclean-recovery to do it, on this "
            "broker only.",
        )
    else:
        _show_next(data, plan, report)


_WHAT_TO_DO = """
Nothing is selected, and nothing was changed. If a majority of a group's voters can still be
started, start them: it goes on by itself. If the majority is lost for good:
  1. On every survivor: quorate cluster recover --config BROKER.toml -o json > BROKER.json
  2. On one, name what is lost (--metadata, --partition TOPIC:N, --all-partitions-of TOPIC), with
     --compare for each of the others' files: it says whose copy has the highest (term, index).
  3. On the broker with the best copy: the same with --force-unclean-recovery.
docs/operate/recovery.md describes all steps."""


def _show_directory(data: Path, here: ExaminedDirectory) -> None:
    properties = here.properties
    record = {
        "directory": str(data),
        "broker": properties.node_id,
        "directory_id": properties.directory_id.hex(),
        "cluster_id": properties.cluster_id,
        "recovery": properties.recovery or "none",
        "voters": [voter.node_id for voter in properties.voters],
        "refused": [replica.node for replica in properties.abandoned],
    }
    emit_record("table", record)
    echo()
    rows = [
        {
            "group": copy.group,
            "name": copy.name,
            "voter": None if copy.offline else copy.votes(properties.replica),
            "voters": [voter.node for voter in voters_of(copy.configuration)],
            "last_term": copy.last.term,
            "last_index": copy.last.index,
            "end_offset": copy.last.offset,
            "state": f"OFFLINE: {copy.offline}" if copy.offline else "intact",
        }
        for copy in here.copies
    ]
    emit_rows("table", rows, COLUMNS)


def compared_row(each: ReplicaComparison) -> dict[str, Any]:
    """Return the comparison of one Raft group's surviving replicas as a JSON object."""
    return {
        "group": each.copy.group,
        "name": each.copy.name,
        "best_nodes": list(each.best),
        "best_term": each.best_rank[0],
        "best_index": each.best_rank[1],
        "worse": each.worse,
        "preferred_node": each.preferred,
        "voters_compared": [replica.node for replica in each.present],
        "voters_needed": each.needed,
        "majority": each.majority,
    }


def _compared_line(each: ReplicaComparison) -> str:
    if not each.best:
        return f"{each.copy.name}: none of the compared copies is intact."
    term, index = each.best_rank
    nodes = ", ".join(map(str, each.best))
    if each.majority:
        what = "a majority of its copies exists: START THOSE BROKERS, FORCE NOTHING"
    elif each.worse:
        what = f"this copy is worse (term {each.copy.last.term}, index {each.copy.last.index})"
    elif each.preferred is not None:
        what = f"this copy equals that of broker {each.preferred}, which is the one to force"
    else:
        what = "this copy is as good as any that was compared"
    return f"{each.copy.name}: best is (term {term}, index {index}), on broker {nodes}; {what}."


def _show_copies(plan: Forced, me: ReplicaId, *, done: bool) -> None:
    """Print a paragraph for each Raft group whose local replica becomes its only voter, and then
    the warnings about lost and uncommitted writes."""
    echo()
    for copy, term in zip(plan.copies, plan.terms, strict=True):
        if not copy.alone(me):
            _show_copy(copy, term, me, done=done)
    became = "became" if done else "would become"
    echo("", "MAY BE LOST: whatever the other voters acknowledged beyond what is kept. This copy")
    echo("  cannot tell how much; producers and operators were told that it was safe.")
    echo(
        "FAILED WRITES MAY APPEAR: the last entries that are kept may not have been committed. They"
    )
    echo(f"  {became} committed, also those whose producers were told that they failed.")


def _show_copy(copy: LocalReplica, term: int, me: ReplicaId, *, done: bool) -> None:
    became, kept = ("became", "kept") if done else ("would become", "would be kept")
    last = copy.last
    nodes = _nodes(voter for voter in voters_of(copy.configuration) if voter != me)
    offsets = f" (offsets below {last.offset})" if copy.topic is not None else ""
    echo(f"{copy.name}: this copy {became} the only voter, without {nodes}.")
    then = "its revisions jump" if copy.is_store else f"comes entry {last.index + 1} in term {term}"
    echo(f"  All up to term {last.term}, index {last.index}{offsets} {kept}; then {then}.")
    if not copy.votes(me):
        echo("  THIS COPY IS NO VOTER: no commit waited for it, so it may be far behind.")


def _show_salvage(data: Path, salvage: Salvage, me: ReplicaId, *, done: bool) -> None:
    copy, were = salvage.copy, "were" if done else "would be"
    echo(
        "", f"{copy.name}: this copy is damaged. Its intact records {were} saved at their offsets."
    )
    for each in salvage.fetched:
        echo(f"  FROM THE OBJECT STORE: offsets {each.base} to {each.end - 1} ({each.key})")
    for gap in salvage.lost:
        what = f"offsets {gap.base} to {gap.end - 1}"
        if gap.base == gap.end:
            what = f"unknown offsets from {gap.base} on, which new records get again"
        places = [f"{x.size} bytes at byte {x.position} of {x.path}" for x in gap.damages]
        if not places and gap in salvage.replaced:
            places = ["an abort marker takes the place of this batch"]
        echo(f"  LOST: {what} ({'; '.join(places) or 'missing from the files'})")
    if not salvage.lost:
        echo("  No record is lost.")
    for abort in salvage.aborts:
        which = f"the transaction of producer {abort.producer_id} from offset {abort.first_offset}"
        if abort.marker_offset is None:
            echo(f"  ABORTED: {which}, of which no record is left")
        else:
            echo(f"  ABORTED: {which}, by a new marker at offset {abort.marker_offset}")
    kept = "are" if done else "would be"
    echo(f"  The damaged files {kept} kept in {data / salvage.originals}, until you remove it.")
    if others := copy.others(me):
        echo(f"  USE A HEALTHY COPY INSTEAD, IF THERE IS ONE: see {_nodes(others)}.")


def _show_left_out(here: ExaminedDirectory, plan: Forced) -> None:
    """Warn of Raft groups that the operator did not select for recovery, although they have no
    majority either without the brokers that are declared lost."""
    gone = set(plan.properties.abandoned)
    forced = {copy.group for copy in plan.copies}
    names = [
        copy.name
        for copy in here.copies
        if copy.group not in forced and not copy.offline and _without_majority(copy, gone)
    ]
    if names:
        echo("", f"Not named, and without a majority when these are lost: {', '.join(names)}.")


def _without_majority(copy: LocalReplica, gone: set[ReplicaId]) -> bool:
    return any(
        sum(voter in gone for voter in voters) * 2 >= len(voters)
        for voters in (copy.configuration.voters, copy.configuration.outgoing)
        if voters
    )


def show_directories(abandoned: Iterable[ReplicaId]) -> None:
    """Print each directory's id, because its broker may already run on a new one, which stays."""
    for node, directory in abandoned:
        echo(f"  broker {node}, directory id {directory.hex()}")


def _show_split(me: ReplicaId, plan: Forced) -> None:
    if not plan.properties.abandoned:
        return
    echo("", "Abandoned: the directories with these ids. This broker refuses them.")
    show_directories(plan.properties.abandoned)
    echo("NEVER START A BROKER ON ONE OF THOSE DIRECTORIES AGAIN. TWO OF THEM CAN STILL ELECT A")
    echo("LEADER AMONG THEMSELVES, OUT OF THIS BROKER'S REACH; CLIENTS THAT FIND THEM WOULD WRITE")
    echo("INTO A CLUSTER THAT THIS ONE KNOWS NOTHING OF, AND ALL OF THAT WOULD BE LOST.")


def _show_next(data: Path, plan: Forced, report: str) -> None:
    properties = plan.properties
    echo("", f"Done, durably. {data / LOG_NAME} tells what was forced;")
    echo(f"the report is {data / report}.")
    if all(copy.alone(properties.replica) for copy in plan.copies):
        echo("Next: start this broker.")
        return
    echo("Next:")
    echo("  1. On every other survivor, before it starts:")
    echo(f"       quorate cluster recover --config BROKER.toml --follow {shell_word(report)} \\")
    echo("           --force-unclean-recovery")
    echo("  2. Start this broker, then the other survivors.")
    if any(copy.group == METADATA_GROUP for copy in plan.copies):
        echo("  3. A lost directory is replaced by a new one. A voter gets back its vote:")
        echo(*_format_command(properties))
    echo("  Partitions that were forced have one copy now, and are shown as under-replicated;")
    echo("  min.insync.replicas above 1 makes them reject writes with acks=all.")


def _format_command(properties: Properties) -> list[str]:
    voters = " ".join(f"--voter {shell_word(voter)}" for voter in properties.voters)
    recovery = f" --recovery {shell_word(properties.recovery)}" if properties.recovery else ""
    return [
        "       quorate storage format --config BROKER.toml \\",
        f"           --cluster-id {shell_word(properties.cluster_id)}{recovery} \\",
        f"           {voters}",
    ]


def followed(
    here: ExaminedDirectory, plan: Following, leader: RecoveryReport, *, done: bool
) -> dict[str, Any]:
    """Return the JSON output of `quorate cluster recover --follow`, which adapts this data
    directory to a forced recovery that was run on another broker."""
    return {
        "followed": done,
        "node_id": here.properties.node_id,
        "follows_node": leader.properties.node_id,
        "recovery": plan.properties.recovery,
        "voters": [str(voter) for voter in plan.properties.voters],
        "abandoned": [f"{node}:{directory.hex()}" for node, directory in plan.properties.abandoned],
        "retired": [copy.name for copy in plan.retired],
    }


def show_followed(
    here: ExaminedDirectory, plan: Following, leader: RecoveryReport, *, done: bool
) -> None:
    """Print the text output of `quorate cluster recover --follow`, which adapts this data directory
    to a forced recovery that was run on another broker."""
    properties = plan.properties
    will = "now" if done else "would from then on"
    echo(f"Broker {here.properties.node_id} {will}:")
    if properties.recovery != here.properties.recovery:
        voters = ", ".join(str(voter.node_id) for voter in properties.voters)
        echo(f"  belong to recovery {properties.recovery}, with the voters {voters};")
    echo(f"  refuse the former directories of {_nodes(properties.abandoned)};")
    for copy in plan.retired:
        what = "gone" if copy.topic is None else "out of service, its files kept"
        echo(
            f"  have its copy of {copy.name} (term {copy.last.term}, index {copy.last.index})"
            f" {what}"
            f": broker {leader.properties.node_id} went on without it;"
        )
    echo("  keep everything else.")
    if not done:
        echo("", "Nothing was changed. Repeat this with --force-unclean-recovery to do it.")


def _nodes(replicas: Any) -> str:
    nodes = sorted({replica.node for replica in replicas})
    return f"broker{'s' if len(nodes) != 1 else ''} {', '.join(map(str, nodes)) or 'none'}"
