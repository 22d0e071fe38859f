"""Asks the brokers under which name they know a user, which a token does not tell by itself."""

from partitions.clients.kafka import ANY, Client, ClientError
from partitions.protocol.wire import create_delegation_token as schema


async def principal_of(client: Client) -> str:
    """Return the client's name in ACLs, such as `User:alice`, or "" if no broker tells it.

    Kafka has no request for this. But a broker that refuses a delegation token names the user who
    has asked for it, and needs no permission for that. The request is always refused, because only
    users can renew tokens.
    """
    renewer = schema.CreatableRenewers(principal_type="Nobody", principal_name="nobody")
    try:
        response = await client.send(ANY, schema.CreateDelegationTokenRequest(renewers=[renewer]))
    except ClientError:
        return ""
    if not response.principal_name:
        return ""
    return f"{response.principal_type}:{response.principal_name}"
