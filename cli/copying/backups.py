"""Runs the operations of `quorate backup` on trio, and returns their results."""

import dataclasses
import os
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from cli.copying import running
from cli.copying.objects import BackupLocation, open_objects
from cli.copying.scratch import ScratchFile
from cli.copying.store import BrokersStore, StoreAccess, StoreRestore
from partitions.clients.copy.backup import history, layout, pruning, verification
from partitions.clients.copy.backup.cycle_result import BackupResult
from partitions.clients.copy.backup.decisions import DecisionLog
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.packed import BLOCK_ITEMS, batched
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.backup.restore_result import RestoreResult
from partitions.clients.copy.backup.summaries import PointSummary, TopicSummary
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.backup.writer import BackupWriter, cluster_id_of
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.copier import CopyCycle
from partitions.clients.copy.model import (
    BackupDamaged,
    CopyError,
    TopicSelection,
)
from partitions.clients.copy.phases import Phase
from partitions.clients.kafka import Address, Client, ClientError
from partitions.clients.kafka.security.authentication import Password
from partitions.clients.kafka.trio_sockets import TrioSockets
from partitions.clients.tools.admin.connecting import long_running, security
from partitions.clients.tools.target import Target
from partitions.protocol.errors import KafkaError
from raftlog.system.memory import trim_heap

PATIENCE_S: Final = 5.0
"""A cycle of `--follow` waits at most this long for open transactions."""


def passphrase_of(text: str | None) -> Passphrase | None:
    """Return a `Passphrase` that takes its salts and nonces from the operating system, or None if
    no text is given."""
    return None if text is None else Passphrase(text, os.urandom)


def _repository(location: BackupLocation, *, creates: bool = False) -> Repository:
    return Repository(
        open_objects(location, creates=creates), TrioSockets(running.CLIENT_ID), ScratchFile
    )


# --- create


@dataclass(frozen=True, kw_only=True)
class Backup:
    """The arguments of `quorate backup create`: which cluster to back up, where to, and with which
    options."""

    location: BackupLocation
    cluster: Target
    store: StoreAccess
    passphrase: str | None = None
    selection: TopicSelection = field(default_factory=TopicSelection)
    is_full: bool = False
    bytes_per_second: int | None = None


def _writer(backup: Backup, client: Client, lag_s: float | None = None) -> BackupWriter:
    """A follower, which has a `lag_s`, only waits for short transactions. It leaves what the others
    hold back to a later cycle."""
    patience_s = backup.cluster.patience_s if lag_s is None else min(lag_s / 12, PATIENCE_S)
    has_secret = backup.passphrase is not None
    store = BrokersStore(
        client, backup.store, with_users=has_secret, is_asked_for=not backup.selection.topics
    )
    target = BackupTarget(
        _repository(backup.location, creates=True),
        passphrase=passphrase_of(backup.passphrase),
        store=store.snapshot,
        is_full=backup.is_full,
    )
    source = ClusterSource(
        client,
        wanted=backup.selection,
        users=has_secret,
        patience_s=patience_s,
        is_thorough=lag_s is None,
    )
    return BackupWriter(
        source,
        target,
        cluster_id=partial(cluster_id_of, client),
        network=client.network,
        bytes_per_second=backup.bytes_per_second,
    )


async def create(backup: Backup) -> BackupResult:
    """Run one backup cycle."""
    with running.client_of(backup.cluster) as client:
        writer = _writer(backup, client)
        done = await running.beside(writer.cycle(), running.tell_progress(writer.sentence))
        return writer.result(done, backup.selection, waits=True)


async def follow(
    backup: Backup,
    *,
    lag_s: float,
    metrics: Address | None,
    on_point: Callable[[BackupResult], None],
    on_trouble: Callable[[str], None],
) -> None:
    """Make recovery points until the process is stopped.

    A cycle begins three times per `lag_s`. So the backup stays within that lag as long as a cycle
    takes at most half of it.
    """
    with running.client_of(long_running(backup.cluster, may_end=True)) as client:
        await client.brokers()  # a wrong address or password is no outage to wait for
        copier = _writer(backup, client, lag_s)

        def on_cycle(done: CopyCycle | ClientError | CopyError) -> None:
            if isinstance(done, CopyCycle):
                on_point(copier.result(done, backup.selection, waits=False))
            else:
                on_trouble(f"no recovery point, trying again: {done}")
            trim_heap()  # Otherwise the process stays as large as in its busiest cycle.

        def sentence() -> str | None:
            behind_s = copier.progress.lag_s(client.network.wall_ms())
            late = f"the backup is {behind_s:.0f} s behind, more than --max-lag"
            step = running.progress_of(copier, client.network.now_s())
            parts = [late if behind_s > lag_s else None, step]
            return "; ".join(filter(None, parts))

        await running.beside(
            running.until_stopped(),
            running.serve_metrics(copier, metrics),
            copier.follow(lag_s / 3, on_cycle),
            running.tell_progress(sentence),
        )


# --- list, verify, prune


