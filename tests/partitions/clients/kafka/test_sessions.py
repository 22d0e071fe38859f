"""The client renews its SASL session on the same connection (KIP-368)."""

from contextlib import closing, contextmanager

import pytest

from partitions.clients.kafka import NO_RETRY, Client, ClientError
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.security.authentication import Password
from partitions.clients.kafka.sockets import Sockets
from partitions.clients.kafka.trio_sockets import TrioSockets
from partitions.protocol import wire
from tests.kits.clients.kafka import server

WRITE = wire.delete_groups.DeleteGroupsRequest(groups_names=["g"])
LOGIN = ["SASL_HANDSHAKE", "SASL_AUTHENTICATE"]
ANN = Password("PLAIN", "ann", "right")
pytestmark = pytest.mark.parametrize("network", [Sockets, TrioSockets])


@contextmanager
def client_of(network, passwords, keys):
    """The broker accepts a single connection, and adds the API of each request to `keys`."""

    def serve(connection) -> None:
        with connection.makefile("rb") as stream:
            while size := stream.read(4):
                header, request = wire.decode_request(stream.read(int.from_bytes(size)))
                key, response = request.API_KEY, request.RESPONSE()
                keys.append(key.name)
                if key is wire.ApiKey.SASL_AUTHENTICATE:
                    response.session_lifetime = 3_600_000
                    response.error_code = 0 if bytes(request.auth_bytes).endswith(b"right") else 58
                version = 1 if key.name in LOGIN else 0
                parts = wire.encode_response(key, version, header.correlation_id, response)
                connection.sendall(b"".join(parts))

    security = Security(None, ANN, renew=lambda: Security(None, passwords[-1]))
    with (
        server(serve) as address,
        closing(Client(network("test", security), [address], retry=NO_RETRY)) as client,
    ):
        yield client, address


async def expire(client, address) -> None:
    (await client.connect(address))._pipeline.login_due_s -= 3600


async def test_a_session_is_renewed_when_that_is_due(network) -> None:
    keys = []
    with client_of(network, [ANN], keys) as (client, address):
        await client.send(address, WRITE, version=0)
        await expire(client, address)
        await client.send(address, WRITE, version=0)
        await client.send(address, WRITE, version=0)
    assert keys == [*LOGIN, "DELETE_GROUPS", *LOGIN, "DELETE_GROUPS", "DELETE_GROUPS"]


@pytest.mark.parametrize("change", [{"password": "wrong"}, {"user": "bob"}])
async def test_a_write_after_a_failed_renewal_is_known_not_to_be_sent(network, change) -> None:
    keys, passwords, is_wrong = [], [ANN], "password" in change
    with client_of(network, passwords, keys) as (client, address):
        await expire(client, address)
        passwords.append(ANN._replace(**change))
        with pytest.raises(ClientError) as caught:
            await client.send(address, WRITE, version=0)
    error = caught.value
    assert (error.unknown, error.is_credential_rejected) == (False, is_wrong)
    assert error.retriable != is_wrong
    assert keys == LOGIN * (1 + is_wrong)
