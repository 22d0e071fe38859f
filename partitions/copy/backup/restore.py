"""Restores a backup into a cluster. All that can be refused is refused before anything changes."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial

import msgspec
from msgspec.structs import replace

from metadata.input.text import hint
from metadata.settings import broker_definition
from metadata.settings.tiering import URL
from partitions.client import Client, imports
from partitions.copy.backup import layout
from partitions.copy.backup.encryption import Passphrase
from partitions.copy.backup.layout import Point, Segment
from partitions.copy.backup.plan import Choice, Origin, RestorePlan, copy_in, make_plan
from partitions.copy.backup.repository import Repository, cover
from partitions.copy.backup.source import BackupSource, absent, read_segment
from partitions.copy.backup.target import STORE, USERS
from partitions.copy.cluster import marks, schemas, settings
from partitions.copy.cluster.survey import Entries
from partitions.copy.cluster.target import ClusterTarget
from partitions.copy.copier import Copier
from partitions.copy.model import (
    SCHEMAS,
    Cause,
    Damaged,
    Exists,
    Fault,
    Place,
    Refused,
    Span,
    Topic,
    User,
    pages,
)
from partitions.records import iter_records, split_batches
from partitions.registry.state import State


@dataclass(frozen=True, kw_only=True)
class Options:
    """How the chosen things are restored."""

    settings: Mapping[str, str] = field(default_factory=dict)
    """Of every topic, in place of its own."""
    replication_factor: int | None = None
    acting: Collection[str] = ()
    passphrase: Passphrase | None = None
    without_credentials: bool = False
    bytes_per_second: int | None = None


class Restore:
    """One restore: `prepare` checks and plans it, `copy` carries it out, and `open` ends it. The
    same again goes on where it was interrupted. Methods raise CopyError and ClientError."""

    plan: RestorePlan
    target: ClusterTarget
    copier: Copier

    def __init__(
        self, repository: Repository, client: Client, choice: Choice, options: Options
    ) -> None:
        self.store: bytes | None = None
        """The snapshot of the key-value store, which the caller restores."""
        self.additions = schemas.Additions()
        """The schemas that are added, unless their topic is restored as it is."""
        self.replicas: dict[str, int] = {}
        """The replication factors, by topic."""
        self._repository = repository
        self._client = client
        self._choice = choice
        self._options = options
        self._registry = State()
        self._adds_schemas = False
        self._histories: dict[tuple[str, int], schemas.History] = {}

    @property
    def differences(self) -> list[str]:
        """A sentence for each thing that is not as it was."""
        return list(self.target.differences)

    async def prepare(self) -> None:
        """This changes nothing."""
        await imports.require(self._client)
        listed = await ClusterTarget(self._client).existing()
        present = {name: entries for name, (_, entries) in listed.items()}
        keys = await self._repository.required_points()
        await self._make_plan(keys)
        if begun := self._begun_with(keys, present):
            await self._make_plan(begun)
        plan, choice = self.plan, self._choice
        topics = [self._with_settings(topic) for topic in plan.survey.topics]
        own = next((topic for topic in topics if topic.name == SCHEMAS), None)
        is_taken = own and SCHEMAS in present and self._obstacle(own, present)
        merges = own is None or bool(is_taken) or choice.time_ms is not None
        if merges:
            topics = [topic for topic in topics if topic is not own]
        self._check_names(topics, present)
        plan.survey = replace(plan.survey, topics=topics)
        if merges:
            if SCHEMAS in present:
                self._registry = await schemas.read_registry(self._client)
            await self._plan_schemas(topics, is_whole=own is not None)
        if not choice.topics:
            await self._read_files()
        await self._try_topics(present)
        source = BackupSource(
            self._repository,
            plan.survey,
            plan.segments,
            on_damage=self.target.differs if choice.skips_damage else None,
        )
        rate = self._options.bytes_per_second
        self.copier = Copier(
            source, self.target, network=self._client.network, bytes_per_second=rate
        )

    async def copy(self) -> list[Fault]:
        """Write everything. Returns why some records are missing; then the topics stay closed."""
        if self._adds_schemas:
            await schemas.add(self._client, self.additions, self.target.differs)
        return (await self.copier.round()).faults

    async def open(self) -> None:
        """Let producers write to the topics."""
        await self.target.open([topic.name for topic in self.plan.survey.topics])

    # --- topics

    async def _make_plan(self, keys: list[str]) -> None:
        choice, options = self._choice, self._options
        self.plan = await make_plan(self._repository, keys, choice)
        point_ms = layout.time_of(keys[-1]) or 0
        self.target = ClusterTarget(
            self._client,
            replication_factor=options.replication_factor,
            acting={*options.acting, *options.settings},
            restore=marks.RestoreScope(point_ms, choice.time_ms, choice.all_records),
        )
        for text in self.plan.differences:
            self.target.differs(text)

    def _begun_with(self, keys: list[str], present: Mapping[str, Entries]) -> list[str]:
        """The recovery points that there were when this restore was begun, if there are more."""
        for topic in self.plan.survey.topics:
            mark = marks.decode(marks.text_in(present.get(topic.name, {})))
            if mark and (scope := mark.restore):
                earlier = [key for key in keys if (layout.time_of(key) or 0) <= scope.point_ms]
                return earlier if earlier != keys else []
        return []

    def _obstacle(self, topic: Topic, present: Mapping[str, Entries]) -> Cause | None:
        return self.target.obstacle(self.plan.survey, topic, present[topic.name])

    def _check_names(self, topics: list[Topic], present: Mapping[str, Entries]) -> None:
        """Each topic is new, or was begun by this restore."""
        for topic in topics:
            if topic.name in present and (cause := self._obstacle(topic, present)):
                raise Exists(
                    f"{topic.name}: {cause.text}, and a restore never overwrites: choose topics "
                    "with --topic, give one another name with --topic OLD=NEW, or delete it"
                )

    def _with_settings(self, topic: Topic) -> Topic:
        """With the settings that were asked for, and without a limit that would delete restored
        records at once."""
        given = {} if topic.name == SCHEMAS else dict(self._options.settings)
        effective = topic.effective | given
        if "delete" in effective.get("cleanup.policy", "delete"):
            for key in self._exceeded(topic, effective):
                if key in given:
                    self.plan.notices.append(f"{topic.name}: {key}={given[key]} deletes records")
                    continue
                given[key] = "-1"
                option = f"--config {key}={effective[key]}"
                back = hint("quorate topic alter", topic.name, options=option)
                self.target.differs(
                    f"topic {topic.name}: {key} is -1, because {effective[key]} would delete "
                    f"restored records at once: {back}"
                )
        return replace(topic, settings=topic.settings | given)

    def _exceeded(self, topic: Topic, effective: Mapping[str, str]) -> list[str]:
        age_ms, size = (int(effective.get(key, -1)) for key in ("retention.ms", "retention.bytes"))
        since_ms = self._client.network.wall_ms() - age_ms
        is_old = any(0 <= each.oldest_ms < since_ms for each in self.plan.of_topic(topic))
        sizes = [sum([each.size for each in self.plan.segments[p]]) for p, _ in topic.spans()]
        is_large = max(sizes, default=0) >= size + int(effective.get("segment.bytes", 0))
        found = ["retention.ms"] if age_ms >= 0 and is_old else []
        return found + (["retention.bytes"] if size >= 0 and is_large else [])

    async def _try_topics(self, present: Collection[str]) -> None:
        survey, target = self.plan.survey, self.target
        acting = self._options.acting
        settings.accepted(
            survey.settings, broker_definition, acting, lambda t: target.differs(f"cluster: {t}")
        )
        known = {key for topic in survey.topics for key in topic.effective} | {*survey.settings}
        if unknown := {*acting} - known:
            raise Refused(f"--with-setting {min(unknown)}: what is restored has no such setting")
        defaults, brokers = await target.defaults()
        self.replicas = {topic.name: target.replicas_of(topic, brokers) for topic in survey.topics}
        for topic in survey.topics:
            # A topic can only be tiered after the cluster's URL has come back.
            needs_url = URL in acting and URL in survey.settings
            if topic.name not in present and not needs_url:
                cause = await target.create(survey, topic, defaults, brokers, validate_only=True)
                if cause:
                    raise Refused(f"{topic.name}: {cause.text}")

    # --- credentials and the store

    async def _read_files(self) -> None:
        self.store = await self._file(STORE, "the key-value store, which has users, is")
        if data := await self._file(USERS, "the users are"):
            users = msgspec.json.decode(data, type=list[User])
            self.plan.survey = replace(self.plan.survey, users=users)

    async def _file(self, name: str, what: str) -> bytes | None:
        file, passphrase = self.plan.point.files.get(name), self._options.passphrase
        if file is None:
            return None
        if file.is_encrypted and self._options.without_credentials:
            self.target.differs(f"{what} left out, as was asked")
            return None
        try:
            data = await self._repository.get(file.key, file.size)
        except Damaged as error:
            if not self._choice.skips_damage:
                raise
            self.target.differs(str(error))
            return None
        if not file.is_encrypted:
            return data
        if passphrase is None:
            raise Refused(f"{what} encrypted: give --passphrase-file, or --without-credentials")
        return passphrase.decrypt(data)

    # --- schemas

    async def _plan_schemas(self, topics: list[Topic], *, is_whole: bool) -> None:
        for origin in self.plan.origins.values() if is_whole else ():
            if origin.topic.name == SCHEMAS and (history := await self._history(origin)):
                self.additions.update(history.for_all())
                if count := history.state.skipped:
                    self.target.differs(f"{count} records of {SCHEMAS} cannot be used")
        self.additions.check(self._registry)
        for topic in topics:
            origin = self.plan.origins[topic.id]
            history = None if origin.topic.name == SCHEMAS else await self._history(origin)
            # Records may also name a schema that the source has deleted.
            if history and (not is_whole or history.clashes_with(self._registry)):
                used = await self._used(topic, history)
                self.additions.update(history.for_topic(origin.topic.name, topic.name, used))
        self._adds_schemas = bool([*self.additions.lacking(self._registry, self.target.differs)])

    async def _history(self, origin: Origin) -> schemas.History | None:
        """The schemas as of a topic's time. Those of later times are there too, in case clocks
        differ, but later deletions are not."""
        point = origin.latest
        topic = next((each for each in point.survey.topics if each.name == SCHEMAS), None)
        found = copy_in(point, Place(topic.id, 0)) if topic else None
        if topic is None or found is None:
            return None
        folder, span = layout.folder_of(Place(topic.id, 0), found[0].generation), found[1]
        if (folder, span.end) not in self._histories:
            history = self._histories[folder, span.end] = schemas.History()
            certain = _end_of_schemas(origin.before, topic.id)
            time_ms = self._choice.time_ms
            chosen, missing = cover(await self._repository.segments(folder), span.start, span.end)
            for start, end in missing:
                self._damaged(SCHEMAS, absent(start, end))
            async with aclosing(self._read(SCHEMAS, chosen, span)) as read:
                async for batches in read:
                    for _, batch in split_batches(batches):
                        for record in iter_records(batch, errors="replace"):
                            is_later = time_ms is not None and record.timestamp > time_ms
                            history.apply(record, only_adds=is_later and record.offset >= certain)
        return self._histories[folder, span.end]

    async def _used(self, topic: Topic, history: schemas.History) -> set[int | bytes]:
        """The schemas that a topic's records name. They are only read if the answer matters."""
        if history.is_within(self._registry):
            return set()
        known = history.known()
        used: set[int | bytes] = set()
        for place, span in topic.spans():
            assert span is not None
            async with aclosing(self._read(topic.name, self.plan.segments[place], span)) as read:
                async for batches in read:
                    used |= schemas.named_by(batches) & known
        return used

    async def _read(
        self, name: str, segments: list[Segment], span: Span
    ) -> AsyncGenerator[bytes, None]:
        at = span.start
        for some in pages(segments, 4):
            starts = [at, *[each.end for each in some]]
            at = starts.pop()
            for read in await self._repository.each(
                partial(read_segment, self._repository, segment, start, span.end)
                for segment, start in zip(some, starts, strict=True)
            ):
                if isinstance(read, Cause):
                    self._damaged(name, read)
                else:
                    yield read.batches

    def _damaged(self, name: str, cause: Cause) -> None:
        if not self._choice.skips_damage:
            raise Damaged(f"{name}: {cause.text}")
        if name == SCHEMAS:  # the copier names the others
            self.target.differs(f"{name}: {cause.text}")


def _end_of_schemas(point: Point | None, topic_id: str) -> int:
    found = copy_in(point, Place(topic_id, 0))
    return found[1].end if found else 0