async def points(location: BackupLocation, limit: int) -> Iterable[PointSummary]:
    """Return a summary of each of the newest `limit` recovery points, or of all if it is 0, oldest
    first."""
    repository, phase = _repository(location), Phase()
    rows = repository.packed(PointSummary)
    new_rows: list[PointSummary] = []

    def visit(key: str, point: RecoveryPoint | BackupDamaged) -> None:
        new_rows.append(PointSummary.of(key, point))

    async def read() -> None:
        keys = await history.point_keys(repository, limit)
        phase.begin(history.READING, len(keys))
        for some in batched(keys, BLOCK_ITEMS):
            await history.each_point(repository, some, visit, phase)
            rows.extend(new_rows)
            new_rows.clear()

    await running.beside(read(), running.tell_progress(phase.sentence))
    return rows


async def topics(location: BackupLocation, on_damage: Callable[[str], None]) -> list[TopicSummary]:
    """Return a summary of each topic in the newest recovery point, and of each deleted topic that
    can still be restored."""
    repository = _repository(location)
    newest: RecoveryPoint | BackupDamaged | None
    newest = await history.point_or_damage(repository, (await history.point_keys(repository, 1))[0])
    if isinstance(newest, BackupDamaged):
        backup = history.RecoveryPoints(repository, await history.point_keys(repository))
        newest = await backup.first_intact(reversed(range(len(backup.keys))), on_damage)
    if newest is None:
        raise BackupDamaged("no recovery point can be read")
    oldest = (await DecisionLog(repository).read()).oldest_point
    rows = [TopicSummary.of(topic, newest) for topic in newest.description.topics]
    deleted = {each.id: each.last_point for each in newest.deleted if each.last_point >= oldest}
    left_out = {each.id for each in newest.deleted if each.is_left_out}

    def visit(key: str, point: RecoveryPoint | BackupDamaged) -> None:
        if isinstance(point, BackupDamaged):
            on_damage(str(point))
            return
        own = [topic for topic in point.description.topics if deleted.get(topic.id) == key]
        rows.extend(
            [
                TopicSummary.of(topic, point, is_deleted=True, is_left_out=topic.id in left_out)
                for topic in own
            ]
        )

    last_points, phase = sorted({*deleted.values()}), Phase()
    phase.begin(history.READING, len(last_points))
    work = history.each_point(repository, last_points, visit, phase)
    await running.beside(work, running.tell_progress(phase.sentence))
    return sorted(rows, key=lambda row: (row.topic, row.time))


async def verify(
    location: BackupLocation, passphrase: str | None, rate: int | None
) -> verification.Verified:
    """Read and check every object that the backup's recovery points need."""
    sizes, phase = [0], Phase()
    work = verification.verify(
        _repository(location),
        passphrase=passphrase_of(passphrase),
        bytes_per_second=rate,
        on_progress=lambda size: sizes.__setitem__(0, size),
        phase=phase,
    )

    def sentence() -> str | None:
        if not sizes[0]:
            return phase.sentence()
        return f"{phase.sentence()}; {sizes[0] / 1e6:,.1f} MB are verified"

    return await running.beside(work, running.tell_progress(sentence))


async def prune(
    location: BackupLocation,
    *,
    older_than_ms: int | None,
    keep: int,
    dry_run: bool,
    drops_left_out: bool = False,
) -> pruning.Pruned:
    """Remove old recovery points and the objects that only they need, and return a summary."""
    objects = open_objects(location)
    repository = Repository(objects, TrioSockets(running.CLIENT_ID), ScratchFile)
    before_ms = None if older_than_ms is None else repository.network.wall_ms() - older_than_ms
    phase = Phase()
    work = pruning.prune(
        repository,
        before_ms=before_ms,
        keep=keep,
        drops_left_out=drops_left_out,
        dry_run=dry_run,
        phase=phase,
    )
    found = await running.beside(work, running.tell_progress(phase.sentence))
    is_versioned: bool | None = False
    if found.bytes:
        for marker in (await repository.listed(layout.SOURCES))[:1]:
            is_versioned = await objects.is_versioned(marker.key)
    if is_versioned is not False:
        reason = "the bucket has versioning:" if is_versioned else "with versioning,"
        found.notices.append(
            f"{reason} {found.bytes:,} bytes stay until a rule expires noncurrent versions"
        )
    return found._replace(bytes=0, noncurrent_bytes=found.bytes) if is_versioned else found


# --- restore


async def restore(
    location: BackupLocation,
    cluster: Target,
    *,
    choice: RestoreSelection,
    options: RestoreOptions,
    store: StoreAccess,
    dry_run: bool,
    on_interrupted: Callable[[], None] = lambda: None,
) -> RestoreResult:
    """Restore a backup into a cluster. `on_interrupted` is called if an error ends the restore
    after it has begun to change the cluster."""
    with running.client_of(cluster) as client:
        options = dataclasses.replace(
            options, credentials=_credentials(cluster), matching=_matching
        )
        present = None if store.is_left_out else StoreRestore(client, store, options.passphrase)
        work = BackupRestore(_repository(location), client, choice, options, present)
        try:
            progress = running.tell_progress(work.sentence)
            return await running.beside(work.run(dry_run=dry_run), progress)
        except Exception:
            if work.is_writing:
                on_interrupted()
            raise


def _credentials(cluster: Target) -> tuple[str, str] | None:
    authenticator = security(cluster).authenticator
    return (
        (authenticator.user, authenticator.password)
        if isinstance(authenticator, Password)
        else None
    )


def _matching(pattern: str, names: Collection[str]) -> Collection[str]:
    from partitions.broker.api.framework import (
        topic_patterns,  # This loads all of the broker's handlers.
    )

    try:
        return topic_patterns.matching(pattern, names)
    except KafkaError:
        return names
