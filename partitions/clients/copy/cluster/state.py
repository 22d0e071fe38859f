"""Writes settings, ACLs, quotas and users to a target cluster, without overwriting what others have
put there.

Each of these is an *entry*, with a key and a value (`partitions.clients.copy.entries`). A restore
only adds the entries that the target lacks. A mirror also follows changes and removals, but only of
entries that it wrote itself. Its journal lists, for each key, the values that it may have written:
its *claims*. An entry whose value in the target is not claimed is *foreign*, and stays.

The invariant is that a value is claimed before it is written, and that the old value stays claimed
until the write has succeeded. So after a crash at any point, the mirror recognizes its own work.
For example, a quota goes through these states:

    step                             source  target  claims
    1. it is created in the source   10      -       -
       the mirror claims it          10      -       [10, 10]   twice: about to be added
       writes it                     10      10      [10, 10]
       and settles the claim         10      10      [10]
    2. it is changed in the source   20      10      [10]
       the mirror claims both        20      10      [10, 20]   either may survive a crash
       writes and settles            20      20      [20]
    3. it is removed in the source   -       20      [20]
       the mirror removes it         -       -       [20]
       and drops the claim           -       -       -

Had an operator set the target's quota to 15 after step 1, it would be foreign: steps 2 and 3 would
leave it at 15. A quota of 10 that the target had before the mirror began is never claimed, and
stays too.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from typing import Any, Final

from metadata.cluster.settings import ConfigDef, broker_definition
from metadata.cluster.settings.table import group_definition
from partitions.clients.copy import entries, refusals
from partitions.clients.copy.cluster import describing, settings
from partitions.clients.copy.cluster.journal import INHERITED, REFUSALS, MirrorJournal
from partitions.clients.copy.cluster.security import SecurityWriter, refusal
from partitions.clients.copy.entries import ClusterEntry
from partitions.clients.copy.findings import CopyFinding, FindingKind, difference, notice
from partitions.clients.copy.in_use import InUse
from partitions.clients.copy.model import (
    AclBinding,
    ClusterDescription,
    CopiedUser,
    CopySubject,
    Quota,
)
from partitions.clients.copy.phases import for_each
from partitions.clients.kafka import Client, ClientError, configs, users
from partitions.clients.kafka.configs import AlterConfigOperation, ConfigOwnerType
from partitions.protocol.errors import ErrorCode

Setting = ClusterEntry[tuple[str, str]]
AclEntry = ClusterEntry[AclBinding]

HAS_MEMBERS: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.NON_EMPTY_GROUP)


class StateWriter:
    """Adds the settings, ACLs, quotas and users that the target cluster of a restore or mirror
    lacks.

    One that exists there with another value is kept and reported. It is only changed or removed to
    follow the source if a mirror wrote it, according to the journal topic in which mirrors record
    their writes.
    """

    def __init__(
        self,
        client: Client,
        journal: MirrorJournal | None,
        *,
        acting: Collection[str],
        differs: Callable[[CopyFinding | str], None],
        in_use: Callable[[ClusterDescription, CopySubject], Awaitable[InUse]] | None = None,
    ) -> None:
        """Prepare to write to the cluster of `client`. `journal` is a mirror's record of what it
        has written, and None for a restore.

        `acting` names the settings with side effects that may be copied. `differs` is called with
        each difference from the source. `in_use` is called before each change, to learn
        which settings, ACLs, quotas and users must stay as they are.
        """
        self.differs = differs
        self.refusals: dict[str, str] = {}
        """The `Refusals` of the present cycle, except those because a group has members."""
        self.validate_only = False
        """Whether nothing is changed, and only the differences are reported."""
        self._recorded_refusals: list[str] | None = None
        self._client = client
        self._journal = journal
        self._acting = acting
        self._in_use = in_use
        self._written: dict[CopySubject, Mapping[str, ClusterEntry[Any]]] = {}

    def forget(self) -> None:
        """Forget which settings, ACLs, quotas and users were last written to the target cluster.
        The next write then reads the target again, even if the source has not changed."""
        self._written = {}

    async def attempt(self, what: str, work: Awaitable[None]) -> bool:
        """Await `work`, a request that changes the target cluster, and return whether it was
        accepted.

        If the cluster definitely refuses it, report that `what` was not copied. Retriable errors
        and unknown outcomes are raised.
        """
        try:
            await work
        except ClientError as error:
            if error.retriable or error.unknown:
                raise
            if error.code in HAS_MEMBERS:
                self.differs(refusal(what, ClientError.of(error.code, "it has members here")))
            else:
                self.refused(refusal(what, error))
            return False
        return True

    def refused(self, finding: CopyFinding) -> None:
        """Report that the target has refused a change of the finding's subject."""
        self.refusals[finding.subject] = str(finding)
        self.differs(finding)

    async def record_refusals(self) -> None:
        """Store the cycle's refusals in a mirror's journal, in place of the earlier ones.

        Those of other mirrors are only dropped at the start, and they record them again.
        """
        assert self._journal is not None
        earlier = self._recorded_refusals
        if earlier is None:
            earlier = list(self._journal.section(REFUSALS))
        current = {name: [text] for name, text in self.refusals.items()}
        await self._record(REFUSALS, {**dict.fromkeys(earlier), **current})
        self._recorded_refusals = list(current)

    async def _reconcile[T](
        self,
        source: ClusterDescription,
        subject: CopySubject,
        wanted: Mapping[str, ClusterEntry[T]],
        read: Callable[[], Awaitable[Mapping[str, ClusterEntry[T]]]],
        write: Callable[[list[ClusterEntry[T]], list[ClusterEntry[T]]], Awaitable[None]],
    ) -> None:
        """Add, change and remove the target cluster's entries of one kind, such as ACLs or quotas,
        so that they match the source's entries `wanted`. Values that no mirror has written are left
        alone. The module's docstring has an example.

        `read` returns the target's current entries. `write` takes the entries to set, and those to
        remove.
        """
        # If the source's entries could not be read, their absence must not count as a removal.
        is_unseen = subject in source.unseen and not wanted
        if is_unseen or self._written.get(subject) == wanted:
            return
        # Step 1: compare. `made` has the journal's claims, and is a live view of them.
        made = self._journal.section(subject) if self._journal else {}
        present = await read() if wanted or made else {}
        equal = {k: [e.value] for k, e in wanted.items() if k in present and present[k] == e}
        # A mirror of an earlier release kept no journal. Once, claim all that equals the source.
        if self._journal and subject in self._journal.section(INHERITED):
            await self._record(subject, equal)
            await self._record(INHERITED, {subject: None})
        foreign = entries.foreign(present, made)
        changes = {}
        for key, entry in wanted.items():
            if key not in equal and entry.name in foreign:
                text = entries.kept_text(foreign[entry.name], entry)
                self.differs(difference(FindingKind.VALUE_KEPT, entry.name, kept=text))
            elif key not in equal:
                changes[key] = entry
        # Step 2: find the claimed keys that the source has removed. A setting that an earlier run
        # was asked to copy is not in `wanted`, but is still in the source, so it stays.
        in_source = entries.of_description(source)[subject]
        revoked = [key for key in made if key not in in_source]
        # Entries that promoted topics depend on are neither changed nor removed.
        kept = await self._kept(source, subject, [*changes, *revoked], present)
        changes = {key: entry for key, entry in changes.items() if key not in kept}
        revoked = [key for key in revoked if key not in kept]
        removals = [
            present[k] for k in revoked if k in present and present[k].value in made.get(k, ())
        ]
        # Step 3: claim the old and the new value, and only then write.
        claims = {key: [present.get(key, new).value, new.value] for key, new in changes.items()}
        await self._record(subject, claims)
        await write(list(changes.values()), removals)
        if self._journal and (claims or revoked):  # Another copier may have changed the claims.
            await self._journal.catch_up()
        # A refused entry keeps its claims, and the next cycle tries it again.
        known = {**present, **wanted}
        refused = {key for key, each in known.items() if refusals.of_entry(each) in self.refusals}
        revoked = [key for key in revoked if key not in refused]
        dropped = {key: made.get(key, []) for key in revoked}
        # Step 4: narrow each claim to the written value, and drop those of removed keys. From now
        # on, the former value or its absence would be the operator's doing. A former password stays
        # claimed: its salt is unique, so only a slower copier can write it again.
        settled = {
            key: [entry.value]
            for key, entry in wanted.items()
            if key not in refused and (own := made.get(key)) and entry.value in own
            if (own == claims[key] if key in claims else key in equal)
            if subject is not CopySubject.USER or len({*own}) == 1
        }
        # If another copier has replaced a claim meanwhile, either write may have come last. So both
        # values stay claimed. Each is listed once, because the entry has been written. After a
        # refusal nothing was written here, and the other copier's claim stands.
        for key, own in claims.items():
            if others := [value for value in made.get(key, ()) if value not in own]:
                claims[key] = made[key] if key in refused else [*dict.fromkeys(own), *others]
        await self._record(subject, claims | settled | dict.fromkeys(revoked))
        # Step 5: a slower copier may have written a removed entry again meanwhile. Such an entry
        # gets its claim back, so that the next cycle removes it.
        present = await read() if dropped else {}
        back = {k: own for k, own in dropped.items() if k in present and present[k].value in own}
        await self._record(subject, back)
        if not back and not refused:
            self._written[subject] = wanted

    async def _kept[T](
        self,
        source: ClusterDescription,
        subject: CopySubject,
        keys: list[str],
        present: Mapping[str, ClusterEntry[T]],
    ) -> set[str]:
        """Return those `keys` of settings, ACLs, quotas or users that a mirror must not change or
        remove, for example because the target's clients depend on them. Each is reported as a
        difference from the source."""
        if not keys or self._in_use is None or self._journal is None:
            return set()
        in_use, in_source = (
            await self._in_use(source, subject),
            entries.of_description(source)[subject],
        )
        texts = in_use.kept(subject, in_source, present, self._journal.section(subject))
        for key in filter(texts.__contains__, keys):
            self.differs(texts[key])
        return texts.keys() & keys

    async def _record(self, section: str, changes: Mapping[str, list[str] | None]) -> None:
        if self._journal is not None:
            await self._journal.record(section, changes)

    # --- settings

    async def cluster_settings(self, source: ClusterDescription, *, has_others: bool) -> None:
        """Copy the source's cluster-wide dynamic broker settings to the target cluster.

        `has_others` means that the target has topics that are not part of this copy. A new
        cluster-wide default would affect them too, so it is only added if the user has named it
        with `--with-setting`.
        """

        async def read() -> dict[str, Setting]:
            found = await describing.cluster_settings(self._client)
            return entries.of_settings({"": {key: value or "" for key, value in found.items()}})

        wanted = entries.of_settings(
            {"": self.accepted("cluster", source.settings, broker_definition)}
        )
        if has_others and wanted:
            present = await read()
            for key, entry in list(wanted.items()):
                if key not in present and entry.thing[1] not in self._acting:
                    setting = f"{entry.thing[1]}={entry.value}"
                    why = f"{setting} is left out, because there are other topics"
                    self.differs(difference(FindingKind.SETTING_LEFT_OUT, "cluster", reason=why))
                    del wanted[key]
        write = partial(self._write_settings, ConfigOwnerType.BROKER)
        await self._reconcile(source, CopySubject.SETTING, wanted, read, write)

    async def group_settings(self, source: ClusterDescription) -> None:
        """Write the settings of the source's groups."""

        async def read() -> dict[str, Setting]:
            return entries.of_settings(await describing.group_settings(self._client))

        accepted = {
            group.name: self.accepted(f"group {group.name}", group.settings, group_definition)
            for group in source.groups
        }
        write = partial(self._write_settings, ConfigOwnerType.GROUP)
        await self._reconcile(
            source, CopySubject.GROUP_SETTING, entries.of_settings(accepted), read, write
        )

    def accepted(
        self, what: str, given: Mapping[str, str], definition: Callable[[str], ConfigDef]
    ) -> dict[str, str]:
        """Return the settings of `what` that may be copied, and report the others."""

        kept: dict[str, str] = {}
        for name, value in sorted(given.items()):
            reasons: list[str] = []
            kept |= settings.accepted({name: value}, definition, self._acting, reasons.append)
            report = notice if name in settings.THROTTLED_REPLICAS else difference
            for reason in reasons:
                self.differs(report(FindingKind.SETTING_LEFT_OUT, what, reason=reason))
        return kept

    async def _write_settings(
        self, kind: ConfigOwnerType, changes: list[Setting], removals: list[Setting]
    ) -> None:
        """Apply changes and removals of group or cluster-wide settings in the target cluster. All
        settings of one group go in one request, because they depend on each other. Cluster-wide
        settings are sent one by one."""
        requests: dict[tuple[str, str], list[tuple[str, AlterConfigOperation, str | None]]] = {}
        for each in changes:
            group, key = each.thing
            edit = key, AlterConfigOperation.SET, each.value
            requests.setdefault((refusals.of_entry(each), group), []).append(edit)
        for each in removals:
            group, key = each.thing
            removal = key, AlterConfigOperation.UNSET, None
            requests.setdefault((refusals.of_entry(each), group), []).append(removal)

        async def write(key: tuple[str, str]) -> None:
            what, group = key
            work = configs.edit(
                self._client, kind, {group: requests[key]}, validate_only=self.validate_only
            )
            await self.attempt(what, work)

        if kind is ConfigOwnerType.GROUP:
            await for_each(self._client, requests, write)
        else:
            await for_each(self._client, requests, write, at_once=1)

    # --- security

    async def security(self, source: ClusterDescription, *, with_quotas: bool = True) -> None:
        """Write the source's users, quotas and ACLs."""
        client = self._client
        present_acls: dict[str, AclEntry] = {}

        async def read_users() -> dict[str, ClusterEntry[CopiedUser]]:
            return entries.of_users(
                [CopiedUser(*each) for each in await users.export_credentials(client)]
            )

        async def read_quotas() -> dict[str, ClusterEntry[Quota]]:
            return entries.of_quotas(await describing.quotas(client))

        async def read_acls() -> dict[str, AclEntry]:
            nonlocal present_acls
            present_acls = entries.of_acls(await describing.list_acls(client))
            return present_acls

        writer = SecurityWriter(client, self.refused, validate_only=self.validate_only)

        async def write_acls(changes: list[AclEntry], removals: list[AclEntry]) -> None:
            await writer.acls(changes, removals, present_acls.values())

        wanted_users = entries.of_users(source.users)
        work = self._reconcile(source, CopySubject.USER, wanted_users, read_users, writer.users)
        await self.attempt(refusals.WHOLE[CopySubject.USER], work)
        if with_quotas:
            quotas = entries.of_quotas(source.quotas)
            work = self._reconcile(source, CopySubject.QUOTA, quotas, read_quotas, writer.quotas)
            await self.attempt(refusals.WHOLE[CopySubject.QUOTA], work)
        acls = entries.of_acls(source.acls)
        work = self._reconcile(source, CopySubject.ACL, acls, read_acls, write_acls)
        await self.attempt(refusals.WHOLE[CopySubject.ACL], work)
