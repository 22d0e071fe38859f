"""The store's real client, connected to virtual members over the virtual network."""

from collections import Counter
from functools import partial
from types import SimpleNamespace

import trio

from metadata.rpc import Rpc
from metadata.store.auth.guests import Guest
from metadata.store.host.client import RemoteStore
from metadata.store.service import StoreService
from raftlog.errors import PeerFault
from raftlog.testing.streams import StreamNetwork
from raftlog.types import ReplicaId
from tests.kits.store.virtual_hosts import TIMEOUT_S

CLIENTS = 100
"""The clients' address in the virtual network."""
PORT = 7001
MTU_BYTES = 1400


class Connections:
    """Stands in for `StoreConnections`, with virtual streams as its sockets."""

    def __init__(self, *_):
        self.connector = SimpleNamespace(look_up=lambda *_: None, unresolved=lambda *_: "")
        self.protection = None
        self._streams = {}
        self._last = 0

    def send(self, number, buffers):
        if number in self._streams:
            self._streams[number].send(b"".join(buffers))
        else:
            self.rpc.disconnected(number)

    def add(self, stream):
        self._last += 1
        sender = ReplicaId(self._last, b"")
        self._streams[sender.node] = stream
        stream.on_item = lambda frame: self.rpc.receive(sender, memoryview(frame))
        return sender.node

    def close(self, number):
        self._streams.pop(number).close()
        self.rpc.disconnected(number)

    async def run(self, stream, begun):
        number, closed = self.add(stream), trio.Event()
        stream.on_closed = lambda error: closed.set()
        try:
            begun(number)
            await closed.wait()
        finally:
            self.close(number)


class VirtualClients:
    """Makes the members of a virtual store serve clients, and creates these."""

    def __init__(self, store, monkeypatch):
        self.store = store
        self.network = store.service.network
        self.dials = Counter()
        """How many connections each member has accepted."""
        self.cluster_ids = dict.fromkeys(store.members, "store")
        self._streams = StreamNetwork(store.service.reactor, self.network)
        self._process = store.service.reactor.process("clients")
        for number, member in store.members.items():
            self._serve(number, member)
        monkeypatch.setattr("metadata.store.host.client.StoreConnections", Connections)
        monkeypatch.setattr("metadata.store.host.dialling.dial", self._dial)

    def _serve(self, number, member):
        connections = Connections()
        connections.rpc = Rpc(member.reactor, ReplicaId(0, b""), connections.send)
        service = StoreService(member.reactor, connections.rpc, member, "", connections.close)

        def closed(client, error):
            connections.close(client)
            service.disconnected(client)

        def accept(stream):
            client = connections.add(stream)
            stream.on_closed = partial(closed, client)
            service.connected(client, Guest(is_member=False))

        self._streams.listen(number, PORT, member.reactor, accept)

    async def _dial(self, connector, host, port, protection, patience):
        number, streams, ended = int(host), [], trio.Event()

        def connected(stream):
            streams.append(stream)
            ended.set()

        self._streams.connect(self._process, CLIENTS, number, port, connected)
        await ended.wait()
        if streams[0] is None:
            raise PeerFault(f"{host}:{port}: connection refused")
        self.dials[number] += 1
        return streams[0], {"cluster": self.cluster_ids[number], "restored": False}

    async def connect(self, nursery, *members, timeout_s=TIMEOUT_S, credentials=None):
        """Return a client with the addresses of these members, which has reached one of them."""
        process = self._process
        reactor = SimpleNamespace(
            now_us=process.now_us, call_at=process.call_at, random=process.random, run_pass=None
        )
        addresses = [(str(number), PORT) for number in members]
        client = RemoteStore(addresses, reactor, timeout_s, None, credentials)
        client.visits = []
        """The member of each connection that the client has used for its calls."""
        use = client._use

        async def noted(stream, address):
            client.visits.append(stream.peer.address)
            await use(stream, address)

        client._use = noted
        nursery.start_soon(client.run, nursery)
        await client.status()
        return client

    def delay(self, one, other, seconds):
        """Make each packet between two addresses take this long, in both directions."""
        delay_us = int(seconds * 1e6)
        for link in ((one, other), (other, one)):
            self.network.degrade(*link, delay_min_us=delay_us, delay_max_us=delay_us)

    def drop_large_packets(self, sender, target):
        """From now on, a large packet between two members holds up the rest of its connection."""
        node, blocked = self.store.service.nodes[sender], set()
        send = node.send

        def send_unless_blocked(to, buffers, *, bulk):
            if to == target and sum(map(len, buffers)) > MTU_BYTES:
                blocked.add(bulk)
            if to != target or bulk not in blocked:
                send(to, buffers, bulk=bulk)

        node.send = send_unless_blocked
