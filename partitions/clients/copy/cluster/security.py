"""Sends the requests that write users, quotas and ACLs to a target cluster.

An entry that the cluster refuses is reported, and stops no other. An error that concerns the whole
request is raised.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Final

from msgspec.structs import asdict, astuple

from metadata.cluster.acls import (
    Acl,
    AclFilter,
    AclPermission,
    ResourcePattern,
    covering,
)
from metadata.cluster.decisions.acls import ACLS_MAX, TOO_MANY_ACLS, acl_fault
from partitions.clients.copy import entries
from partitions.clients.copy.entries import ClusterEntry
from partitions.clients.copy.findings import CopyFinding, FindingKind, difference
from partitions.clients.copy.model import AclBinding, CopiedUser, Quota, pages
from partitions.clients.copy.phases import for_each
from partitions.clients.kafka import CONTROLLER, Client, ClientError
from partitions.clients.kafka.acls import create_request, delete_request
from partitions.clients.kafka.errors import UNDECIDED
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

_OF_WHOLE_REQUEST: Final = (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.SECURITY_DISABLED)
_OF_ONE_ENTRY: Final = frozenset(
    code
    for code in ErrorCode
    if not code.retriable and code not in UNDECIDED and code not in _OF_WHOLE_REQUEST
)
_STILL_NEEDED: Final = (
    "another ACL for its resource was refused, so clients could gain access without this one"
)

"""An ACL's resource type, pattern type and resource name."""


def refusal(what: str, error: ClientError) -> CopyFinding:
    """Return the finding for something that the target has refused to write."""
    return difference(FindingKind.REFUSED, what, reason=error.reason, code=error.code.name)


