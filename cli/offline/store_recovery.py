"""`quorate meta recover` makes a surviving replica the only Raft voter of the key-value store,
after a majority of its members is permanently lost."""

import json
from collections.abc import Sequence
from pathlib import Path
from random import SystemRandom
from typing import NamedTuple

from cli.offline.recovery import read_report, refuse_comparison
from cli.offline.recovery_text import compared_row, show_directories
from cli.terminal.output import echo, emit_json, emit_record
from metadata.cluster.quorum.groups import STORE_GROUP
from partitions.broker import recover
from partitions.broker.recover import ExaminedDirectory, Forced, LocalReplica, RecoveryReport
from partitions.broker.recover.metadata_log import image_of
from partitions.broker.recover.store import NO_COPY, copy_of_store
from partitions.clients.tools.errors import PreconditionFailed
from raftlog.core.membership import voters_of
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.peer_addresses import read_addresses
from raftlog.host.service import WAL_SEGMENT_BYTES
from raftlog.types import METADATA_GROUP


class StoreRecoveryOptions(NamedTuple):
    """The options of `quorate meta recover`. `reports` are the files of `--compare`."""

    reports: Sequence[Path]
    accept_worse: bool
    empty: bool
    forced: bool
    bump_revision: int | None = None


def recover_store(
    data: Path,
    part_bytes: int,
    choice: StoreRecoveryOptions,
    wall_ms: int,
    digits: bytes,
    output: str,
) -> None:
    """Make the key-value store's replica in the directory `data` its only voter if `choice.forced`
    is true, and otherwise only show what would change.

    The caller must have locked the directory. `digits` are 8 random bytes, from which a unique id
    for this recovery is made.
    """
    fs = OsFileSystem(data)
    here = recover.examine(fs, part_bytes)
    copy, me = copy_of_store(here), here.properties.replica
    in_broker = any(each.group == METADATA_GROUP for each in here.copies)
    mine = RecoveryReport(
        here.properties, here.copies if copy is not NO_COPY else (*here.copies, copy)
    )
    others = [(str(path), read_report(path)) for path in choice.reports]
    compared = recover.compare(mine, others, [copy.group])
    plan, report = None, None
    if choice.forced or choice.empty or others or output != "json" or _is_usable(copy, here):
        _check_data(fs, copy, choice, in_broker=in_broker, best_index=compared[0].best_rank[1])
        noun = "broker" if in_broker else "member"
        refuse_comparison(compared, others, accept_worse=choice.accept_worse, noun=noun)
        plan = None if copy.alone(me) else _plan(fs, here, copy, others, choice, digits)
    if choice.forced and plan is not None:
        mine = RecoveryReport(plan.properties, mine.copies, (copy.group,))
        report = recover.keep_report(fs, wall_ms, json.dumps(recover.encode_report(mine, plan)))
        size = part_bytes if in_broker else WAL_SEGMENT_BYTES
        recover.force(
            fs,
            plan,
            wall_ms,
            part_bytes=size,
            random=SystemRandom(),
            bump_revision=choice.bump_revision,
        )
    if output == "json":
        emit_json({**recover.encode_report(mine, plan), "compared": [compared_row(compared[0])]})
    else:
        _show(data, here, copy, plan, report, choice.bump_revision)


def _is_usable(copy: LocalReplica, here: ExaminedDirectory) -> bool:
    """Return whether the key-value store could be recovered from this replica, because it has log
    entries and is a voter.

    For any other replica, the command still prints its JSON report, so that other survivors can use
    it with --compare.
    """
    return bool(copy.last.index) and copy.votes(here.properties.replica)


def _check_data(
    fs: OsFileSystem,
    copy: LocalReplica,
    choice: StoreRecoveryOptions,
    *,
    in_broker: bool,
    best_index: int,
) -> None:
    problem = ""
    if choice.empty and not in_broker:
        problem = "--empty is for a broker that has run; elsewhere, use an empty directory"
    elif choice.empty and best_index:
        problem = "--empty would discard data: the store has some, here or on a compared broker"
    elif choice.empty and image_of(fs).store_founders == ():
        problem = "this cluster has never had a store: set store.listener, which creates one"
    elif not choice.empty and not copy.last.index and not copy.offline:
        problem = "this directory has no data of a store: use another survivor's"
        problem += ". If there is none, --empty creates a new store" if in_broker else ""
    if problem:
        raise PreconditionFailed(problem)


def _plan(
    fs: OsFileSystem,
    here: ExaminedDirectory,
    copy: LocalReplica,
    others: Sequence[tuple[str, RecoveryReport]],
    choice: StoreRecoveryOptions,
    digits: bytes,
) -> Forced:
    return recover.plan(
        here.properties,
        [copy],
        [other.properties.replica for _, other in others],
        accept_worse=choice.accept_worse or choice.empty,
        digits=digits,
        address=read_addresses(fs).get(here.properties.node_id, ""),
    )


def _show(
    data: Path,
    here: ExaminedDirectory,
    copy: LocalReplica,
    plan: Forced | None,
    report: str | None,
    bump: int | None,
) -> None:
    in_broker = copy.group == STORE_GROUP
    record = {
        "directory": str(data),
        "broker" if in_broker else "member": here.properties.node_id,
        "voters": [voter.node for voter in voters_of(copy.configuration)],
        "last_term": copy.last.term,
        "last_index": copy.last.index,
    }
    emit_record("table", record)
    if plan is None:
        echo("", "Nothing to do: this copy is the only voter already. Just start it.")
        return
    became = "would become" if report is None else "became"
    revisions = "far higher revisions" if bump is None else f"its revision raised by {bump}"
    echo("", f"This copy {became} the only voter, with {revisions}.")
    if bump is not None:
        echo("LOCK TOKENS CAN REPEAT if the old store, or another recovery of it, got further.")
    echo("MAY BE LOST: acknowledged writes that only the other voters had.")
    echo("FAILED WRITES MAY APPEAR: all entries of this copy count as committed.")
    if copy.last.index:
        echo("Users and roles are this copy's, maybe former ones: `quorate meta auth status`.")
    else:
        echo("THE NEW STORE HAS NO USERS, AND NO AUTHENTICATION: `quorate meta auth enable`.")
    if not in_broker:
        echo("NEVER START THE OTHER MEMBERS' DIRECTORIES AGAIN: they are another store.")
    elif lost := sorted({*plan.properties.abandoned} - {*here.properties.abandoned}):
        echo("ABANDONED, WITH THEIR PARTITIONS: the directories with these ids.")
        show_directories(lost)
        echo("  Never start them again. For one that still runs, give its --compare.")
    else:
        echo("The store's copies on other brokers are overwritten by this one.")
    if report is None:
        echo(
            "",
            "Nothing was changed. If a majority of the voters can still be started, do that. "
            "Else repeat this",
            "with --force-unclean-recovery, on one survivor only.",
        )
    elif in_broker:
        echo("", f"Done; the report is {data / report}. Start this broker.")
        echo("The store gets the other voters by itself, after `quorate cluster upgrade`.")
    else:
        echo("", f"Done. Start this member at {plan.properties.voters[0].address}.")
        echo("Then add others, with empty directories: `quorate meta member add`.")
