"""Changes and compares the state that a backup or mirror copies besides records and offsets: users,
ACLs, and the pending records of delay topics.

The checks query both clusters directly. They do not use the backup's or mirror's own comparison,
which is itself under test.
"""

from contextlib import suppress
from random import Random
from typing import Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.commands import newest_image
from jepsen.simulated.swarm.delay_topics import waiting_in
from metadata.cluster.acls import AclOperation, AclResourceType
from metadata.cluster.settings.delays import DELAY_TARGET, DELAY_TARGET_ID
from partitions.clients.copy.cluster import describing
from partitions.clients.kafka import CONTROLLER, Client, ClientError, delays, users
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.testing.cluster import SimCluster

SETTINGS: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
DELAY_TOPIC, REMINDED = "reminders", "reminded"
_NAMES: Final = ("first", "second", "third")
_ANY, _LITERAL, _ALLOW, _SHA_256 = 1, 3, 3, 1


async def change_access(client: Client, random: Random) -> None:
    """Give a user a new password and an ACL, or revoke both. Faults may leave that half done."""
    name = random.choice(_NAMES)
    with suppress(ClientError):
        await (
            _grant(client, name, random.randbytes(32))
            if random.random() < 0.6
            else _revoke(client, name)
        )


async def _grant(client: Client, name: str, key: bytes) -> None:
    await users.import_credentials(client, [users.Credential(name, _SHA_256, 4096, key, key, key)])
    acl = wire.create_acls.AclCreation(
        resource_type=AclResourceType.TOPIC,
        resource_name=name,
        resource_pattern_type=_LITERAL,
        principal=f"User:{name}",
        host="*",
        operation=AclOperation.READ,
        permission_type=_ALLOW,
    )
    await client.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))


async def _revoke(client: Client, name: str) -> None:
    acls = wire.delete_acls.DeleteAclsFilter(
        resource_type_filter=_ANY,
        resource_name_filter=name,
        pattern_type_filter=_ANY,
        principal_filter=None,
        host_filter=None,
        operation=_ANY,
        permission_type=_ANY,
    )
    await client.request(CONTROLLER, wire.delete_acls.DeleteAclsRequest(filters=[acls]))
    schema = wire.alter_user_scram_credentials
    deletion = schema.ScramCredentialDeletion(name=name, mechanism=_SHA_256)
    await client.request(CONTROLLER, schema.AlterUserScramCredentialsRequest(deletions=[deletion]))


async def compare_access(source: Client, target: Client, findings: Findings) -> None:
    """Add a finding unless the source and the target cluster have the same users and ACLs."""
    for read in (users.export_credentials, describing.list_acls):
        old, new = {*await read(source)}, {*await read(target)}
        findings.checked["copied users and rules"] += len(old)
        if old != new:
            findings.add("false-success", f"the copy lacks {old - new}, and has {new - old}")


async def add_delay_topic(cluster: SimCluster) -> None:
    """Create a delay topic with a delivered record, a cancelled one, and one that waits."""
    client = cluster.client()
    await client.create_topic(REMINDED, 1, 3)
    await client.create_topic(DELAY_TOPIC, 1, 3, {DELAY_TARGET: REMINDED})
    records = [Record(value=b"v", headers=(("deliver-after", d),)) for d in (b"0s", b"90d", b"90d")]
    batch = build_batch(records, base_timestamp=client.network.wall_ms())
    await delays.cancel(
        client, DELAY_TOPIC, 0, [await client.produce(DELAY_TOPIC, 0, bytes(batch)) + 1]
    )
    await client.network.sleep(1)


def delay_topics_of(cluster: SimCluster) -> dict[str, str]:
    """Map the name of each delay topic to the topic into which it delivers its records when they
    are due."""
    image = newest_image(cluster)
    settings = {each.name: image.topic_config(each.name) for each in image.topics.values()}
    return {name: own[DELAY_TARGET] for name, own in settings.items() if DELAY_TARGET in own}


async def compare_delay_topic(
    source: SimCluster, target: SimCluster, name: str, findings: Findings
) -> None:
    """Check that a delay topic, which holds records until they are due, was copied correctly to the
    `target` cluster. It must be linked to the topic into which it delivers, and have the same
    pending and undeliverable records as in `source`.

    A wrong clock may have put records a little ahead, so that they are due at different times in
    each cluster. So only the records that are due after both leaders' clocks are compared.
    """
    if not newest_image(target).topic_config(name).get(DELAY_TARGET_ID):
        findings.add("false-success", f"the copy of {name} does not deliver")
        return
    clients = source.client(), target.client()
    listed = [await waiting_in(each, name) for each in clients]
    later_ms = max([(await delays.describe(each, name, 0)).leader_time for each in clients])
    waiting = [[at for at, due_ms in each.items() if due_ms > later_ms] for each in listed]
    kept = [[row.offset for row in await delays.refused(each, name, 0)] for each in clients]
    findings.checked["copied rooms"] += 1
    if waiting[0] != waiting[1] or kept[0] != kept[1]:
        findings.add("false-success", f"in {name} and its copy, {waiting} wait and {kept} are kept")
