"""Clears out a mirror's source after a promotion, and checks that the promoted side is untouched.

The checks ask the brokers, and use nothing of the mirror's own rules.
"""

from __future__ import annotations

from collections.abc import Collection
from random import Random
from typing import Final

from jepsen.simulated.swarm.findings import Findings
from metadata.cluster.acls import (
    MATCH,
    WILDCARD,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from partitions import wire
from partitions.client import CONTROLLER, Client, TopicPartition, configs, users
from partitions.client.groups import progress, resets
from partitions.copy.cluster import describing
from partitions.testing.client import SimClient
from partitions.testing.reading import bounds

OWNER: Final = "owner"
_DAY_MS: Final = 86_400_000
_ANY, _SHA_256 = 1, 1
State = dict[str, object]


async def furnish(client: Client, topic: str, random: Random) -> None:
    """Give a cluster a user with an ACL for a topic, a quota and a default, all with new values.
    None of them hinders the other clients of the run."""
    key = random.randbytes(32)
    await users.import_credentials(client, [users.Credential(OWNER, _SHA_256, 4096, key, key, key)])
    name, pattern = random.choice(
        [
            (topic, PatternType.LITERAL),
            (WILDCARD, PatternType.LITERAL),
            (topic[:2], PatternType.PREFIXED),
        ]
    )
    acl = wire.create_acls.AclCreation(
        resource_type=AclResourceType.TOPIC,
        resource_name=name,
        resource_pattern_type=pattern,
        principal=f"User:{OWNER}",
        host="*",
        operation=random.choice([AclOperation.READ, AclOperation.WRITE, AclOperation.DELETE]),
        permission_type=random.choice(list(AclPermission)),
    )
    await client.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))
    await _set_quota(client, random.randrange(10**9, 10**10))
    retention_ms = str(random.randrange(30, 3000) * _DAY_MS)
    await configs.alter(
        client, configs.ConfigOwnerType.BROKER, {"": {"log.retention.ms": retention_ms}}
    )
    await configs.alter(
        client, configs.ConfigOwnerType.TOPIC, {topic: {"segment.ms": retention_ms}}
    )


async def clear_out(client: SimClient, topic: str, group: str) -> None:
    """Delete the user, ACLs, quota and cluster default that `furnish` has made, the topic's
    records, and the group's offset."""
    acls = wire.delete_acls.DeleteAclsFilter(
        resource_type_filter=_ANY,
        resource_name_filter=None,
        pattern_type_filter=_ANY,
        principal_filter=f"User:{OWNER}",
        host_filter=None,
        operation=_ANY,
        permission_type=_ANY,
    )
    await client.request(CONTROLLER, wire.delete_acls.DeleteAclsRequest(filters=[acls]))
    schema = wire.alter_user_scram_credentials
    deletion = schema.ScramCredentialDeletion(name=OWNER, mechanism=_SHA_256)
    await client.request(CONTROLLER, schema.AlterUserScramCredentialsRequest(deletions=[deletion]))
    await _set_quota(client, None)
    await configs.alter(client, configs.ConfigOwnerType.BROKER, {"": {"log.retention.ms": None}})
    await client.delete_records(topic, 0, (await bounds(client, topic))[1])
    await resets.delete_offsets(client, group, [TopicPartition(topic, 0)])


async def _set_quota(client: Client, rate: int | None) -> None:
    schema = wire.alter_client_quotas
    entry = schema.RequestEntryData(
        entity=[schema.EntityData(entity_type="user", entity_name=OWNER)],
        ops=[schema.OpData(key="producer_byte_rate", value=rate or 0, remove=rate is None)],
    )
    await client.request(CONTROLLER, schema.AlterClientQuotasRequest(entries=[entry]))


async def state_of(client: Client, topics: Collection[str], read: str, group: str) -> State:
    """Return the users, quotas, settings, ACLs and offsets that clients of these topics depend on,
    under readable names.

    `group` reads the topic `read`, whose records no retention removes.
    """
    found: State = {f"user {each.user}": each for each in await users.export_credentials(client)}
    found |= {f"quota {q.name} of {q.entity}": q.value for q in await describing.quotas(client)}
    found["the cluster's settings"] = await describing.cluster_settings(client)
    found[f"group {group}"] = await progress.positions(client, group)
    found[f"the records of {read}"] = await bounds(client, read)
    described = await describing.described(client, configs.ConfigOwnerType.TOPIC, topics)
    for name in topics:
        found[f"the settings of {name}"] = {key: e.value for key, e in described[name].items()}
        request = wire.describe_acls.DescribeAclsRequest(
            resource_type_filter=AclResourceType.TOPIC,
            resource_name_filter=name,
            pattern_type_filter=MATCH,
            principal_filter=None,
            host_filter=None,
            operation=_ANY,
            permission_type=_ANY,
        )
        found[f"the ACLs of {name}"] = sorted(
            (on.resource_name, on.pattern_type, a.principal, a.operation, a.permission_type)
            for on in (await client.request(CONTROLLER, request)).resources
            for a in on.acls
        )
    return found


def compare(before: State, after: State, findings: Findings) -> None:
    """Add a finding for everything in `before` that has changed on the promoted cluster. New users
    and quotas are allowed."""
    findings.checked["promoted sides"] += 1
    for name, value in before.items():
        if after.get(name) != value:
            findings.add("changed-after-promotion", f"{name} was {value}, and is {after.get(name)}")