class SecurityWriter:
    """Sets and removes users, quotas and ACLs, and calls `refused` for each that stays as it is.

    With `validate_only`, it changes nothing, and reports the refusals that can be foreseen.
    """

    def __init__(
        self, client: Client, refused: Callable[[CopyFinding], None], *, validate_only: bool
    ) -> None:
        self._client = client
        self._refused = refused
        self._validate_only = validate_only

    def _check_write(self, what: str, code: int, message: str | None) -> None:
        if code:
            self._refused(refusal(what, ClientError.of(code, message)))

    def _check_removal(self, what: str, code: int, message: str | None) -> None:
        if code and code != ErrorCode.RESOURCE_NOT_FOUND:
            reason = str(ClientError.of(code, message))
            self._refused(difference(FindingKind.NOT_REMOVED, what, reason=reason))

    async def users(
        self, changes: list[ClusterEntry[CopiedUser]], removals: list[ClusterEntry[CopiedUser]]
    ) -> None:
        """Write and remove SCRAM credentials. Their requests cannot only validate."""
        if self._validate_only:
            return
        importing, altering = wire.import_scram_credentials, wire.alter_user_scram_credentials
        names = {each.thing.user: each.name for each in changes}
        for some in pages(changes):
            credentials = [importing.ImportedCredential(**asdict(each.thing)) for each in some]
            creation = importing.ImportScramCredentialsRequest(credentials=credentials)
            for imported in (await self._send(creation)).results:
                self._check_write(names[imported.user], imported.error_code, imported.error_message)

        async def remove(entry: ClusterEntry[CopiedUser]) -> None:
            name, _, user = entry
            deletion = altering.ScramCredentialDeletion(name=user.user, mechanism=user.mechanism)
            request = altering.AlterUserScramCredentialsRequest(deletions=[deletion])
            for result in (await self._send(request)).results:
                self._check_removal(name, result.error_code, result.error_message)

        await for_each(self._client, removals, remove)  # a request may name a user only once

    async def quotas(
        self, changes: list[ClusterEntry[Quota]], removals: list[ClusterEntry[Quota]]
    ) -> None:
        """Write and remove quotas with a request each, because an entity's are refused together."""

        async def write(entry: ClusterEntry[Quota]) -> None:
            self._check_write(entry.name, *await self._alter_quota(entry.thing, removes=False))

        async def remove(entry: ClusterEntry[Quota]) -> None:
            self._check_removal(entry.name, *await self._alter_quota(entry.thing, removes=True))

        await for_each(self._client, changes, write)
        await for_each(self._client, removals, remove)

    async def _alter_quota(self, quota: Quota, *, removes: bool) -> tuple[int, str | None]:
        schema = wire.alter_client_quotas
        entry = schema.RequestEntryData(
            entity=[schema.EntityData(entity_type=k, entity_name=n) for k, n in quota.entity],
            ops=[schema.OpData(key=quota.name, value=quota.value, remove=removes)],
        )
        request = schema.AlterClientQuotasRequest(
            entries=[entry], validate_only=self._validate_only
        )
        (result,) = (await self._send(request)).entries
        return result.error_code, result.error_message

    async def acls(
        self,
        changes: list[ClusterEntry[AclBinding]],
        removals: list[ClusterEntry[AclBinding]],
        present: Collection[ClusterEntry[AclBinding]],
    ) -> None:
        """Write ACLs, and then remove those that are not `still_needed`. `present` has the
        cluster's ACLs before that."""
        if self._validate_only:
            self._validate_acls(changes, len(present))
            return
        stored, refused = {each.thing for each in present}, []
        # DENYs go first, so that no ALLOW is ever in force without its exceptions.
        for some in pages(sorted(changes, key=lambda e: e.thing.permission != AclPermission.DENY)):
            creation = create_request([Acl(*astuple(each.thing)) for each in some])
            results = (await self._send(creation)).results
            for (name, _, acl), result in zip(some, results, strict=True):
                self._check_write(name, result.error_code, result.error_message)
                if result.error_code:
                    refused.append(acl)
                else:
                    stored.add(acl)
        needed = still_needed([each.thing for each in removals], refused, stored)
        for each in entries.of_acls(needed).values():
            self._refused(difference(FindingKind.NOT_REMOVED, each.name, reason=_STILL_NEEDED))
        for some in pages([each for each in removals if each.thing not in needed]):
            deletion = delete_request([AclFilter(*astuple(each.thing)) for each in some])
            outcomes = (await self._send(deletion)).filter_results
            for each, outcome in zip(some, outcomes, strict=True):
                self._check_removal(each.name, outcome.error_code, outcome.error_message)

    def _validate_acls(self, changes: list[ClusterEntry[AclBinding]], count: int) -> None:
        """Apply the controller's own rules, since CreateAcls cannot only validate."""
        for name, _, acl in changes:
            fault = acl_fault(Acl(*astuple(acl)))
            if fault is None and count < ACLS_MAX:
                count += 1
            else:
                self._check_write(name, ErrorCode.INVALID_REQUEST, fault or TOO_MANY_ACLS)

    async def _send[R: wire.Response](self, request: wire.Request[R]) -> R:
        return await self._client.request(
            CONTROLLER, request, accept=_OF_ONE_ENTRY, idempotent=True
        )


def still_needed(
    removals: Collection[AclBinding], refused: Collection[AclBinding], stored: Iterable[AclBinding]
) -> set[AclBinding]:
    """Return the `removals` that must wait, because a `refused` ACL may have been their successor.

    A resource with a refused ACL keeps its DENYs. It also keeps its last ACL, since
    `allow.everyone.if.no.acl.found` would open it to everybody. `stored` has all ACLs of the
    cluster, including the `removals`.
    """
    refused_patterns = {_pattern(acl) for acl in refused}
    wider_than_refused = {pattern for acl in refused for pattern in covering(_pattern(acl))}
    affected = [
        acl
        for acl in sorted(removals)
        if _pattern(acl) in wider_than_refused or refused_patterns & covering(_pattern(acl))
    ]
    needed = {acl for acl in affected if acl.permission == AclPermission.DENY}
    remaining = {_pattern(acl) for acl in ({*stored} - {*removals}) | needed}
    for acl in affected:
        if not remaining & covering(_pattern(acl)):
            needed.add(acl)
            remaining.add(_pattern(acl))
    return needed


def _pattern(acl: AclBinding) -> ResourcePattern:
    return acl.resource_type, acl.pattern_type, acl.resource_name
