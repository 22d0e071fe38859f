"""`quorate cluster recover` forces an unclean recovery after the permanent loss of a majority."""

import os
import secrets
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.input.help_texts import examples
from cli.input.paths import InputFile, UserPath
from cli.shared_options import dry_run_option, output_option
from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed

if TYPE_CHECKING:
    from cli.offline.recovery import GroupSelection

EPILOG = examples(
    "quorate cluster recover --config broker3.toml --metadata --partition orders:0 "
    "--compare 4.json",
    "# On each broker of a cluster that is restored from volume snapshots:",
    "quorate cluster recover --config broker3.toml --restored-as 2026-03-14",
    "# Add --force-unclean-recovery to apply it. docs/operate/recovery.md is the runbook.",
)


@dataclass(frozen=True, slots=True)
class DataDirectory:
    """A stopped broker's data directory, with the settings that offline commands need to open it.

    `data` is its path, and `part_bytes` the size of a write-ahead log segment. `settings` has the
    broker's settings, and is empty unless --config was given. `other_workers` has the further
    directories of the machine, for a command that works on all of them.
    """

    data: Path
    part_bytes: int
    settings: Mapping[str, str] = field(default_factory=dict)
    other_workers: tuple[Path, ...] = ()


@click.command(epilog=EPILOG)
@click.option(
    "--config",
    type=InputFile(),
    help="The settings file of the stopped broker; log.dirs, wal.part.bytes and the object "
    "store's settings are read.",
)
@click.option(
    "--data-dir",
    type=UserPath(exists=True, file_okay=False),
    help="The stopped broker's data directory, instead of --config.",
)
@click.option(
    "--metadata", is_flag=True, help="Select the metadata quorum, and the brokers' store."
)
@click.option(
    "--partition",
    "partitions",
    multiple=True,
    metavar="TOPIC:N",
    help="Select a partition. May be repeated.",
)
@click.option(
    "--all-partitions-of",
    "topics",
    multiple=True,
    metavar="TOPIC",
    help="Select all partitions of a topic that have a copy here.",
)
@click.option(
    "--compare",
    "reports",
    multiple=True,
    type=InputFile(),
    help="A file with this command's --output json from another surviving broker. Repeat it for "
    "every survivor. This prevents forcing a copy that is behind another one, and abandoning "
    "survivors.",
)
@click.option(
    "--accept-worse-copy",
    is_flag=True,
    help="Force this copy although another survivor's is more up to date, or although it is not "
    "a voter.",
)
@click.option(
    "--accept-missing-objects",
    is_flag=True,
    help="Drop the damaged records of a tiered partition if their copy in the object store cannot "
    "be read.",
)
@click.option(
    "--follow",
    "leader",
    type=InputFile(),
    help="Follow a recovery that was forced on another broker, given its report "
    "(recovery-TIME.json in its directory). This broker's old copies of the recovered groups "
    "are taken out of service.",
)
@click.option(
    "--restored-as",
    "restore_name",
    metavar="NAME",
    help="Prepare this directory for a restore of the whole cluster from volume snapshots; with "
    "--config, those of all workers of the machine. Choose a new name for each restore, and give "
    "the same one on every broker.",
)
@click.option(
    "--force-unclean-recovery",
    "forced",
    is_flag=True,
    help="Apply the recovery. RECORDS THAT ONLY THE LOST COPIES HAD ARE LOST, ACKNOWLEDGED OR "
    "NOT. Without this option nothing is changed.",
)
@dry_run_option("Change nothing, even with --force-unclean-recovery.")
@output_option
def recover(
    config: Path | None,
    data_dir: Path | None,
    metadata: bool,
    partitions: tuple[str, ...],
    topics: tuple[str, ...],
    reports: tuple[Path, ...],
    accept_worse_copy: bool,
    leader: Path | None,
    forced: bool,
    dry_run: bool,
    output: str,
    accept_missing_objects: bool = False,
    restore_name: str | None = None,
) -> None:
    """Recover partitions or the metadata after a majority of replicas is permanently lost.

    It works on the data directory of one stopped broker, and only on the Raft groups that you
    select: partitions, or the metadata quorum. This broker's copy becomes the only voter of each.
    Without --force-unclean-recovery it only shows what would change and what may be lost. If you
    select nothing, it lists the copies in this directory.

    A damaged partition that has no healthy copy keeps all its intact records at their offsets.
    Damaged batches are fetched from the object store, or else dropped and reported. A transaction
    that has lost its marker is aborted. The damaged files are kept until you remove them.

    If a majority of a group's replicas still exists, don't use this command: start those brokers.

    With --restored-as, it instead prepares a directory that was restored from a volume snapshot. Do
    that for every broker before you start any; you can then start them in any order.
    """
    from cli.offline import recovery

    forced = forced and not dry_run
    data_directory = data_directory_of(config, data_dir, all_workers=restore_name is not None)
    choice = recovery.GroupSelection(
        metadata, partitions, topics, accept_worse_copy, forced, accept_missing_objects
    )
    if restore_name is not None:
        if choice.named or reports or leader or accept_worse_copy or accept_missing_objects:
            raise Invalid(
                "--restored-as prepares all groups of the directory, and needs no reports: use it "
                "without selected groups, --compare, --follow and the --accept options"
            )
        _restore(data_directory, restore_name, forced=forced, output=output)
        return
    _check_usage(choice, reports, leader)
    with machine_errors(data_directory.data), locked(data_directory.data):
        session = recovery.RecoverySession(
            data_directory.data,
            data_directory.part_bytes,
            int(time.time() * 1000),
            output,
            data_directory.settings,
        )
        digits = secrets.token_bytes(8)
        if leader is not None:
            session.follow(leader, forced=forced)
        else:
            session.recover(choice, reports, digits)


