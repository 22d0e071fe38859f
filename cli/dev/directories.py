"""Prepares the brokers' directories: configuration files, and formatting on the first start."""

from collections.abc import Collection, Mapping
from pathlib import Path

from cli.dev import plan as plans
from cli.dev import security
from cli.dev.plan import BrokerPlan, DevPlan
from metadata.cluster.records import FirstUser
from metadata.cluster.settings.tiering.url import ObjectStoreUrl
from metadata.input.text import shell_word
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import note
from partitions.clients.tools.provisioning import small_disks
from partitions.clients.tools.provisioning.formatting import format_directory
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import FILE_NAME, Properties, Voter, read_properties
from raftlog.errors import Misconfigured

BUCKET = "bucket"
TIERING_INTERVAL_MS = 1000
"""Tiering runs often, so that somebody who tries tiered storage sees it work at once."""


def prepare(
    plan: DevPlan,
    kept_in: Path,
    *,
    fsync: bool,
    tiered: bool = False,
    of_test: Mapping[str, str] | None = None,
) -> dict[int, str]:
    """Write a settings file for each broker of a dev cluster, and format the data directories that
    have never been formatted.

    Return, by broker id, why a broker cannot be started. `kept_in` is the file that stores the
    cluster's layout (`plan`). It is updated to record which directories are formatted. `of_test`
    has the settings that a test has given to the pytest fixture.
    """
    of_disk = _disk_settings(plan, kept_in.parent, of_test or {})
    voters = tuple(
        Voter(broker.id, broker.directory, broker.peer.host, broker.peer.port)
        for broker in plan.voters
    )
    users = security.prepare(plan) if plan.secure else ()
    of_store = _store_settings(kept_in.parent / BUCKET, wanted=tiered)
    recovery = _common_recovery(plan)
    refused = {}
    for broker in plan.brokers:
        broker.config.parent.mkdir(parents=True, exist_ok=True)
        wanted = plans.settings(broker, len(plan.brokers), fsync=fsync) | of_store | of_disk
        if plan.secure:
            wanted |= security.broker_settings(broker)
        broker.config.write_text(plans.toml({**wanted, **(of_test or {})}), encoding="utf-8")
        if of_test:
            from partitions.clients.tools.provisioning import fixture_settings

            fixture_settings.check(of_test, broker.config)
        identity = Properties(
            plan.cluster_id, broker.id, broker.directory, voters, recovery=recovery
        )
        try:
            _make(broker, identity, users if broker in plan.voters else ())
        except Failed as error:
            refused[broker.id] = error.message
    # The plan is saved last, so a directory that it records did exist. If one is missing later, it
    # was lost, and formatting it again would let its broker vote without its data.
    made = [broker.id for broker in plan.brokers if broker.id not in refused]
    plans.save(plan.with_formatted(made), kept_in)
    return refused


def _disk_settings(plan: DevPlan, root: Path, of_test: Mapping[str, str]) -> dict[str, int]:
    """Return the settings for a small disk. Raises PreconditionFailed if a new cluster cannot fit.

    One that has data starts anyway, so that its topics can be read or deleted.
    """
    nodes = len(plan.brokers)
    settings, shortage = small_disks.fit(root, nodes, plans.WAL_SEGMENT_BYTES, of_test)
    if shortage and not any(broker.formatted for broker in plan.brokers):
        raise shortage
    if shortage:
        note(f"quorate: warning: the brokers may refuse writes: {shortage.reason}")
    return settings


def _store_settings(folder: Path, *, wanted: bool) -> dict[str, str | int | bool]:
    """Return the settings for tiered storage, if it is wanted or the cluster has used it before."""
    if wanted:
        folder.mkdir(exist_ok=True)
    if not folder.is_dir():
        return {}
    return {
        "remote.log.storage.url": str(ObjectStoreUrl("file", "", str(folder))),
        "remote.log.manager.task.interval.ms": TIERING_INTERVAL_MS,
    }


def is_lost(broker: BrokerPlan) -> bool:
    """Return whether a broker's data directory was formatted before and is now missing or empty."""
    return broker.formatted and not (broker.data / FILE_NAME).exists()


def about_lost(plan: DevPlan, refused: Collection[int]) -> list[str]:
    """Return a list with one message that explains why missing data directories of a dev cluster
    are not recreated, or an empty list if none is missing.

    `refused` has the ids of all brokers that are not started. `plan` need not record the
    directories that `prepare` has just formatted.
    """
    lost = [broker for broker in plan.brokers if broker.id in refused and is_lost(broker)]
    if not lost:
        return []
    left = sum(voter.id not in refused for voter in plan.voters)
    fate = (
        "the other voters are a majority, and hold what their topics' copies acknowledged"
        if left >= plan.majority
        else "data that only the lost directories had is gone, and docs/operate/recovery.md "
        "explains how to recover from a remaining copy (`quorate cluster recover`)"
    )
    return [
        "a lost data directory is not created again: its broker would vote as if it still had "
        f"the lost data. Put it back if it was moved; {fate}. To start a new cluster, use "
        "another --data-dir"
    ]


def _make(broker: BrokerPlan, identity: Properties, users: tuple[FirstUser, ...]) -> None:
    """Format a broker's data directory with the meta.properties `identity`, unless it has them
    already.

    Raises Failed if the directory has other properties, or was formatted before and is now gone.
    """
    if broker.data.exists() and not broker.data.is_dir():
        raise Failed(
            f"{broker.data} should be its data directory, but is a file: put the directory back "
            "if it was moved, or start a new cluster in another --data-dir"
        )
    if is_lost(broker):
        raise Failed(f"its data directory {broker.data} was formatted before and is gone or empty")
    _refuse_recovered(broker, identity)
    format_directory(broker.data, identity, ignore_formatted=True, users=users)


def _properties(broker: BrokerPlan) -> Properties | None:
    """Read a broker's meta.properties, or return None if the file is missing or unreadable.

    An unreadable file is reported later, by the attempt to format the directory.
    """
    if not (broker.data / FILE_NAME).exists():
        return None
    try:
        return read_properties(OsFileSystem(broker.data))
    except Misconfigured, OSError:
        return None


def _common_recovery(plan: DevPlan) -> str:
    """Return the recovery id in the brokers' meta.properties if they all agree, or else an empty
    string.

    `quorate cluster recover --restored-as` writes this id when directories are restored from disk
    snapshots.
    """
    ids = {found.recovery for found in map(_properties, plan.brokers) if found}
    return ids.pop() if len(ids) == 1 else ""


def _refuse_recovered(broker: BrokerPlan, identity: Properties) -> None:
    """Raise Failed if `quorate cluster recover` has changed the broker's data directory so that
    `quorate dev` cannot start it.

    A forced recovery changes the voters, so the dev cluster's stored layout no longer applies. A
    restore from snapshots (`--restored-as`) keeps the voters, and is accepted once it has been run
    on every broker's directory.
    """
    found = _properties(broker)
    if found is None:
        return
    if found.abandoned or (found.recovery and found.voters != identity.voters):
        raise Failed(
            f"its data directory {broker.data} was recovered by force, and `quorate dev` only "
            "knows the cluster before that. Keep the directory, and start the broker with "
            f"`quorate broker start --config {shell_word(broker.config)}`"
        )
    if found.recovery != identity.recovery:
        raise Failed(
            f"its data directory {broker.data} has the recovery id {found.recovery}, which not all "
            "brokers have. Stop the cluster, and run `quorate cluster recover --restored-as` with "
            "the same name on the data directory of every broker"
        )
