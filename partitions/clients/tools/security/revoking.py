"""Takes a principal's permissions away, without giving anybody more access than before.

Deleting an ACL gives access if it is a DENY. With `allow.everyone.if.no.acl.found`, so does
deleting the last ACL of a resource.
"""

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
from partitions.clients.tools.admin.broker_views import ASK_S, own_settings
from partitions.clients.tools.admin.connecting import ask_each
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.security import acls
from partitions.clients.tools.target import step_s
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
    doubtful: list[Acl]
    """Those of `harmless` that would be `last`, if a setting that cannot be read is true."""

    @property
    def why_last(self) -> str:
        """Return a sentence that names the `last` ACLs, and says why they stay."""
        return (
            f"{ALLOW_EVERYONE} may open a resource to everybody when it loses its last ACL: "
            f"{summary(self.last)}"
        )

    @property
    def why_doubtful(self) -> str:
        """Return a sentence that names the `doubtful` ACLs, and says what their loss may do."""
        return (
            f"if {ALLOW_EVERYONE} is true, the resources of these ACLs are open to everybody "
            f"without them: {summary(self.doubtful)}. With DESCRIBE_CONFIGS on a cluster of "
            "quorate, this command checks that"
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
    is_open = bool(last) and await _allows_everyone(client, stored)
    if is_open:
        return Revocation([acl for acl in allowing if acl not in last], denying, sorted(last), [])
    return Revocation(allowing, denying, [], sorted(last) if is_open is None else [])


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


async def _allows_everyone(client: Client, stored: Iterable[Acl]) -> bool | None:
    """Return whether a broker may allow what has no ACL, or None if the user cannot find out.

    No request is refused, because brokers would log that.
    """
    if not await authorized.on_cluster(client, AclOperation.DESCRIBE_CONFIGS):
        # This is no super user, so only that setting can show it a topic without ACLs.
        patterns, topics = {*map(_pattern, stored)}, (await client.metadata(None)).topics
        seen = [(AclResourceType.TOPIC, PatternType.LITERAL, x.name) for x in topics if x.name]
        return any(covering(each).isdisjoint(patterns) for each in seen) or None
    addresses = await client.brokers()

    async def setting(single: Client, address: Address) -> str:
        # Apache Kafka omits the setting unless it is set, and then hides its value.
        own = await own_settings(single, address, addresses, [ALLOW_EVERYONE])
        return own.get(ALLOW_EVERYONE, "false").lower()

    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), setting)
    known = {each for each in answers.values() if not isinstance(each, ClientError)}
    if "true" in known or not known:
        return True
    return None if "" in known else False
