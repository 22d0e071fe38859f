"""Writes groups, settings, access rules, quotas and users to a cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final, TypeVar

from msgspec.structs import astuple

from metadata.settings import broker_definition
from metadata.settings.table import group_definition
from partitions import wire
from partitions.client import (
    ALL_ERRORS,
    CONTROLLER,
    Client,
    ClientError,
    Coordinator,
    TopicPartition,
    configs,
    offsets,
    results,
    users,
)
from partitions.client.configs import ResourceType
from partitions.client.groups import progress, resets
from partitions.client.groups.descriptions import Kind
from partitions.copy.cluster import settings, survey
from partitions.copy.model import Committed, Group, Quota, Rule, Survey, User, pages
from partitions.errors import ErrorCode

K = TypeVar("K")
V = TypeVar("V")
Offsets = Mapping[TopicPartition, Committed]

_HAS_MEMBERS: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.NON_EMPTY_GROUP)


class StateWriter:
    """Adds what the cluster lacks. What it has with another value is kept and named, unless this
    `follows` its source."""

    def __init__(
        self,
        client: Client,
        *,
        follows: bool,
        acting: Collection[str],
        differs: Callable[[str], None],
    ) -> None:
        """`differs` gets a sentence for each thing that is not as in the source."""
        self._client = client
        self._follows = follows
        self._acting = acting
        self._differs = differs
        self._committed: dict[str, Offsets] = {}
        self._rules: list[Rule] = []
        self._quotas: list[Quota] = []
        self._users: list[User] = []

    async def attempt(self, what: str, work: Awaitable[None]) -> None:
        """A refusal by the cluster is a difference. Other errors are raised."""
        try:
            await work
        except ClientError as error:
            if error.retriable or error.unknown:
                raise
            why = "it has members here" if error.code in _HAS_MEMBERS else error.reason
            self._differs(f"{what}: not copied: {why} [{error.code.name}]")

    def _missing(
        self, wanted: Mapping[K, V], present: Mapping[K, object], what: Callable[[K], str]
    ) -> dict[K, V]:
        changes = {}
        for key, value in wanted.items():
            if key not in present or (self._follows and present[key] != value):
                changes[key] = value
            elif present[key] != value:
                self._differs(f"{what(key)} stays {present[key]}; the source has {value}")
        return changes

    # --- settings

    async def cluster_settings(self, given: Mapping[str, str], *, has_others: bool) -> None:
        """`has_others`: the cluster has topics of its own, which new defaults would change."""
        if not given:
            return
        wanted = settings.accepted(
            given, broker_definition, self._acting, lambda text: self._differs(f"cluster: {text}")
        )
        present = await survey.cluster_settings(self._client)
        for key, value in self._missing(wanted, present, lambda key: f"cluster: {key}").items():
            if has_others and key not in self._acting:
                self._differs(f"cluster: {key}={value} is left out, because there are other topics")
            else:
                change = configs.alter(self._client, ResourceType.BROKER, {"": {key: value}})
                await self.attempt(f"cluster: {key}", change)

    async def group_settings(self, groups: Collection[Group]) -> None:
        """The settings of these groups."""
        having = [group for group in groups if group.settings]
        present = await survey.group_settings(self._client) if having else {}
        for group in having:
            await self._of_group(group, present.get(group.name, {}))

    async def _of_group(self, group: Group, present: Mapping[str, str]) -> None:
        what = f"group {group.name}"
        wanted = settings.accepted(
            group.settings, group_definition, self._acting, lambda t: self._differs(f"{what}: {t}")
        )
        if changes := self._missing(wanted, present, lambda key: f"{what}: {key}"):
            change = configs.alter(self._client, ResourceType.GROUP, {group.name: changes})
            await self.attempt(f"the settings of {what}", change)

    # --- offsets

    async def offsets(self, groups: list[tuple[Group, Offsets]]) -> None:
        """Commit these offsets of groups."""
        self._committed = {g.name: self._committed.get(g.name, {}) for g, _ in groups}
        changed = [(group, own) for group, own in groups if own != self._committed[group.name]]
        for some in pages(changed):
            works = {
                group.name: self.attempt(
                    f"the offsets of group {group.name}", self._commit(group, own)
                )
                for group, own in some
            }
            results(await self._client.gather(works))

    async def _commit(self, group: Group, wanted: Offsets) -> None:
        kind = Kind.SHARE if group.is_share else Kind.CLASSIC
        known = await progress.positions(self._client, group.name, kind)
        changes = self._missing(
            {place: each.offset for place, each in wanted.items()},
            {place: each.offset for place, each in known.items()},
            lambda place: f"group {group.name}: the offset in {place.topic}-{place.partition}",
        )

        async def attempt() -> None:
            if group.is_share:
                found = await resets.set_offsets(self._client, group.name, kind, changes)
                codes = list(found.values())
            else:
                codes = await self._commit_with_metadata(group.name, changes, wanted)
            for code in filter(None, codes):
                # The coordinator's broker may not know a new topic yet.
                is_late = code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                raise ClientError.of(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if is_late else code)

        if changes:
            await self._client.retrying(attempt, idempotent=True)
        self._committed[group.name] = wanted

    async def _commit_with_metadata(
        self, group: str, changes: Mapping[TopicPartition, int], wanted: Offsets
    ) -> list[int]:
        request = offsets.commit_request(group, changes)
        for topic in request.topics:
            for part in topic.partitions:
                place = TopicPartition(topic.name, part.partition_index)
                part.committed_leader_epoch = -1
                part.committed_metadata = wanted[place].metadata or ""
        response = await self._client.request(
            Coordinator(group), request, version=range(2, 10), accept=ALL_ERRORS, idempotent=True
        )
        return [part.error_code for topic in response.topics for part in topic.partitions]

    # --- security

    async def security(self, source: Survey) -> None:
        """Users, quotas and rules. What an earlier survey had, and this one lacks, is removed."""
        if source.users and source.users != self._users:
            await self.attempt("the users", self._add_users(source.users))
        if source.quotas != self._quotas:
            await self.attempt("the quotas", self._set_quotas(source.quotas, source.omitted))
        if source.rules != self._rules:
            await self.attempt("the access rules", self._set_rules(source.rules, source.omitted))

    async def _add_users(self, wanted: list[User]) -> None:
        present = {User(*each) for each in await users.export_credentials(self._client)}
        names = set() if self._follows else {each.user for each in present - {*wanted}}
        lacking = [each for each in wanted if each not in present]
        for name in sorted(names & {each.user for each in lacking}):
            self._differs(f"user {name} exists, and keeps the password that it has here")
        for some in pages([each for each in lacking if each.user not in names]):
            await users.import_credentials(
                self._client, [users.Credential(*astuple(each)) for each in some]
            )
        self._users = wanted

    async def _set_quotas(self, quotas: list[Quota], omitted: list[str]) -> None:
        wanted = {(each.entity, each.name): each.value for each in quotas}
        present = {(q.entity, q.name): q.value for q in await survey.quotas(self._client)}
        changes: dict[tuple[tuple[tuple[str, str | None], ...], str], float | None] = {
            (q.entity, q.name): None
            for q in self._quotas
            if (q.entity, q.name) not in wanted and survey.NO_QUOTAS not in omitted
        }
        changes |= self._missing(wanted, present, lambda key: f"quota {key[1]} of {dict(key[0])}")
        schema = wire.alter_client_quotas
        for (entity, name), value in changes.items():
            entry = schema.RequestEntryData(
                entity=[schema.EntityData(entity_type=k, entity_name=n) for k, n in entity],
                ops=[schema.OpData(key=name, value=value or 0.0, remove=value is None)],
            )
            request = schema.AlterClientQuotasRequest(entries=[entry])
            await self._client.request(CONTROLLER, request, idempotent=True)
        self._quotas = quotas

    async def _set_rules(self, wanted: list[Rule], omitted: list[str]) -> None:
        present = set(await survey.rules(self._client))
        for some in pages([rule for rule in wanted if rule not in present]):
            creations = [
                wire.create_acls.AclCreation(
                    resource_type=rule.resource_type,
                    resource_name=rule.resource_name,
                    resource_pattern_type=rule.pattern_type,
                    principal=rule.principal,
                    host=rule.host,
                    operation=rule.operation,
                    permission_type=rule.permission,
                )
                for rule in some
            ]
            creation = wire.create_acls.CreateAclsRequest(creations=creations)
            await self._client.request(CONTROLLER, creation, idempotent=True)
        gone = [] if survey.NO_RULES in omitted else sorted({*self._rules} - {*wanted})
        for some in pages(gone):
            filters = [
                wire.delete_acls.DeleteAclsFilter(
                    resource_type_filter=rule.resource_type,
                    resource_name_filter=rule.resource_name,
                    pattern_type_filter=rule.pattern_type,
                    principal_filter=rule.principal,
                    host_filter=rule.host,
                    operation=rule.operation,
                    permission_type=rule.permission,
                )
                for rule in some
            ]
            deletion = wire.delete_acls.DeleteAclsRequest(filters=filters)
            await self._client.request(CONTROLLER, deletion, idempotent=True)
        self._rules = wanted
