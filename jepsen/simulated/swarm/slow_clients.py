"""Tests a fast producer beside a crowd of slow or stalled ones, on a broker of its own."""

from random import Random
from typing import Final, NamedTuple

from jepsen.simulated.findings import Findings
from partitions.clients.kafka import ClientError, TopicPartition, records
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.testing.client_links import ClientLink
from partitions.testing.cluster import SimCluster
from partitions.testing.network import US
from partitions.testing.world import KAFKA_PORT
from raftlog.testing.streams import Stream

TOPIC: Final = "near"
MIB: Final = 1024 * 1024
PATIENCE_S: Final = 180
QUICK_US: Final = US // 4


class CrowdDraw(NamedTuple):
    """A crowd of devices. The fast producer shares the first of their addresses."""

    devices: int
    link: ClientLink
    request_bytes: int = 950_000
    addresses: int = 6
    in_flight: int = 1
    budget_bytes: int = 128 * MIB
    spread: int = 0
    """Each device sends so many bytes per second more than the one before."""

    @classmethod
    def draw(cls, random: Random) -> CrowdDraw:
        size = random.choice((60_000, 400_000, 950_000))
        fast_bytes = int(size * random.choice((0, 0.1, 0.9, 1.1, 1.9)))
        speed, buffer_bytes = random.choice((0, 50_000, 200_000)), random.choice((MIB // 8, MIB))
        link = ClientLink(speed, fast_bytes, buffer_bytes)
        return cls(
            random.randint(25, 50),
            link,
            size,
            random.choice((1, 6)),
            random.choice((1, 3)),
            16 * MIB,
        )


class SlowClients:
    """One broker, a fast producer, and a crowd that begins to upload after it."""

    def __init__(self, seed: int, draw: CrowdDraw) -> None:
        self.cluster = cluster = SimCluster(seed, 1, whole_trace=False)
        cluster.brokers[1].unchecked_settings["queued.max.request.bytes"] = draw.budget_bytes
        cluster.start()
        cluster.run(cluster.client().create_topic(TOPIC, 1, 1))
        self._draw, self._near = draw, cluster.client()
        cluster.world.client_links[self._near.address] = ClientLink(host="proxy0")
        self.served: set[int] = set()
        self.closed: set[int] = set()
        self.most_bytes = 0
        """The most bytes of requests that the broker's connections were seen to hold."""
        self.alone_us = [self._write() for _ in range(4)]
        self.beside_us: list[int] = []
        """The fast producer's latencies beside the crowd."""

    def run(self, findings: Findings) -> None:
        """Run until every device has got a response, or for ten seconds if they stall."""
        draw, reactor = self._draw, self.cluster.reactor
        # The topic does not exist, so that the simulated disk need not hold the uploads.
        where = TopicPartition("absent", 0)
        request = records.produce_request(self._near, where, bytes(draw.request_bytes), None)
        frame = wire.WireClient("device").ask(request.API_KEY, 9, request)
        for number in range(draw.devices):
            self._start_device(number, frame)
        due_us, moves = reactor.now_us() + PATIENCE_S * US, draw.link.bytes_per_s > 0
        while reactor.now_us() < due_us and (
            len(self.beside_us) < 10 or (moves and len(self.served) < draw.devices)
        ):
            self.beside_us.append(self._write())
        if max(self.beside_us) > QUICK_US:
            findings.add("starved-client", f"a write took {max(self.beside_us)} us beside {draw}")
        if moves and (self.closed or len(self.served) < draw.devices):
            findings.add(
                "starved-client", f"{len(self.served)} served, {len(self.closed)} closed in {draw}"
            )
        assert self.most_bytes <= draw.budget_bytes, f"{self.most_bytes} bytes are held in {draw}"
        findings.checked["slow clients"] += 1

    def _write(self) -> int:
        """Wait for a second, and return how long the fast producer then needs for 200 kB."""
        cluster, reactor = self.cluster, self.cluster.reactor
        reactor.run_until(reactor.now_us() + US)
        self.most_bytes = max(
            self.most_bytes, sum(each.held_bytes for each in cluster.brokers[1].linked)
        )
        batch = build_batch([Record(value=bytes(200_000))], base_timestamp=reactor.wall_ms())
        began_us = reactor.now_us()
        try:
            cluster.run(self._near.produce(TOPIC, 0, bytes(batch)))
        except ClientError:
            return self._near.patience_us
        return reactor.now_us() - began_us

    def _start_device(self, number: int, frame: bytes) -> None:
        draw, world, network = self._draw, self.cluster.world, self.cluster.network()
        world.client_links[network.address] = draw.link._replace(
            bytes_per_s=draw.link.bytes_per_s + number * draw.spread,
            host=f"proxy{number % draw.addresses}",
        )

        def answered(stream: Stream[bytes]) -> None:
            self.served.add(number)
            stream.send(frame)

        def connected(stream: Stream[bytes] | None) -> None:
            assert stream is not None
            stream.on_item = lambda _: answered(stream)
            stream.on_closed = lambda _: self.closed.add(number)
            for _ in range(draw.in_flight):
                stream.send(frame)

        world.streams.connect(network.process, network.address, 1, KAFKA_PORT, connected)
