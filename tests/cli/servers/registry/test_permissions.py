"""The cache of permissions, on real sockets to a scripted broker."""

from contextlib import closing, suppress

import trio

from cli.servers.registry import permissions
from cli.servers.registry.permissions import RequiredOperations, SubjectPermissions
from cli.servers.web.logins import WebUser
from partitions.clients.kafka import Address, Client
from partitions.clients.kafka.trio_sockets import TrioSockets
from partitions.protocol import wire
from tests.kits.clients.kafka import PATIENCE_S

VERSION = 8


class Broker:
    """Responds to Metadata with `operations`, except on the connections that have gone silent."""

    def __init__(self):
        self.operations = RequiredOperations.READ.bits
        self.connections, self.silent = [], []

    async def serve(self, stream):
        self.connections.append(stream)
        received = b""
        with suppress(trio.BrokenResourceError):
            async for data in stream:
                received += data
                while len(received) >= (end := 4 + int.from_bytes(received[:4])):
                    frame, received = received[4:end], received[end:]
                    if stream not in self.silent:
                        await stream.send_all(self._response(frame))

    def _response(self, frame):
        header, _ = wire.decode_request(frame)
        topic = wire.metadata.MetadataResponseTopic(
            name="orders", topic_authorized_operations=self.operations
        )
        response = wire.metadata.MetadataResponse(topics=[topic])
        return b"".join(
            wire.encode_response(response.API_KEY, VERSION, header.correlation_id, response)
        )


async def test_a_revocation_arrives_although_the_connection_has_gone_silent(monkeypatch, nursery):
    monkeypatch.setattr(permissions, "KEPT_S", 0)
    monkeypatch.setattr(permissions, "SILENCE_S", 0.2)
    broker, listeners = Broker(), await trio.open_tcp_listeners(0, host="127.0.0.1")
    await nursery.start(trio.serve_listeners, broker.serve, listeners)
    network, address = TrioSockets("test"), Address(*listeners[0].socket.getsockname())
    client = Client(network, [address], versions={wire.ApiKey.METADATA: VERSION})
    user, cache = WebUser("alice", network, client, object()), SubjectPermissions("_schemas")

    async def may_read():
        return await cache.allowed(user, RequiredOperations.READ, ["orders-value"])

    with closing(client), trio.fail_after(PATIENCE_S):
        assert await may_read()
        client.timeout_s = 0.7
        broker.silent += broker.connections
        broker.operations = 0
        assert await may_read()  # The expired entry serves, as in an outage.
        while await may_read():
            pass
