"""A simulated cluster in which everything grows with one number, and whose steps are counted."""

from collections import deque
from functools import partial
from unittest.mock import patch

from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing import broker as simulated
from raftlog.testing.reactor import VirtualProcess
from raftlog.testing.streams import Stream
from tests.kits.growth import StepMeter, uncounted

SECOND_US = 1_000_000
LINES_PER_US = 5
"""Work takes virtual time, as on a real machine, so that syncs end between the slices of a job."""
PARTITIONS = 10
KINDS = ("simple", "classic", "consumer", "share", "streams")
SESSION_MS = 600_000
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "broker.heartbeat.interval.ms": "2000",
    "broker.session.timeout.ms": "9000",
    "group.share.max.size": "1000",
    "group.streams.initial.rebalance.delay.ms": "0",
    "log.cleaner.backoff.ms": "15000",
    "offsets.topic.segment.bytes": "4194304",
    "share.coordinator.state.topic.segment.bytes": "4194304",
    "transaction.state.log.segment.bytes": "4194304",
    "wal.part.bytes": str(16 << 20),
    "wal.reference.min.bytes": "131072",
    **{
        f"group.{kind}.{limit}session.timeout.ms": str(SESSION_MS)
        for kind in KINDS[2:]
        for limit in ("", "max.")
    },
}


class MeteredProcess(VirtualProcess):
    """Counts the lines that its event loop runs, while it has a meter."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.meter: StepMeter | None = None
        self._ready = deque()
        """The callbacks that are due. The first stays here for as long as its step takes."""

    @property
    def is_busy(self) -> bool:
        return bool(self._ready)

    def _run(self, callback):
        if self.meter is None and not self._ready:
            super()._run(callback)
            return
        self._ready.append(callback)
        if len(self._ready) == 1:
            self._begin_step()

    def _begin_step(self):
        lines = (self.meter or StepMeter()).run(self._ready[0])
        self._reactor.post_at(self._reactor.now_us() + lines // LINES_PER_US, self._end_step)

    def _end_step(self):
        self._ready.popleft()
        if self._ready:
            self._begin_step()

    def _run_job(self, job):
        with uncounted():  # it runs in a thread
            super()._run_job(job)


class MeteredCluster(SimCluster):
    """A running cluster in which the controller's steps can be counted."""

    def __init__(self, nodes: int, settings: dict[str, str]) -> None:
        super().__init__(1, nodes, settings=settings, whole_trace=False)
        for broker in self.brokers.values():
            broker.process_kind = MeteredProcess
        self.start()
        self.run(self.all_alive())
        self.measured = self.controller()
        for broker in self.brokers.values():  # Its check would count for whichever job it meets.
            broker.broker.lag_watch.task.cancel()

    def measure(self, work, brokers=()) -> StepMeter:
        """Run a coroutine, and count the steps of `brokers`, or of the measured one, meanwhile."""
        processes, meter = [each.process for each in brokers or [self.measured]], StepMeter()
        for process in processes:
            process.meter = meter
        deliver = Stream._deliver

        def deliver_as_step(stream, item):
            """The simulator hands over requests and peers' messages outside any process."""
            if stream.process in processes:
                stream.process._run(partial(deliver, stream, item))
            else:
                deliver(stream, item)

        compaction = uncounted()(simulated.attempt)  # a real broker has child processes for it
        with (
            patch.object(simulated, "attempt", compaction),
            patch.object(Stream, "_deliver", deliver_as_step),
        ):
            self.run(work, limit_us=1000 * SECOND_US)
            self.reactor.run_until(lambda: not any(each.is_busy for each in processes))
        for process in processes:
            process.meter = None
        return meter

    def topic_id(self, name: str) -> bytes:
        topic = self.measured.broker.metadata.image.topic(name)
        return bytes(16) if topic is None else topic.topic_id


class SizedCluster(MeteredCluster):
    """Three brokers. The controller gets all measured requests, and only its steps are counted."""

    def __init__(self, size: int, coordinators: int) -> None:
        super().__init__(3, SETTINGS | {"offsets.topic.num.partitions": str(coordinators)})
        self.topics = [f"topic-{n}" for n in range(size)]
        self.groups = {kind: [f"{kind}-{n}" for n in range(3 * size)] for kind in KINDS}
        self.transactional_ids = [f"producer-{n}" for n in range(15 * size)]
        self.users = [f"user-{n}" for n in range(5 * size)]
        self.members = [f"member-{n}" for n in range(5 * size // 2)]
        self.responses = {}
        """The responses to the measured requests so far, by API."""
        self.clients = [self.client() for _ in self.members]
        for client in self.clients:
            client.timeout_s = 30
            client.versions = {**client.versions, wire.ApiKey.OFFSET_FETCH: 9}
        self.admin = self.clients[0]

    async def send(self, requests):
        """Send requests at once, each on a connection of its own, and return their responses."""
        address = self.bootstrap[self.measured.node - 1]
        sent = [
            client.send(address, each) for client, each in zip(self.clients, requests, strict=False)
        ]
        return await self.admin.network.gather(sent)

    def partitions(self, topics=None) -> dict[str, range]:
        return dict.fromkeys(topics or self.topics, range(PARTITIONS))

    def led(self) -> dict[str, list[int]]:
        """The partitions that the measured broker leads."""
        return {
            name: [n for n in range(PARTITIONS) if self.leader(name, n) is self.measured]
            for name in self.topics
        }

    def local(self, names, of="groups") -> list[str]:
        """Those of the groups or transactional ids that the measured broker coordinates."""
        coordinators = getattr(self.measured.broker.services.coordinators, of)
        own = {each.partition for each in coordinators.all()}
        return [name for name in names if coordinators.partition_of(name) in own]

    def local_groups(self, *kinds) -> list[str]:
        return self.local([name for kind in kinds for name in self.groups[kind]])

    def local_name(self, prefix, of="groups") -> str:
        return self.local([f"{prefix}-{n}" for n in range(50)], of)[0]
