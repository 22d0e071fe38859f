"""Takes a principal's permissions away, without giving anybody more access than before.

Deleting an ACL gives access if it is a DENY. With `allow.everyone.if.no.acl.found`, so does
deleting the last ACL of a resource.
"""

import secrets
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from metadata.cluster.acls import (
    Acl,
    AclFilter,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
    ResourcePattern,
    acl_text,
    covering,
)
from metadata.cluster.settings.security import ALLOW_EVERYONE
from metadata.input.partition_names import shortened
from partitions.clients.kafka import Address, Client, ClientError, authorized
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.tools.admin.broker_views import ASK_S, own_settings
from partitions.clients.tools.admin.connecting import ask_each
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.security import acls
from partitions.clients.tools.target import step_s
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from raftlog.time_slices import slices

FILTERS_AT_ONCE: Final = 500
ANOTHER_ACL: Final = (
    "first give each of these resources another ACL, such as DESCRIBE for an administrator"
)


class Revocation(NamedTuple):
    """The ACLs of a principal, by what deleting them would do."""

    harmless: list[Acl]
    denying: list[Acl]
    last: list[Acl]
    """The ALLOWs without which a resource would be open to everybody."""

    @property
    def why_last(self) -> str:
        """Return a sentence that names the `last` ACLs, and says why they stay."""
        return (
            f"{ALLOW_EVERYONE} may open a resource to everybody when it loses its last ACL: "
            f"{summary(self.last)}"
        )


def summary(some: Iterable[Acl]) -> str:
    """Name the first few ACLs, and count the others."""
    return shortened(sorted(map(acl_text, some)), 0, "ACL")


async def plan(client: Client, principals: Collection[str]) -> Revocation:
    """Find out which ACLs of the principals can be deleted without giving anybody access."""
    stored = await acls.listed(client, AclFilter())
    own = [acl for acl in stored if acl.principal in principals]
    allowing = [acl for acl in own if acl.permission == AclPermission.ALLOW]
    denying = [acl for acl in own if acl.permission != AclPermission.ALLOW]
    last = last_of_resources(allowing, stored)
    if last and not await _may_allow_everyone(client, stored):
        last = set()
    return Revocation([acl for acl in allowing if acl not in last], denying, sorted(last))


def last_of_resources(removals: Collection[Acl], stored: Iterable[Acl]) -> set[Acl]:
    """Return the `removals` that must stay, so that each resource with an ACL keeps one. Of
    patterns that include each other, only the widest stays."""
    remaining = {*map(_pattern, {*stored}.difference(removals))}
    removed = {*map(_pattern, removals)}
    needed = {
        pattern
        for pattern in removed - remaining
        if not any(each in remaining or each in removed for each in covering(pattern) - {pattern})
    }
    return {acl for acl in removals if _pattern(acl) in needed}


async def revoke(client: Client, principals: Sequence[str], found: Revocation) -> list[Acl]:
    """Delete the harmless ACLs of a `plan`, and return those that were deleted."""
    wanted = [AclFilter(principal=each, permission=AclPermission.ALLOW) for each in principals]
    if found.last:
        wanted = [AclFilter(*acl) for acl in found.harmless]
    return [
        acl
        for some in slices(wanted, FILTERS_AT_ONCE)
        for acl in await acls.remove(client, principals[0], some)
    ]


async def allowed_to(client: Client, user: str) -> list[Acl]:
    """Return the ALLOWs that a new user of this name would get."""
    wanted = AclFilter(principal=f"User:{user}", permission=AclPermission.ALLOW)
    try:
        return await acls.listed(client, wanted)
    except acls.AclsAreOff:
        return []


async def revoke_from_name(client: Client, user: str) -> list[Acl]:
    """Delete all ALLOWs of a name that a new user is about to get, and return them. If one of them
    must stay, raise Failed and delete none."""
    principals = [f"User:{user}"]
    found = await plan(client, principals)
    if found.last:
        raise Failed(f"nothing was changed, because {found.why_last}; {ANOTHER_ACL}")
    return await revoke(client, principals, found)


def _pattern(acl: Acl) -> ResourcePattern:
    return acl.resource_type, acl.pattern_type, acl.resource_name


async def _may_allow_everyone(client: Client, stored: Iterable[Acl]) -> bool:
    """Return False if the brokers that respond are known to refuse what has no ACL."""
    addresses, patterns = await client.brokers(), {*map(_pattern, stored)}

    async def is_open(single: Client, address: Address) -> bool:
        if await authorized.on_cluster(single, AclOperation.DESCRIBE_CONFIGS, address):
            # Apache Kafka omits the setting unless it is set, and then hides its value.
            own = await own_settings(single, address, addresses, [ALLOW_EVERYONE])
            if value := own.get(ALLOW_EVERYONE, "false"):
                return value.lower() == "true"
        if await _hides_offsets(single, address, patterns):
            return False
        return not await _refuses_unknown(single, address, patterns)

    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), is_open)
    known = [each for each in answers.values() if not isinstance(each, ClientError)]
    return any(known) or not known


def _has_no_acl(kind: AclResourceType, name: str, patterns: Collection[ResourcePattern]) -> bool:
    return covering((kind, PatternType.LITERAL, name)).isdisjoint(patterns)


async def _hides_offsets(
    client: Client, address: Address, patterns: Collection[ResourcePattern]
) -> bool:
    """Return whether `__consumer_offsets` exists and has no ACL, but a broker does not list it.
    Neither request is refused, so the audit log gets nothing."""
    if not _has_no_acl(AclResourceType.TOPIC, CONSUMER_OFFSETS, patterns):
        return False
    of_leaders = wire.describe_coordinators.DescribeCoordinatorsRequest(topic=CONSUMER_OFFSETS)
    found = await unless_lacking(client.send(address, of_leaders))
    if found is None or min(found.leaders, default=-1) < 0:  # A new topic is not listed either.
        return False
    listed = await client.send(address, wire.metadata.MetadataRequest(topics=None))
    return not listed.error_code and all(each.name != CONSUMER_OFFSETS for each in listed.topics)


async def _refuses_unknown(
    client: Client, address: Address, patterns: Collection[ResourcePattern]
) -> bool:
    """Return whether a broker refuses a resource that has no ACL, which it then logs. That tells
    nothing if there are wildcards for both groups and transactional ids."""
    name = f"?quorate-{secrets.token_hex(8)}"
    if _has_no_acl(AclResourceType.GROUP, name, patterns):
        of_groups = wire.describe_groups.DescribeGroupsRequest(groups=[name])
        groups = (await client.send(address, of_groups)).groups
        return any(each.error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED for each in groups)
    if _has_no_acl(AclResourceType.TRANSACTIONAL_ID, name, patterns):
        of_ids = wire.describe_transactions.DescribeTransactionsRequest(transactional_ids=[name])
        ids = (await client.send(address, of_ids)).transaction_states
        return any(x.error_code == ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED for x in ids)
    return False
