"""Copying the users of SCRAM between clusters, with their keys. Passwords are not stored."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from partitions import wire
from partitions.client.client import Client
from partitions.client.routing import ANY, CONTROLLER

_USERS_AT_ONCE: Final = 500


class Credential(NamedTuple):
    """What checks one user's authentications with one mechanism. Passwords can be guessed from
    it."""

    user: str
    mechanism: int
    """Kafka's number: 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512."""
    iterations: int
    salt: bytes
    stored_key: bytes
    server_key: bytes


async def export_credentials(client: Client) -> list[Credential]:
    """All of them. Only super users get them."""
    request = wire.export_scram_credentials.ExportScramCredentialsRequest()
    response = await client.request(ANY, request, idempotent=True)
    return [
        Credential(*[getattr(each, name) for name in Credential._fields])
        for each in response.credentials
    ]


async def import_credentials(client: Client, credentials: Sequence[Credential]) -> None:
    """Set these, also in place of those that the users have."""
    schema = wire.import_scram_credentials
    for at in range(0, len(credentials), _USERS_AT_ONCE):
        some = credentials[at : at + _USERS_AT_ONCE]
        given = [schema.ImportedCredential(**each._asdict()) for each in some]
        request = schema.ImportScramCredentialsRequest(credentials=given)
        await client.request(CONTROLLER, request, idempotent=True)
