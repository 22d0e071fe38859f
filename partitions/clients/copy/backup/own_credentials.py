"""Recognizes the user who runs a restore among the users of the backup.

A new cluster needs an administrator before anything can be restored into it. Equal passwords get
different salts, so only the password itself can prove that the administrator's credentials match
the saved ones.
"""

from metadata.cluster import scram_credentials
from partitions.clients.copy.model import CopiedUser
from partitions.clients.kafka import Client, ClientError, users


async def equivalents(
    client: Client, saved: list[CopiedUser], name: str, password: str
) -> list[CopiedUser]:
    """Return the cluster's SCRAM credentials of user `name`, if they and the saved ones all match
    `password`. Otherwise return an empty list."""
    own = [each for each in saved if each.user == name]
    if not own or not all(_has_password(each, password) for each in own):
        return []
    try:
        present = [CopiedUser(*e) for e in await users.export_credentials(client) if e.user == name]
    except ClientError as error:
        if error.retriable:
            raise
        return []
    return present if all(_has_password(each, password) for each in present) else []


def _has_password(user: CopiedUser, password: str) -> bool:
    if user.mechanism not in scram_credentials.NUMBERS:
        return False
    mechanism = scram_credentials.ScramMechanism(user.mechanism)
    salted = scram_credentials.salted(mechanism, password, user.salt, user.iterations)
    found = scram_credentials.credential(mechanism, salted, user.salt, user.iterations)
    return found.stored_key == user.stored_key
