"""Lists, sets and deletes users' SCRAM credentials. Mechanisms have their SASL names."""

import secrets
from collections.abc import Iterable, Mapping, Sequence

from metadata.cluster.scram_credentials import BY_TITLE, SALT_BYTES, ScramMechanism, salted
from partitions.clients.kafka import ANY, CONTROLLER, Client
from partitions.clients.tools.admin.connecting import doing
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode


async def credentials(client: Client) -> dict[str, dict[str, int]]:
    """Return each user's SCRAM mechanisms, with the iteration count of each."""
    request = wire.describe_user_scram_credentials.DescribeUserScramCredentialsRequest(users=None)
    with doing("listing the users", takes="a broker that serves clients"):
        response = await client.request(ANY, request)
    return {
        each.user: {
            ScramMechanism(info.mechanism).title: info.iterations for info in each.credential_infos
        }
        for each in response.results
    }


async def set_password(
    client: Client, user: str, iterations: Mapping[str, int], password: str
) -> None:
    """Set a user's password for each SCRAM mechanism in `iterations`, with that iteration count."""
    upsertions = [
        wire.alter_user_scram_credentials.ScramCredentialUpsertion(
            name=user,
            mechanism=BY_TITLE[title],
            iterations=count,
            salt=(salt := secrets.token_bytes(SALT_BYTES)),
            salted_password=salted(BY_TITLE[title], password, salt, count),
        )
        for title, count in iterations.items()
    ]
    with doing(f"setting the password of user {user!r}"):
        await _alter(client, upsertions, ())


async def remove(client: Client, user: str, mechanisms: Iterable[str]) -> None:
    """Delete a user's SCRAM credentials for the given mechanisms."""
    deletions = [
        wire.alter_user_scram_credentials.ScramCredentialDeletion(name=user, mechanism=BY_TITLE[x])
        for x in mechanisms
    ]
    with doing(f"deleting user {user!r}"):
        await _alter(client, (), deletions)


async def _alter(
    client: Client,
    upsertions: Sequence[wire.alter_user_scram_credentials.ScramCredentialUpsertion],
    deletions: Sequence[wire.alter_user_scram_credentials.ScramCredentialDeletion],
) -> None:
    """Send all changes in one request. If that is refused as a duplicate, send them one by one,
    because Apache Kafka accepts only one change per user in a request."""
    request = wire.alter_user_scram_credentials.AlterUserScramCredentialsRequest(
        upsertions=upsertions, deletions=deletions
    )
    twice = [ErrorCode.DUPLICATE_RESOURCE] if len(upsertions) + len(deletions) > 1 else []
    response = await client.request(CONTROLLER, request, accept=twice, idempotent=not deletions)
    if any(each.error_code for each in response.results):
        for upsertion in upsertions:
            await _alter(client, [upsertion], ())
        for deletion in deletions:
            await _alter(client, (), [deletion])
