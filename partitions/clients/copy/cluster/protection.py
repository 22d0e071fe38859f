"""Reads who may use a target cluster's topics, so that no copy is more open than its source."""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from metadata.cluster.acls import AclPermission
from metadata.cluster.settings.security import ALLOW_EVERYONE
from partitions.clients.copy import entries
from partitions.clients.copy.cluster import describing
from partitions.clients.copy.cluster.journal import OPENED, MirrorJournal
from partitions.clients.copy.exposure import (
    OR_FLAG,
    TargetAccess,
    TopicAcls,
    exposure,
)
from partitions.clients.copy.model import (
    AclBinding,
    ClusterDescription,
    CopiedUser,
    CopySubject,
    Unprotected,
)
from partitions.clients.kafka import Client, ClientError, configs, users
from partitions.protocol.errors import ErrorCode

Protected = Mapping[str, list[AclBinding] | None]
"""Maps the name of each copy to the ACLs of its source topic, or to None if these are hidden."""

_SUPER_USERS: Final = "super.users"


def has_authorizer(source: ClusterDescription) -> bool:
    """Return whether the source enforces ACLs. In the backups of earlier releases, only the ACLs or
    their denial show that."""
    return source.has_authorizer or bool(source.acls) or describing.NO_ACLS in source.omitted


def acls_by_topic(source: ClusterDescription, names: Iterable[str]) -> Protected:
    """Return the ACLs that match each of these topics in the source."""
    if describing.NO_ACLS in source.omitted:
        return dict.fromkeys(names)
    acls = TopicAcls(source.acls)
    return {name: acls.of(name) for name in names}


async def require_protection(target: Client, source: ClusterDescription) -> None:
    """Raise Unprotected if the source has ACLs or logins, and the target has nothing in their
    place."""
    lacks_logins = source.has_logins and not target.logs_in
    if not (has_authorizer(source) or lacks_logins) or await _acls(target) is not None:
        return
    if has_authorizer(source):
        raise Unprotected(
            "the source protects its records with ACLs, and this cluster has no authorizer, so "
            f"every client could read them: set authorizer.class.name here, {OR_FLAG}"
        )
    raise Unprotected(
        "the source's clients log in, and this cluster serves clients without a login, so anybody "
        f"could read the records: connect to a listener with SASL or certificates, {OR_FLAG}"
    )


async def exposed(
    target: Client, source: ClusterDescription, names: Iterable[str], journal: MirrorJournal | None
) -> dict[str, str]:
    """Return, by name, why each of these topics is more open in the target than in the source."""
    if source.is_doubted and not (journal and dict(journal.of_all_sources(OPENED))):
        # Only a promotion keeps a mirror from following revocations, so a difference most likely
        # means that the source is out of date.
        allows = [acl for acl in source.acls if acl.permission == AclPermission.ALLOW]
        journal, source = None, replace(source, acls=allows)
    revoked_users = await _revoked_users(target, source, journal) if journal else []
    if not revoked_users and not has_authorizer(source):
        return {}
    present, revoked_acls = await _acls(target), set[AclBinding]()
    if journal and CopySubject.ACL not in source.unseen:
        made = journal.section(CopySubject.ACL)
        written = {e.thing for key, e in entries.of_acls(present or ()).items() if key in made}
        revoked_acls = written - {*source.acls}
    access = TargetAccess(revoked_acls, revoked_users, has_authorizer=present is not None)
    return await _exposed(target, acls_by_topic(source, names), present or [], access)


async def exposed_by_restore(
    target: Client, topics: Protected, added: Iterable[AclBinding]
) -> dict[str, str]:
    """Predict `exposed` for a restore that will add these ACLs to the target."""
    return await _exposed(target, topics, [*(await _acls(target) or ()), *added], TargetAccess())


async def _exposed(
    target: Client, topics: Protected, present: list[AclBinding], access: TargetAccess
) -> dict[str, str]:
    index = TopicAcls(present)
    here = {name: index.of(name) for name in topics}
    if access.revoked_users or any(own != [] and not here[name] for name, own in topics.items()):
        access = await _with_brokers_settings(target, access)
    return {name: why for name, own in topics.items() if (why := exposure(own, here[name], access))}


async def _acls(target: Client) -> list[AclBinding] | None:
    """Return the ACLs that this user may see, or None if the cluster has no authorizer."""
    try:
        return await describing.list_acls(target)
    except ClientError as error:
        if error.code is ErrorCode.SECURITY_DISABLED:
            return None
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            return []
        raise


async def _revoked_users(
    target: Client, source: ClusterDescription, journal: MirrorJournal
) -> list[str]:
    if CopySubject.USER in source.unseen:
        return []
    current = {each.value for each in entries.of_users(source.users).values()}
    revoked = set().union(*journal.section(CopySubject.USER).values()) - current
    if not revoked:
        return []
    present = [CopiedUser(*each) for each in await users.export_credentials(target)]
    return sorted({e.thing.user for e in entries.of_users(present).values() if e.value in revoked})


async def _with_brokers_settings(target: Client, access: TargetAccess) -> TargetAccess:
    """Add what any of the brokers grants. Settings that this user may not read count as unset."""
    kind, keys = configs.ConfigOwnerType.BROKER, [ALLOW_EVERYONE, _SUPER_USERS]
    denied = [ErrorCode.CLUSTER_AUTHORIZATION_FAILED]
    asked = await target.gather(
        {
            str(node): configs.describe(target, kind, [str(node)], keys, address, denied)
            for node, address in (await target.brokers()).items()
        }
    )
    errors = [each for each in asked.values() if isinstance(each, ClientError)]
    if errors and len(errors) == len(asked):
        raise errors[0]
    found = [
        (key, entry.value or "")
        for node, described in asked.items()
        if not isinstance(described, ClientError)
        for key, entry in described[node].items()
    ]
    lists = [value for key, value in found if key == _SUPER_USERS]
    return access._replace(
        allows_everyone=any(k == ALLOW_EVERYONE and v.lower() == "true" for k, v in found),
        super_users={name.strip() for each in lists for name in each.split(";")},
    )
