"""Checks that a mirror no longer changes its target cluster after a promotion, the failover that
makes the target's topics writable. The test deletes users, settings and records on the old source
cluster, and compares the target's state before and after.

The checks query the brokers directly, and do not rely on the mirror's own code.
"""

from collections.abc import Collection
from random import Random
from typing import Final

from jepsen.simulated.findings import Findings
from metadata.cluster.acls import (
    MATCH,
    WILDCARD,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from partitions.clients.copy.cluster import describing
from partitions.clients.kafka import CONTROLLER, Client, TopicPartition, configs, users
from partitions.clients.kafka.groups import progress, resets
from partitions.protocol import wire
from partitions.testing.client import SimClient
from partitions.testing.reading import bounds

OWNER: Final = "owner"
_DAY_MS: Final = 86_400_000
_ANY, _SHA_256 = 1, 1
State = dict[str, object]


async def furnish(client: Client, topic: str, random: Random) -> None:
    """Give a cluster some random state for a mirror to copy: a user with an ACL on `topic` and a
    quota, a cluster-wide `log.retention.ms`, and the topic's `segment.ms`. The values are chosen so
    that they do not hinder the test's other clients."""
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
    """Delete from a mirror's source cluster the test user with its ACLs and quota, the cluster-wide
    `log.retention.ms`, the records of `topic`, and the committed offset of `group`. After a
    failover, the mirror must not copy these deletions."""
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
    """Return a snapshot of what clients of these topics depend on: users, quotas, settings, ACLs
    and offsets. Its keys are descriptions for use in messages.

    The offsets are those committed by the consumer group `group`, and the start and end of the
    topic named `read`, which retention never changes.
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
