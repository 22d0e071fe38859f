"""Implements the operations of `quorate backup`. Each returns the data that the command also prints
as JSON."""

import dataclasses
import os
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from cli.copying import running
from cli.copying.objects import BackupLocation, open_objects
from cli.copying.scratch import ScratchFile
from cli.copying.store import BrokersStore, StoreAccess
from metadata.input.dates import iso
from partitions.clients.copy.backup import history, layout, pruning, verification
from partitions.clients.copy.backup.decisions import DecisionLog
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.files import STORE, USERS
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.loss_warnings import offsets_of
from partitions.clients.copy.backup.packed import BLOCK_ITEMS, batched
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.backup.writer import BackupWriter, cluster_id_of
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.comparison import CopyComparison
from partitions.clients.copy.copier import CopyCycle
from partitions.clients.copy.findings import (
    CopyFinding,
    Cure,
    FindingKind,
    difference,
    notice,
    some_of,
)
from partitions.clients.copy.model import (
    BackupDamaged,
    CopyError,
    CopyFault,
    OffsetSpan,
    SourceTopic,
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

Document = dict[str, Any]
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


def _faults(faults: list[CopyFault]) -> list[Document]:
    return [msgspec.to_builtins(each) | {"message": str(each)} for each in faults]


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


class _Writer:
    def __init__(self, backup: Backup, client: Client, lag_s: float | None = None) -> None:
        """A follower, which has a `lag_s`, only waits for short transactions. It leaves what the
        others hold back to a later cycle."""
        self._waits = lag_s is None
        patience_s = backup.cluster.patience_s if lag_s is None else min(lag_s / 12, PATIENCE_S)
        self._selection = backup.selection
        has_secret = backup.passphrase is not None
        store = BrokersStore(
            client, backup.store, with_users=has_secret, is_asked_for=not backup.selection.topics
        )
        self.target = BackupTarget(
            _repository(backup.location, creates=True),
            passphrase=passphrase_of(backup.passphrase),
            store=store.snapshot,
            is_full=backup.is_full,
        )
        self._source = ClusterSource(
            client,
            wanted=backup.selection,
            users=has_secret,
            patience_s=patience_s,
            is_thorough=self._waits,
        )
        self.copier = BackupWriter(
            self._source,
            self.target,
            cluster_id=partial(cluster_id_of, client),
            network=client.network,
            bytes_per_second=backup.bytes_per_second,
        )

    def document(self, done: CopyCycle, size: int) -> Document:
        cycles, description = self.target.cycles, done.description
        point = cycles.point if done.is_finished else None
        damage, cycles.damage = cycles.damage, []
        gaps, self.target.gaps = self.target.gaps, []
        comparison = self.copier.compare(done) if point else CopyComparison([])
        names = [
            *[topic.name for topic in description.topics],
            *description.left_out,
            *description.unreadable,
        ]
        held_back = [f"{t.name}-{number}" for t in description.topics for number in t.watermarks]
        notices = [f"an open transaction holds back the end of {some_of(held_back)}"] * (
            bool(held_back) and not self._waits
        )
        return {
            "time": None if point is None else iso(point.description.taken_ms),
            "cluster_id": done.description.cluster_id,
            **_contents(point),
            "store_failed": self.target.store_failed,
            "bytes": size,
            "faults": _faults(done.faults),
            "damage": damage,
            "gaps": _faults(gaps),
            "unauthorized": point.description.unauthorized if point else [],
            "differences": [*comparison.differences, *self._selection.unmatched(names)],
            "notices": [*done.notices, *[str(f) for f in done.faults if f.is_cured], *notices],
            "held_back": [
                {"topic": topic, "partition": number, "offset": end}
                for (topic, number), end in sorted(self._source.held_back.items())
            ],
            "left_out": description.left_out,
            "compared": comparison.counts(),
        }


def _contents(point: RecoveryPoint | None) -> Document:
    topics = [] if point is None else point.description.topics
    return {
        "topics": len(topics),
        "partitions": sum([len(topic.partitions) for topic in topics]),
        "offsets": sum(map(offsets_of, topics)),
        "groups": 0 if point is None else len(point.description.groups),
        "users": point is not None and USERS in point.files,
        "store": point is not None and STORE in point.files,
        "omitted": [] if point is None else point.description.omitted,
    }


async def create(backup: Backup) -> Document:
    """Run one backup cycle, and return a summary of its recovery point."""
    with running.client_of(backup.cluster) as client:
        writer = _Writer(backup, client)
        progress = running.tell_progress(writer.copier.sentence)
        done = await running.beside(writer.copier.cycle(), progress)
        return writer.document(done, writer.copier.progress.bytes)


async def follow(
    backup: Backup,
    *,
    lag_s: float,
    metrics: Address | None,
    on_point: Callable[[Document], None],
    on_trouble: Callable[[str], None],
) -> None:
    """Make recovery points until the process is stopped.

    A cycle begins three times per `lag_s`. So the backup stays within that lag as long as a cycle
    takes at most half of it.
    """
    with running.client_of(long_running(backup.cluster, may_end=True)) as client:
        await client.brokers()  # a wrong address or password is no outage to wait for
        writer = _Writer(backup, client, lag_s)
        copier = writer.copier

        def on_cycle(done: CopyCycle | ClientError | CopyError) -> None:
            if isinstance(done, CopyCycle):
                on_point(writer.document(done, done.bytes))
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


async def points(location: BackupLocation, limit: int) -> Iterable[Document]:
    """Return a summary of each of the newest `limit` recovery points, or of all if it is 0, oldest
    first."""
    repository, phase = _repository(location), Phase()
    rows = repository.packed(Document)
    new_rows: list[Document] = []

    def visit(key: str, point: RecoveryPoint | BackupDamaged) -> None:
        new_rows.append(_point(key, point))

    async def read() -> None:
        keys = await history.point_keys(repository, limit)
        phase.begin(history.READING, len(keys))
        for some in batched(keys, BLOCK_ITEMS):
            await history.each_point(repository, some, visit, phase)
            rows.extend(new_rows)
            new_rows.clear()

    await running.beside(read(), running.tell_progress(phase.sentence))
    return rows


def _point(key: str, point: RecoveryPoint | BackupDamaged) -> Document:
    if isinstance(point, BackupDamaged):
        cluster_id, contents = None, _contents(None)
        state, problems = "damaged", [str(point)]
    else:
        cluster_id, contents = point.description.cluster_id, _contents(point)
        problems = [*[str(f) for f in point.faults if not f.is_cured], *point.description.denied]
        problems += point.description.unauthorized
        problems += verification.held_back(point.description)
        state = "faults" if problems else "ok"
    return {
        "time": iso(layout.time_of(key)),
        "cluster_id": cluster_id,
        **contents,
        "state": state,
        "problems": list(dict.fromkeys(problems)),
    }


async def topics(location: BackupLocation, on_damage: Callable[[str], None]) -> list[Document]:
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
    rows = [_topic(topic, newest) for topic in newest.description.topics]
    deleted = {each.id: each.last_point for each in newest.deleted if each.last_point >= oldest}
    left_out = {each.id for each in newest.deleted if each.is_left_out}

    def visit(key: str, point: RecoveryPoint | BackupDamaged) -> None:
        if isinstance(point, BackupDamaged):
            on_damage(str(point))
            return
        own = [topic for topic in point.description.topics if deleted.get(topic.id) == key]
        rows.extend(
            [
                _topic(topic, point, is_deleted=True, is_left_out=topic.id in left_out)
                for topic in own
            ]
        )

    last_points, phase = sorted({*deleted.values()}), Phase()
    phase.begin(history.READING, len(last_points))
    work = history.each_point(repository, last_points, visit, phase)
    await running.beside(work, running.tell_progress(phase.sentence))
    return sorted(rows, key=lambda row: (row["topic"], row["time"]))


def _topic(
    topic: SourceTopic, point: RecoveryPoint, *, is_deleted: bool = False, is_left_out: bool = False
) -> Document:
    problems = [str(f) for f in point.faults if f.topic == topic.name and not f.is_cured]
    return {
        "topic": topic.name,
        "id": topic.id,
        "partitions": len(topic.partitions),
        "replication_factor": topic.replication_factor,
        "offsets": offsets_of(topic),
        "time": iso(point.description.taken_ms),
        "deleted": is_deleted,
        "left_out": is_left_out,
        "problems": list(dict.fromkeys(problems)),
    }


async def verify(location: BackupLocation, passphrase: str | None, rate: int | None) -> Document:
    """Read and check every object that the backup's recovery points need, and return the
    findings."""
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

    found = await running.beside(work, running.tell_progress(sentence))
    return found._asdict() | {"faults": _faults(found.faults)}


async def prune(
    location: BackupLocation,
    *,
    older_than_ms: int | None,
    keep: int,
    dry_run: bool,
    drops_left_out: bool = False,
) -> Document:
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
    freed, noncurrent = (0, found.bytes) if is_versioned else (found.bytes, 0)
    return found._asdict() | {"bytes": freed, "noncurrent_bytes": noncurrent, "dry_run": dry_run}


# --- restore


async def restore(
    location: BackupLocation,
    cluster: Target,
    *,
    choice: RestoreSelection,
    options: RestoreOptions,
    store: StoreAccess,
    dry_run: bool,
    cluster_options: Cure = (),
    on_prepared: Callable[[], None] = lambda: None,
) -> tuple[Document, list[CopyFinding]]:
    """Restore a backup into a cluster, and return a summary and the findings. If the summary has
    `faults`, records are missing, and the topics stay closed to producers.

    `cluster_options` are added to the commands that the findings advise. `on_prepared` is called
    before the first change of the cluster.
    """
    with running.client_of(cluster) as client:
        options = dataclasses.replace(
            options, credentials=_credentials(cluster), matching=_matching
        )
        work = BackupRestore(_repository(location), client, choice, options)
        await running.beside(work.prepare(), running.tell_progress(work.phase.sentence))
        on_prepared()
        snapshot, present = None if store.is_left_out else work.store, BrokersStore(client, store)
        if snapshot is not None and not await present.is_needed_for(snapshot):
            snapshot = None
        writing = _write(work, present, snapshot, options, dry_run=dry_run)
        faults = await running.beside(writing, running.tell_progress(work.copier.sentence))
    description, is_cut = work.written, work.plan.is_cut
    advised = [each.for_cluster(cluster_options) for each in work.findings]
    findings = [difference(FindingKind.FAULT, each.topic, fault=str(each)) for each in faults]
    findings += advised
    readers: dict[str, set[str]] = {}
    for group in description.groups:
        for each in group.offsets:
            readers.setdefault(each.topic_id, set()).add(group.name)
    summary = {
        "dry_run": dry_run,
        "time": iso(
            choice.time_ms if choice.time_ms is not None and is_cut else description.taken_ms
        ),
        "point": iso(description.taken_ms),
        "cluster_id": description.cluster_id,
        "topics": [
            _restored(work, _reached(work, topic) if faults else topic)
            | {"groups": sorted(readers.get(topic.id, ()))}
            for topic in description.topics
        ],
        "groups": [group.name for group in description.groups],
        "schemas": len({each.schema.id for each in work.additions.versions}),
        "rules": len(description.acls),
        "quotas": len(description.quotas),
        "users": len({each.user for each in description.users}),
        "store": snapshot is not None and not faults,
        "compared": work.comparison.counts(),
        "notices": [str(each) for each in advised if not each.is_difference],
        "differences": [str(each) for each in advised if each.is_difference],
        "faults": _faults(faults),
        "findings": [each.to_json() for each in findings],
    }
    return summary, findings


async def _write(
    work: BackupRestore,
    store: BrokersStore,
    snapshot: bytes | None,
    options: RestoreOptions,
    *,
    dry_run: bool,
) -> list[CopyFault]:
    """Carry out a prepared restore, with the key-value store's `snapshot`, and return its
    faults."""

    def differs(text: str) -> None:
        work.target.differs(difference(FindingKind.STORE_DIFFERS, store=text))

    if snapshot is not None:
        if not work.is_opening:
            work.phase.begin("checking the key-value store")
            await store.check()
            if not options.allows_unprotected:
                await store.check_protection(snapshot, needs_login=work.store_needs_login)
        when = iso(work.description.taken_ms)
        work.reported.append(notice(FindingKind.STORE_RESTORED, time=when))
    if dry_run:
        await work.validate()
        return []
    if faults := await work.copy():
        return faults
    if snapshot is not None and not work.is_opening:
        work.phase.begin(f"loading {len(snapshot) / 1e6:,.1f} MB into the key-value store")
        await store.load(snapshot, differs)
    await work.open(partial(store.enable_auth, snapshot, differs) if snapshot else None)
    return []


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


def _reached(work: BackupRestore, topic: SourceTopic) -> SourceTopic:
    """Return the topic with the offset ranges that an incomplete restore has actually written."""
    positions = work.copier.positions
    spans = [
        span
        and OffsetSpan(
            span.start, positions[partition].offset if partition in positions else span.start
        )
        for partition, span in topic.spans()
    ]
    return replace(topic, partitions=spans)


def _restored(work: BackupRestore, topic: SourceTopic) -> Document:
    return {
        "topic": topic.name,
        "source": work.plan.sources[topic.id].topic.name,
        "source_id": topic.id,
        "partitions": len(topic.partitions),
        "replication_factor": work.replicas[topic.name],
        "offsets": offsets_of(topic),
        "bytes": sum(
            each.size
            for partition, span in topic.spans()
            for each in work.plan.ranges[partition].segments
            if span and each.start < span.end
        ),
        "ranges": msgspec.to_builtins(topic.partitions),
    }
