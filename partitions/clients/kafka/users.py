"""Copies SCRAM users between clusters by their derived keys, since passwords are not stored."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.routing import ANY, CONTROLLER
from partitions.protocol import wire

_USERS_AT_ONCE: Final = 500


class Credential(NamedTuple):
    """Holds one user's stored SCRAM keys for one mechanism.

    Keep them secret, because they allow guessing the password offline.
    """

    user: str
    mechanism: int
    """1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512, as in Kafka's protocol."""
    iterations: int
    salt: bytes
    stored_key: bytes
    server_key: bytes


async def export_credentials(client: Client) -> list[Credential]:
    """Return the SCRAM credentials of all users of the cluster. Only super users may do this."""
    request = wire.export_scram_credentials.ExportScramCredentialsRequest()
    response = await client.request(ANY, request, idempotent=True)
    return [
        Credential(*[getattr(each, name) for name in Credential._fields])
        for each in response.credentials
    ]


async def import_credentials(client: Client, credentials: Sequence[Credential]) -> None:
    """Store these SCRAM credentials in the cluster, replacing those that the users already have."""
    schema = wire.import_scram_credentials
    for at in range(0, len(credentials), _USERS_AT_ONCE):
        some = credentials[at : at + _USERS_AT_ONCE]
        given = [schema.ImportedCredential(**each._asdict()) for each in some]
        request = schema.ImportScramCredentialsRequest(credentials=given)
        await client.request(CONTROLLER, request, idempotent=True)
