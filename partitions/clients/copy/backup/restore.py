"""Restores a backup into a cluster. Every check that can refuse the restore runs before anything is
changed."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import cache
from itertools import islice
from typing import Final

import msgspec
from msgspec.structs import astuple, replace

from metadata.cluster.acls import Acl
from metadata.cluster.decisions.acls import acl_fault
from metadata.cluster.settings import broker_definition, topic_definition
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.tiering import URL
from metadata.cluster.settings.topics import BY_TIMESTAMP, RETENTION_BASIS
from metadata.input.dates import iso
from partitions.clients.copy import entries, refusals
from partitions.clients.copy.backup import changes, clients, layout, older_copies, own_credentials
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.expiry import deletes_at_once, with_shortened_retention
from partitions.clients.copy.backup.files import STORE, STORE_USERS_LEFT_OUT, USERS, RestoredStore
from partitions.clients.copy.backup.history import RecoveryPoints, index_at, point_keys
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.plan import RestorePlan, make_plan
from partitions.clients.copy.backup.planned_findings import findings_of
from partitions.clients.copy.backup.planned_groups import plan_groups, with_commits
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.restore_result import RestoreResult, restored_topics
from partitions.clients.copy.backup.saved_schemas import SavedSchemas, added_later
from partitions.clients.copy.backup.source import BackupSource
from partitions.clients.copy.backup.writer import cluster_id_of
from partitions.clients.copy.cluster import (
    copy_states,
    delay_topics,
    protection,
    registry_topic,
    schemas,
    settings,
)
from partitions.clients.copy.cluster.describing import Entries
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.comparison import CopyComparison, CopyVerdict
from partitions.clients.copy.copier import Copier
from partitions.clients.copy.findings import (
    CopyFinding,
    CopyOutcome,
    Cure,
    FindingKind,
    command,
    config_options,
    difference,
    finding,
    notice,
)
from partitions.clients.copy.model import (
    BackupDamaged,
    ClusterDescription,
    CopiedGroup,
    CopiedUser,
    CopyFault,
    CopyFaultCause,
    CopyFaultKind,
    CopyRefused,
    CopySubject,
    CopyUnavailable,
    Exists,
    SourceTopic,
    Unprotected,
)
from partitions.clients.copy.phases import Phase
from partitions.clients.copy.retention import KEEP_EVERYTHING, config_of, counts_from_arrival
from partitions.clients.kafka import Client, configs, imports, users
from partitions.protocol.schemas.state import RegistryState

COMPARISONS_MAX: Final = 5
"""At its end, a restore compares the cluster with what it meant to write. It tries up to this many
times, because a partition cannot be compared while its leader changes."""


@dataclass(frozen=True, kw_only=True)
class RestoreOptions:
    """The options that control how the selected topics and users are restored."""

    settings: Mapping[str, str] = field(default_factory=dict)
    """Overrides of the saved settings, for every restored topic."""
    replication_factor: int | None = None
    acting: Collection[str] = ()
    """The names of settings with side effects that the user has allowed with `--with-setting`."""
    passphrase: Passphrase | None = None
    without_credentials: bool = False
    bytes_per_second: int | None = None
    redelivers: bool = False
    """If this is set, delay topics whose state is not in the backup deliver all their records
    again."""
    allows_unprotected: bool = False
    """If this is set, records and keys are restored even if they are more open in the target."""
    credentials: tuple[str, str] | None = field(default=None, repr=False)
    """The user and the password with which the client authenticates."""
    matching: clients.Matching | None = None
    """Matches topic names against a subscription's regular expression. With None, every expression
    counts as matching."""
    cluster_options: Cure = ()
    """The options that make an advised command go to the same cluster."""


class BackupRestore:
    """One restore. `run` has the order of its steps.

    Repeating an interrupted restore with the same arguments resumes it. Methods raise CopyError and
    ClientError.
    """

    plan: RestorePlan
    description: ClusterDescription
    """What is to be written: the plan's topics, as fitted to the target, and all else."""
    target: ClusterTarget
    copier: Copier
    _backup: RecoveryPoints
    _saved: SavedSchemas

    def __init__(
        self,
        repository: Repository,
        client: Client,
        choice: RestoreSelection,
        options: RestoreOptions,
        store: RestoredStore | None = None,
    ) -> None:
        """Without a `store`, the backup's key-value store is left out."""
        self.is_writing = False
        """Whether all checks have passed, and the restore has begun to change the cluster."""
        self.additions = schemas.Additions()
        """The saved schemas to merge into the target cluster's schema registry. There are none if
        the registry's topic is itself restored record by record."""
        self.replicas: dict[str, int] = {}
        """Maps each restored topic's name to the replication factor that it gets."""
        self.comparison = CopyComparison([])
        """The result of comparing the restored cluster with what the restore meant to write. The
        method `copy` sets it."""
        self.is_opening = False
        """True if an earlier attempt at this restore has written all data, and was interrupted in
        its last step, which opens the topics to producers."""
        self.reported: list[CopyFinding] = []
        """The findings so far, except those of `target`."""
        self.phase = Phase()
        self._repository = repository
        self._client = client
        self._choice = choice
        self._options = options
        self._store = store
        self._snapshot: bytes | None = None
        """The snapshot of the key-value store, if one is to be restored."""
        self._registry = RegistryState()
        self._adds_schemas = False
        self._is_source = False
        """Whether the cluster is the one that was backed up. It is only set if it has schemas."""
        self._shortened: set[str] | None = None
        """The ids of the topics whose retention was shortened, once that was needed."""
        self._closed: list[SourceTopic] = []
        self._further_credentials: list[CopiedUser] = []

    @property
    def findings(self) -> list[CopyFinding]:
        """Return all that the user should know about the restore so far, each thing once."""
        found = (*self.reported, *self.target.differences.values())
        return list({str(each): each for each in found}.values())

    @property
    def differences(self) -> list[str]:
        """Return a sentence for each way in which the restored cluster differs from the source."""
        return [str(each) for each in self.findings if each.is_difference]

    @property
    def notices(self) -> list[str]:
        """Return the sentences of the findings that are no differences."""
        return [str(each) for each in self.findings if not each.is_difference]

    @property
    def written(self) -> ClusterDescription:
        """Return the plan without the groups, users, quotas and ACLs that the cluster has refused,
        or of which it has kept its own."""
        kinds = FindingKind.REFUSED, FindingKind.VALUE_KEPT
        unwritten = {each.subject for each in self.findings if each.kind in kinds}
        planned = self.description
        names = {topic.id: topic.name for topic in planned.topics}

        def things[T](
            subject: CopySubject, found: Mapping[str, entries.ClusterEntry[T]]
        ) -> list[T]:
            if refusals.WHOLE[subject] in unwritten:
                return []
            return [each.thing for each in found.values() if each.name not in unwritten]

        def is_written(group: CopiedGroup) -> bool:
            if not group.offsets:
                return refusals.of_group_settings(group.name) not in unwritten
            own = {
                refusals.of_offset(group.name, names[e.topic_id], e.partition)
                for e in group.offsets
            }
            return refusals.of_offsets(group.name) not in unwritten and not own <= unwritten

        return replace(
            planned,
            groups=list(filter(is_written, planned.groups)),
            users=things(CopySubject.USER, entries.of_users(planned.users)),
            quotas=things(CopySubject.QUOTA, entries.of_quotas(planned.quotas)),
            acls=things(CopySubject.ACL, entries.of_acls(planned.acls)),
        )

    def sentence(self) -> str | None:
        """Return a text for the user about the present step."""
        return self.copier.sentence() if self.is_writing else self.phase.sentence()

    async def run(self, *, dry_run: bool = False) -> RestoreResult:
        """Check and plan the restore, write everything, and open the topics to producers. A
        `dry_run` changes nothing."""
        await self.prepare()
        if dry_run:
            await self.validate()
            return self._result([], dry_run=True)
        self.is_writing = True
        if faults := await self.copy():
            return self._result(faults)
        await self._load_store()
        await self.open()
        return self._result([])

    def _result(self, faults: list[CopyFault], *, dry_run: bool = False) -> RestoreResult:
        written, time_ms = self.written, self._choice.time_ms
        reached = self.copier.positions if faults else None
        findings = [
            finding(CopyOutcome.NOT_RESTORED, FindingKind.FAULT, fault.topic, fault=str(fault))
            for fault in faults
        ]
        findings += [each.for_cluster(self._options.cluster_options) for each in self.findings]
        return RestoreResult(
            dry_run=dry_run,
            time=iso(time_ms if time_ms is not None and self.plan.is_cut else written.taken_ms),
            point=iso(written.taken_ms),
            cluster_id=written.cluster_id,
            topics=list(restored_topics(self.plan, written, self.replicas, reached)),
            groups=[group.name for group in written.groups],
            schemas=len({version.schema.id for version in self.additions.versions}),
            acls=len(written.acls),
            quotas=len(written.quotas),
            users=len({credential.user for credential in written.users}),
            store=self._snapshot is not None and not faults,
            compared=self.comparison.counts(),
            faults=faults,
            findings=findings,
        )

    async def prepare(self) -> None:
        """Plan the restore, and check it against the cluster without changing anything there."""
        self.phase.begin("reading the target's topics")
        await imports.require(self._client)
        listed = await ClusterTarget(self._client).existing()
        present = {name: own for name, (_, own) in listed.items()}
        self.phase.begin("reading the backup")
        await self._make_plan(self._begun_with(await point_keys(self._repository), present))
        plan, choice = self.plan, self._choice
        self._saved = SavedSchemas(self._repository, plan)
        if registry := await self._saved.registry_of(plan.points.base):
            self.description = replace(self.description, registry=registry.name)
        name = await registry_topic.name_in_target(self._client, self.description.registry)
        defaults, brokers = await self.target.defaults()
        self.phase.begin("checking the retention of topics", len(self.description.topics))
        topics = []
        for topic in self.description.topics:
            topics.append(await self._with_settings(topic, defaults))
            self.phase.advance()
        topics = self._with_delay_topics(topics)
        # The registry's topic is copied like any other only if it is restored whole, under its own
        # name, and nothing is in its way. Otherwise its schemas are merged into the cluster's
        # registry.
        own = next((topic for topic in topics if topic.name == self.description.registry), None)
        is_taken = own and (own.name != name or (name in present and self._obstacle(own, present)))
        merges = own is None or bool(is_taken) or choice.time_ms is not None
        if merges:
            topics = [topic for topic in topics if topic is not own]
        self.description = replace(self.description, topics=topics, registry=name)
        self._closed = self._not_opened(topics, present)
        self._check_names(self._closed, present)
        self.phase.begin(f"looking for members of {len(self.description.groups):,} groups")
        await self._look_at_clients(present)
        if merges and not self.is_opening:
            self.phase.begin("reading the schemas")
            if name in present:
                self._registry = await schemas.read_registry(self._client, name)
                cluster_id = await cluster_id_of(self._client)
                self._is_source = cluster_id == self.description.cluster_id
            await self._plan_schemas(topics, whole=own)
        if not choice.topics:
            await self._read_files()
        if not self._options.allows_unprotected:
            await self._check_protection()
        await self._try_topics(present, defaults, brokers)
        await self._check_store()
        source = BackupSource(
            self._repository,
            replace(self.description, topics=self._closed),
            {at: each.segments for at, each in plan.ranges.items()},
            kept=plan.transactions.records,
            on_damage=self._damaged if choice.skips_damage else None,
        )
        self.copier = Copier(
            source,
            self.target,
            network=self._client.network,
            bytes_per_second=self._options.bytes_per_second,
            phase=self.phase,
        )

    async def validate(self) -> None:
        """For a dry run, in place of `copy`: add findings about the settings, users, quotas and
        ACLs that the cluster would refuse or keep."""
        planned = self.description
        # `copy` adds these first, so the restoring user's existing password is no difference.
        others = [each for each in planned.users if each not in self._further_credentials]
        await self.target.validate(replace(planned, users=others))
        # A secured cluster has its administrator already. If that were a difference, no dry run
        # there could succeed.
        found = self.target.differences
        for key, kept in found.items():
            if kept.kind is FindingKind.VALUE_KEPT:
                found[key] = kept._replace(outcome=CopyOutcome.WHOLE)

    async def copy(self) -> list[CopyFault]:
        """Write the schemas, records, group offsets and everything else, and compare the result
        with the plan.

        Returns the faults that left records missing. If there are any, the topics must stay closed
        to producers.
        """
        if self._adds_schemas:
            self.phase.begin(f"adding {len(self.additions.versions):,} versions of schemas")
            await schemas.add(
                self._client, self.additions, self._schema_differs, self.description.registry
            )
        for name, _, user in entries.of_users(self._further_credentials).values():
            work = users.import_credentials(self._client, [users.Credential(*astuple(user))])
            await self.target.state.attempt(name, work)
        faults = (await self.copier.cycle()).faults
        if self.is_opening:
            # The last request of the interrupted run may have taken effect since `prepare`.
            opened = {
                f.topic for f in faults if f.kind is CopyFaultKind.EXISTS and f.partition is None
            }
            self._closed = [topic for topic in self._closed if topic.name not in opened]
            faults = [fault for fault in faults if fault.topic not in opened]
        if not faults:
            await self._compare()
            await self._compare_schemas()
        return faults

    async def _compare_schemas(self) -> None:
        """Check that the target cluster's schema registry has the restored schemas, and report
        those that are missing. Clients could have changed the registry while the records were
        restored."""
        if self._adds_schemas or self.additions.versions:
            registry = await schemas.read_registry(self._client, self.description.registry)
            for text in self.additions.differences(registry):
                self._schema_differs(text)

    async def _compare(self) -> None:
        """Compare the restored cluster with what the restore meant to write, and record the
        differences.

        Which records of delay topics count as delivered is not compared, because brokers limit that
        state to the restored records.
        """
        topics = [replace(topic, delay_states=[]) for topic in self._closed]
        for attempt in range(COMPARISONS_MAX):
            await self._client.network.sleep(attempt / 4)
            self.comparison = await self.target.compare(replace(self.description, topics=topics))
            if not self.comparison.differences:
                return
        for item in self.comparison.items:
            if item[:2] == (CopySubject.PARTITION, CopyVerdict.BEHIND):
                raise CopyUnavailable(f"{item.text}: repeat the command to resume")
        for text in self.comparison.differences:
            self.target.differs(text)

    async def open(self) -> None:
        """Open the restored topics to producers, by removing the topic setting `import.source`,
        which marks them as being restored.

        Without that setting, a topic no longer shows that it belongs to this restore. So a checksum
        of all the topics' names is first stored in the last topic's setting, and that topic is
        opened after the others. If the command is repeated after a crash, it recognizes the restore
        by the checksum. It then leaves the key-value store's keys alone, so the store can be
        finished once the checksum is stored.
        """
        names = [topic.name for topic in self._closed]
        if names:
            copy_state = self.target.copy_state(self.description, self._closed[-1])
            text = copy_states.encode(copy_state._replace(opening=self._checksum_of_names()))
            marker = {names[-1]: {imports.SOURCE: text}}
            await configs.alter(self._client, configs.ConfigOwnerType.TOPIC, marker)
        if self._store and self._snapshot:
            await self._store.finish(self._snapshot, self._store_differs)
        for some in filter(None, (names[:-1], names[-1:])):
            await self.target.open(some)

    # --- topics

    async def _make_plan(self, keys: PackedList[str]) -> None:
        choice, options = self._choice, self._options
        backup = self._backup = RecoveryPoints(self._repository, keys)
        plan = self.plan = await make_plan(backup, choice)
        groups, about_groups = plan_groups(plan)
        self.description = plan.description_with(with_commits(plan, groups))
        self.reported += await findings_of(backup, plan) + about_groups
        # The later point has read its groups before its time, so a commit may be ahead of it.
        groups = with_commits(plan, groups, only_first=True)
        self.reported += await changes.of_plan(self._repository, plan, groups, options.settings)
        if choice.all_records:
            self.reported += await older_copies.of_plan(backup, plan)
        point_ms = layout.time_of(keys[-1])
        self.target = ClusterTarget(
            self._client,
            replication_factor=options.replication_factor,
            acting={*options.acting, *options.settings},
            restore=copy_states.RestoreScope(point_ms, choice.time_ms, choice.all_records),
            allows_unprotected=options.allows_unprotected,
            phase=self.phase,
        )

    def _begun_with(self, keys: PackedList[str], present: Mapping[str, Entries]) -> PackedList[str]:
        """Return the recovery points `keys`, without those taken after an interrupted attempt at
        this restore began. The resumed restore then uses the same recovery point as that
        attempt."""
        wanted = {new or old for old, new in self._choice.topics.items()}
        for name, own in present.items():
            copy_state = copy_states.decode(copy_states.text_in(own))
            if copy_state and copy_state.restore:
                if not wanted or wanted & {name, copy_state.topic_id}:
                    count = index_at(keys, copy_state.restore.point_ms) + 1
                    return self._repository.packed(str, islice(keys, count)) or keys
        return keys

    def _checksum_of_names(self) -> str:
        names = {topic.name for topic in self.description.topics} - {self.description.registry}
        return layout.checksum(" ".join(sorted(names)).encode())

    def _not_opened(
        self, topics: list[SourceTopic], present: Mapping[str, Entries]
    ) -> list[SourceTopic]:
        texts = {t.name: copy_states.text_in(present[t.name]) for t in topics if t.name in present}
        states = filter(None, map(copy_states.decode, texts.values()))
        self.is_opening = self._checksum_of_names() in [each.opening for each in states]
        closed = [topic for topic in topics if not self.is_opening or texts.get(topic.name) != ""]
        registry = self.description.registry
        return sorted(closed, key=lambda topic: (topic.name != registry, topic.name))

    def _with_delay_topics(self, topics: list[SourceTopic]) -> list[SourceTopic]:
        options, sources = self._options, self.plan.sources
        return delay_topics.for_restore(
            topics,
            {sources[topic.id].topic.name: topic.name for topic in topics},
            is_asked=DELAY_TARGET in {*options.acting, *options.settings},
            keeps_target=DELAY_TARGET in options.settings,
            redelivers=options.redelivers,
            is_cut=self.plan.is_cut,
            differs=self.target.differs,
        )

    def _obstacle(
        self, topic: SourceTopic, present: Mapping[str, Entries]
    ) -> CopyFaultCause | None:
        return self.target.obstacle(self.description, topic, present[topic.name])

    def _check_names(self, topics: list[SourceTopic], present: Mapping[str, Entries]) -> None:
        """Raise Exists unless each topic is either absent from the cluster or was begun by this
        restore."""
        for topic in topics:
            if topic.name in present and (cause := self._obstacle(topic, present)):
                raise Exists(
                    f"{topic.name}: {cause.text}, and a restore never overwrites: choose topics "
                    "with --topic, give one another name with --topic OLD=NEW, or delete it"
                )

    async def _look_at_clients(self, present: Mapping[str, Entries]) -> None:
        plan, matching = self.plan, self._options.matching or (lambda pattern, names: names)
        begun = [topic.name for topic in self.description.topics if topic.name in present]
        if not self.is_opening:
            groups, found = await clients.groups_to_restore(
                self._client, plan, self.description.groups, begun, matching
            )
            self.reported += found
            self.description = replace(self.description, groups=groups)
        self.reported += clients.broken_links(plan, self.description, present)

    async def _with_settings(self, topic: SourceTopic, defaults: Mapping[str, str]) -> SourceTopic:
        """Return the topic with the user's settings applied, and with any retention limit lifted
        that would delete restored records at once, or may be the mistake that is to be undone."""
        given = {} if topic.name == self.description.registry else dict(self._options.settings)
        if not topic.delay_target:
            given.pop(DELAY_TARGET, None)
        if self.plan.became_compacted(topic.id) and "cleanup.policy" not in given:
            given |= self._without_compaction(topic, given)
        acting, plan = self._options.acting, self.plan
        saved = {**defaults}
        saved |= settings.accepted(topic.effective, topic_definition, acting, lambda text: None)
        basis = defaults.get(RETENTION_BASIS, BY_TIMESTAMP)  # The source's default is not copied.
        saved[RETENTION_BASIS] = topic.settings.get(RETENTION_BASIS, basis)
        # In this order, because `retention.ms` also rolls the segments of a tiered topic.
        for key in ("retention.ms", "retention.bytes"):
            config = config_of(saved | given)
            effect = "would delete restored records at once"
            if not await deletes_at_once(self._repository, plan, topic, config, key):
                may_be_mistake = key == "retention.ms" and key not in given
                if not (may_be_mistake and await self._was_cut_short(topic, saved | given)):
                    continue
                effect = "was shortened to less than the age of restored records"
            if key in given:
                setting = f"{key}={given[key]}"
                self.reported.append(
                    notice(FindingKind.RETENTION_DELETES, topic.name, setting=setting)
                )
                continue
            given[key], option = "-1", config_options({key: saved[key]})
            cures = command("topic alter", topic.name, *option), plan.options_for(topic.id, *option)
            facts = {"key": key, "value": saved[key], "effect": effect}
            self.reported.append(
                difference(FindingKind.RETENTION_LIFTED, topic.name, *cures, **facts)
            )
        return replace(topic, settings=topic.settings | given)

    async def _was_cut_short(self, topic: SourceTopic, values: Mapping[str, str]) -> bool:
        """Return whether `retention.ms` was shortened to less than the age of restored records.

        Counting from the restore would only put their loss off, by minutes if the unit was wrong.
        """
        if not counts_from_arrival(values):
            return False
        config = config_of({**values, RETENTION_BASIS: BY_TIMESTAMP})
        if not await deletes_at_once(self._repository, self.plan, topic, config, "retention.ms"):
            return False
        if self._shortened is None:
            self._shortened = await with_shortened_retention(self._backup, self.plan)
        return topic.id in self._shortened

    def _without_compaction(self, topic: SourceTopic, given: Collection[str]) -> dict[str, str]:
        """Report a topic that became compacted, and return the settings that keep its records.

        The switch may have been deliberate. Then the topic has keys of any age, which the policy
        `delete` must not expire.
        """
        plan, saved = self.plan, topic.effective
        uncompacted_ms = plan.records.uncompacted_ms[topic.id]
        facts = {"time": iso(uncompacted_ms), "policy": saved["cleanup.policy"]}
        if not self._choice.all_records:
            ways = ("--all-records",), ("--time", facts["time"])
            cures = [plan.options_for(topic.id, *each) for each in ways]
            self.reported.append(notice(FindingKind.BECAME_COMPACTED, topic.name, *cures, **facts))
            return {}
        keeping = {key: value for key, value in KEEP_EVERYTHING.items() if key not in given}
        facts["changes"] = ", ".join(f"{key} is {value}" for key, value in keeping.items())
        former = config_options({key: saved[key] for key in keeping if key in saved})
        back = command("topic alter", topic.name, *former)
        self.reported.append(difference(FindingKind.COMPACTION_LIFTED, topic.name, back, **facts))
        return keeping

    async def _try_topics(
        self, present: Collection[str], defaults: Mapping[str, str], brokers: int
    ) -> None:
        description, target = self.description, self.target
        acting = self._options.acting
        target.state.accepted("cluster", description.settings, broker_definition)
        known = {key for topic in description.topics for key in topic.effective}
        if unknown := {*acting} - known - description.settings.keys():
            raise CopyRefused(
                f"--with-setting {min(unknown)}: what is restored has no such setting"
            )
        self.replicas = {
            topic.name: target.replicas_of(topic, brokers) for topic in description.topics
        }
        # A topic can only be tiered after the cluster's URL has come back.
        if URL in acting and URL in description.settings:
            return
        absent = [topic for topic in description.topics if topic.name not in present]
        causes = await target.create(description, absent, defaults, brokers, validate_only=True)
        for topic in absent:
            if topic.name in causes:
                raise CopyRefused(f"{topic.name}: {causes[topic.name].text}")

    # --- ACLs, credentials and the store

    async def _check_protection(self) -> None:
        """Raise Unprotected if a topic would be more open than in the recovery points around the
        time. Single topics come without ACLs, so the cluster must have them already."""
        points: dict[int, tuple[ClusterDescription, dict[str, str]]] = {}
        for topic in self._closed:
            source = self.plan.sources[topic.id]
            for point in (source.settings_from, source.latest):
                names = points.setdefault(point.index, (point.description, {}))[1]
                names[topic.name] = source.topic.name
        added = [acl for acl in self.description.acls if not acl_fault(Acl(*astuple(acl)))]
        for saved, names in points.values():
            await protection.require_protection(self._client, saved)
            if not protection.has_authorizer(saved):
                continue
            acls = protection.acls_by_topic(saved, names.values())
            topics = {new: acls[old] for new, old in names.items()}
            found = await protection.exposed_by_restore(self._client, topics, added)
            for name, why in found.items():
                raise Unprotected(f"topic {name} cannot be restored, because {why}")

    async def _read_files(self) -> None:
        self._snapshot = await self._file(STORE, "the key-value store, which has users, is")
        data = await self._file(USERS, "the users are")
        plan, saved = self.plan, msgspec.json.decode(data or b"[]", type=list[CopiedUser])
        if plan.points.after:
            later = await self._users_of(plan.points.after) if saved else []
            before = replace(plan.points.base.description, users=saved)
            after = replace(plan.points.after.description, users=saved if later is None else later)
            unknown = [notice(FindingKind.USERS_UNKNOWN)] if later is None else []
            found = [*changes.of_cluster(before, after), *unknown]
            self.reported += changes.between(before, after, found)
            allowed = changes.without_revoked(before, after)
            self.description, saved = replace(self.description, acls=allowed.acls), allowed.users
        self.description = replace(self.description, users=await self._with_own_credentials(saved))

    async def _check_store(self) -> None:
        """Decide whether the key-value store is restored, and check that it can be."""
        store, snapshot = self._store, self._snapshot
        if not (store and snapshot and await store.is_needed_for(snapshot)):
            self._snapshot = None
            return
        if not self.is_opening:
            self.phase.begin("checking the key-value store")
            await store.check(snapshot)
            if not self._options.allows_unprotected:
                await store.check_protection(snapshot, needs_login=self.store_needs_login)
        self.reported.append(
            notice(FindingKind.STORE_RESTORED, time=iso(self.description.taken_ms))
        )

    async def _load_store(self) -> None:
        store, snapshot = self._store, self._snapshot
        if store and snapshot and not self.is_opening:
            self.phase.begin(f"loading {len(snapshot) / 1e6:,.1f} MB into the key-value store")
            await store.load(snapshot, self._store_differs)

    def _store_differs(self, text: str) -> None:
        self.target.differs(difference(FindingKind.STORE_DIFFERS, store=text))

    @property
    def store_needs_login(self) -> bool:
        """Return whether the saved key-value store had authentication enabled, or may have had."""
        base = self.plan.points.base
        if (is_protected := base.files[STORE].is_protected) is None:
            return STORE_USERS_LEFT_OUT in base.description.omitted
        return is_protected

    async def _users_of(self, point: RecoveryPoint) -> list[CopiedUser] | None:
        """Return the users of a point that is not restored, or None if they cannot be read."""
        file, passphrase = point.files.get(USERS), self._options.passphrase
        if file is None or passphrase is None:
            return None if CopySubject.USER in point.description.unseen else []
        try:
            data = passphrase.decrypt(await self._repository.get(file.key, file.size))
        except BackupDamaged, CopyRefused:  # The passphrase may have been changed.
            return None
        return msgspec.json.decode(data, type=list[CopiedUser])

    async def _with_own_credentials(self, saved: list[CopiedUser]) -> list[CopiedUser]:
        """Return the users to restore. If the restoring user already has the saved password, its
        credentials stay, and only missing mechanisms are added."""
        credentials = self._options.credentials
        if not credentials or not (
            own := await own_credentials.equivalents(self._client, saved, *credentials)
        ):
            return saved
        present = {(each.user, each.mechanism): each for each in own}
        self._further_credentials = [
            each
            for each in saved
            if each.user == credentials[0] and (each.user, each.mechanism) not in present
        ]
        return [present.get((each.user, each.mechanism), each) for each in saved]

    async def _file(self, name: str, what: str) -> bytes | None:
        file, passphrase = self.plan.points.base.files.get(name), self._options.passphrase
        if file is None:
            return None
        if file.is_encrypted and self._options.without_credentials:
            self.reported.append(notice(FindingKind.WITHOUT_CREDENTIALS, name, what=what))
            return None
        try:
            data = await self._repository.get(file.key, file.size)
        except BackupDamaged as error:
            if not self._choice.skips_damage:
                raise
            self._damaged(name, str(error))
            return None
        if not file.is_encrypted:
            return data
        if passphrase is None:
            raise CopyRefused(f"{what} encrypted: give --passphrase-file, or --without-credentials")
        return passphrase.decrypt(data)

    # --- schemas

    async def _plan_schemas(self, topics: list[SourceTopic], *, whole: SourceTopic | None) -> None:
        """Decide which saved schemas to add to the target cluster's schema registry, and collect
        them in `self.additions`.

        Normally these are the schemas that `topics` need. To add all saved schemas, pass the
        backed-up registry's own topic as `whole`.
        """
        copied = {topic.name for topic in topics}
        if whole and (history := await self._history(whole, copied, whole=True)):
            self._add_schemas(whole, history.for_all())
        self.additions.check(self._registry)
        # Most topics share a history, and these questions take a look at all of its schemas.
        clashes = cache(lambda history: history.clashes_with(self._registry))
        is_within = cache(lambda history: history.is_within(self._registry))
        for topic in topics:
            history = await self._history(topic, copied)
            # Records may also name a schema that the source has deleted.
            if history and (not whole or clashes(history)):
                # If the cluster has all saved schemas already, no record has to be read.
                used = set() if is_within(history) else await self._saved.used_by(topic, history)
                name = self.plan.sources[topic.id].topic.name
                self._add_schemas(topic, history.for_topic(name, topic.name, used))
        self._adds_schemas = bool([*self.additions.lacking(self._registry, self._schema_differs)])

    async def _history(
        self, topic: SourceTopic, copied: Collection[str], *, whole: bool = False
    ) -> schemas.RegistryHistory | None:
        if (replay := await self._saved.replay(topic.id, whole=whole)) is None:
            return None
        for each in replay.findings:
            # The copier names the damage in the topics that it copies.
            if each.kind is not FindingKind.DAMAGE or each.subject not in copied:
                self.reported.append(each)
        return replay.history

    def _add_schemas(self, topic: SourceTopic, additions: schemas.Additions) -> None:
        # The source's own versions are not restored. Elsewhere they may be an interrupted run's.
        if self._is_source:
            later, find = additions.added_later, self._registry.version
            additions.added_later = [each for each in later if not find(each.subject, each.number)]
        self.additions.update(additions)
        self.reported += added_later(self.plan, topic.id, additions)

    def _schema_differs(self, text: str) -> None:
        self.target.differs(difference(FindingKind.SCHEMA_DIFFERS, schema=text))

    def _damaged(self, name: str, damage: str) -> None:
        self.reported.append(difference(FindingKind.DAMAGE, name, damage=damage))