def _restore(directory: DataDirectory, name: str, *, forced: bool, output: str) -> None:
    """Prepare the directory and those of its other workers. All are locked and examined before any
    is changed."""
    from cli.offline import restoring

    restoring.check_name(name)
    for path in directory.other_workers:
        if not os.path.isdir(path):
            raise PreconditionFailed(
                f"broker.workers: there is no directory {path}. Is its volume mounted? If it has "
                "no snapshot, prepare the others one by one with --data-dir, and treat it as a "
                "lost disk"
            )
    plans = []
    with ExitStack() as locks:
        for data in (directory.data, *directory.other_workers):
            with machine_errors(data):
                locks.enter_context(locked(data))
                plans.append(restoring.plan_directory(data, name, directory.part_bytes))
        if forced:
            for plan in plans:
                with machine_errors(plan.data):
                    restoring.restore_directory(plan, directory.part_bytes, int(time.time() * 1000))
    restoring.report(plans, forced=forced, output=output)


def _check_usage(choice: GroupSelection, reports: tuple[Path, ...], leader: Path | None) -> None:
    if leader is not None and (choice.named or reports or choice.accept_worse):
        raise Invalid(
            "--follow takes the groups from the report: use it without selected groups and "
            "--compare"
        )
    if leader is None and choice.forced and not choice.named:
        raise Invalid(
            "--force-unclean-recovery needs selected groups: add --metadata, --partition TOPIC:N "
            "or --all-partitions-of TOPIC"
        )


def data_directory_of(
    config: Path | None, data_dir: Path | None, *, all_workers: bool = False
) -> DataDirectory:
    """Return the data directory that --config or --data-dir names. Exactly one must be given.

    With `all_workers`, --config stands for the whole machine. Otherwise a note names the
    directories that are skipped.
    """
    from cli.broker_settings import load
    from cli.offline.workers import note_skipped_workers, other_workers
    from raftlog.wal.wal import WAL_SEGMENT_BYTES

    if (config is None) == (data_dir is None):
        raise Invalid("give either --config or --data-dir")
    if data_dir is not None:
        _refuse_dev_folder(data_dir)
        note_skipped_workers(data_dir)
        return DataDirectory(data_dir, WAL_SEGMENT_BYTES)
    settings = load(config, ())
    data = Path(settings.text("log.dirs"))
    if not data.is_dir():
        raise PreconditionFailed(f"log.dirs: there is no directory {data}")
    if not all_workers:
        note_skipped_workers(data)
    others = other_workers(data, settings.integer("broker.workers")) if all_workers else ()
    return DataDirectory(data, settings.integer("wal.part.bytes"), settings.static, tuple(others))


def _refuse_dev_folder(folder: Path) -> None:
    """Refuse a folder of `quorate dev`, which holds a whole cluster and not one broker's data."""
    from cli.dev import plan as plans

    if os.path.isfile(folder / plans.PLAN_FILE):  # Path.is_file raises if access is denied.
        brokers = plans.load(folder / plans.PLAN_FILE).brokers
        raise PreconditionFailed(
            f"{folder} holds a whole cluster of `quorate dev`. Give the data directory of one "
            f"broker at a time: {', '.join(str(broker.data) for broker in brokers)}"
        )


@contextmanager
def locked(data: Path, *, writes_pid: bool = True) -> Iterator[None]:
    """Hold the lock of a data directory, so that no broker or member can run on it meanwhile."""
    from raftlog.disk.fs import OsFileSystem
    from raftlog.disk.properties import DirectoryLock, read_properties

    read_properties(OsFileSystem(data))  # first, so that no other directory gets a lock file
    with DirectoryLock(data, writes_pid=writes_pid):
        yield


@contextmanager
def machine_errors(data: Path) -> Iterator[None]:
    """Convert errors from reading or writing the data directory into Failed errors that name it."""
    from raftlog.errors import CorruptLog, DiskFailed, Inaccessible, Misconfigured

    try:
        yield
    except (Misconfigured, Inaccessible) as error:
        raise PreconditionFailed(f"{data}: {error}") from error
    except CorruptLog as error:
        from metadata.store.host.salvage import advice_on_interrupted_write

        if advice := advice_on_interrupted_write(data):
            raise PreconditionFailed(f"{data}: {advice}") from error
        raise PreconditionFailed(
            f"{data}: its write-ahead log cannot be trusted, so nothing can be recovered from it: "
            f"{error}"
        ) from error
    except (DiskFailed, OSError) as error:
        raise Failed(f"{data}: {error}") from error
