"""A simulated broker: its disk, and one incarnation of its process at a time."""

import re
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from random import Random

from metadata.cluster.leaders import NOBODY
from metadata.cluster.records import AdvertisedListener
from metadata.cluster.settings import BrokerSettings, load_settings
from metadata.cluster.settings.peers import would_demand_login
from partitions.broker.assembly.broker import Broker, BrokerHost
from partitions.broker.assembly.control_plane import Addresses
from partitions.broker.assembly.descriptor_budget import STORAGE, divide
from partitions.broker.server.host.stalled_clients import StallDetector
from partitions.broker.server.request_budget import RequestBudget
from partitions.broker.storage import FileLimits
from partitions.broker.storage.compaction.compact import attempt
from partitions.broker.storage.compaction.job import (
    CompactionFailure,
    CompactionJob,
    CompactionResult,
)
from partitions.testing.mesh import SimMesh
from partitions.testing.object_store import MemoryBucket, MemoryObjectStore
from partitions.testing.serving import LinkedConnection, ServerConnection
from partitions.testing.tasks import Promise
from partitions.testing.world import KAFKA_PORT, LISTENER, PEER_PORT, SimWorld, host_of, node_of
from raftlog.addresses import split
from raftlog.disk import stale_directory
from raftlog.disk.known_peers import KnownPeers
from raftlog.disk.properties import Properties, Voter, read_properties, write_properties
from raftlog.engine.network.handshake import hello_of
from raftlog.errors import PeerFault
from raftlog.ready import SoftState
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import Latency, VirtualProcess, steady_disk, steady_reads
from raftlog.testing.streams import Stream
from raftlog.types import METADATA_GROUP, ReplicaId, Role

CLUSTER_ID = "simulated"
PEER_SECRET = "of-simulated-brokers"
"""Brokers whose clients log in must have one. The simulated network does not use it."""
SETTINGS = {
    "log.dirs": "/virtual",
    "peer.listener": f"127.0.0.1:{PEER_PORT}",
    "broker.heartbeat.interval.ms": "200",
    "broker.session.timeout.ms": "1500",
    "wal.part.bytes": str(1024 * 1024),
    "offsets.topic.num.partitions": "3",
    "offsets.topic.segment.bytes": "4000",
    "transaction.state.log.segment.bytes": "4000",
    "log.cleaner.backoff.ms": "500",
    "log.read.timeout.ms": "1000",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.segment.bytes": "4000",
    "share.coordinator.state.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "200",
    "group.min.session.timeout.ms": "1000",
}
"""Simulated brokers start from these settings. Timeouts are short, so that a dead broker is fenced
after little virtual time."""
CHUNK_BYTES = 1024
"""Simulated brokers read from the disk in chunks of this size. It is small, so that one operation
needs several reads even though the files are small."""
_SEGMENT = re.compile(r"partitions/(\d+)-.*/(\d+)\.log")
REFERENCE_BYTES = (1, 1, 1, 80, 400, 0)
"""Each simulated broker picks its `wal.reference.min.bytes` at random from these values. That is
the size from which the write-ahead log points to a batch in its segment instead of copying it. The
values are low because simulated batches are small."""
DRAIN_LIMIT_US = 5_000_000
_CLOCK_SPREAD_US = 3_600_000_000
COMPACTION_BYTES_PER_SECOND = 50_000_000
COMPACTION_START_US = 20_000


class SimCompactor:
    """Implements `partitions.broker.replicas.compaction.Compactor` without a child process.

    A compaction waits for a virtual time that depends on its size, and then does all its work at
    once.
    """

    def __init__(self, fs: VirtualDisk, reactor: VirtualProcess) -> None:
        self._fs = fs
        self._reactor = reactor

    def start(
        self, job: CompactionJob, done: Callable[[CompactionResult | CompactionFailure], None]
    ) -> None:
        """Schedule the compaction, and call `done` with its result or failure."""
        size = sum([source.size for source in job.sources])
        when_us = (
            self._reactor.now_us()
            + COMPACTION_START_US
            + size * 1_000_000 // COMPACTION_BYTES_PER_SECOND
        )
        self._reactor.call_at(when_us, partial(self._run, job, done))

    def _run(
        self, job: CompactionJob, done: Callable[[CompactionResult | CompactionFailure], None]
    ) -> None:
        self._reactor.in_job = True
        is_failing = "sync" in self._fs.faults.pending
        result = attempt(self._fs, job, lambda seconds: None)
        if is_failing and "sync" not in self._fs.faults.pending:
            self._fs.fail_sync()  # That has only failed the job. The fault is meant for the broker.
        self._reactor.in_job = False
        done(result)


class SimBroker:
    """A real broker on a virtual disk and network.

    Call `format` once. Then call `start`, followed by `crash`, `kill` or `stop`, as often as
    needed.
    """

    def __init__(self, world: SimWorld, node: int, settings: dict[str, str] | None = None) -> None:
        """Create a stopped broker with an empty disk. `settings` override this module's
        SETTINGS."""
        self.node = node
        self.address = node
        """On the virtual network: the node id, except for a duplicate that `clone` has made."""
        self.clones: list[SimBroker] = []
        self.is_mounted = True
        """False while a fault hides a volume. No broker could start on a copy of the disk then."""
        self._unclosed: VirtualDisk | None = None
        """The disk of a failed process, until its files are closed: at the latest by a restart."""
        self.kept_down = False
        """While this is True, a fault or an operator is working on the broker's machine, and nobody
        else may start it."""
        self.replica = ReplicaId(node, Random(f"directory/{world.seed}/{node}").randbytes(16))
        self.disk = VirtualDisk(Random(f"disk/{world.seed}/{node}"))
        self.latency: Latency = steady_disk
        """Draws the latency of each background disk operation, such as a sync, from the next start
        on. The method `slow` also changes it for the running process."""
        self.read_latency: Callable[[Random], int] = steady_reads
        """Draws the latency of a read that misses the page cache."""
        self.waits_for_disk: list[str] = []
        """The files and call stacks with which the event loop has blocked on the disk after
        startup, by reading an evicted page or deleting committed batches. `check_loops` requires
        that there are none."""
        self._slows_loop = self.is_copy = False
        self._clock_error_ms = 0
        self.loop_hang_us = 0
        """The next sync that runs on the event loop blocks it for this long."""
        self._truncated: set[str] = set()
        self.process: VirtualProcess | None = None
        self.process_kind: type[VirtualProcess] = VirtualProcess
        """The broker's next start creates its simulated process from this class."""
        self.spare_descriptors = 1 << 20
        """The simulated limit on open files (`ulimit -n`) is this much above the minimum that a
        broker needs. A change takes effect at the broker's next start."""
        self.bucket: MemoryBucket | None = None
        """If set, object stores that the broker opens from now on use this bucket instead of the
        cluster's."""
        self.broker: Broker
        self.mesh: SimMesh
        self.starts = 0
        self.failure: str | None = None
        """Why the broker's last process exited by itself, or None."""
        self._world = world
        least = Random(f"references/{world.seed}/{node}").choice(REFERENCE_BYTES)
        drawn = {"wal.reference.min.bytes": str(least)}
        self.settings = {**SETTINGS, **drawn, **(settings or {}), "node.id": str(node)}
        """The broker reads these settings at its next start."""
        self.unchecked_settings: dict[str, int] = {}
        """Settings that bypass validation, and so may be below the minimums that apply to users."""
        self.unsynced_bytes = FileLimits().unsynced_bytes
        self.on_start: Callable[[SimBroker], None] = lambda _: None
        """Runs at each start, before the new broker applies any Raft entry."""
        self.peer_address = f"{host_of(node)}:{PEER_PORT}"
        self._connections = self._disks = self._formattings = 0
        self._traced_version = 0

    @property
    def running(self) -> bool:
        """Is the broker's process running?"""
        return self.process is not None and self.process.alive

    @property
    def has_given_up(self) -> bool:
        """Whether the broker was started on a snapshot of a disk, and has marked its data directory
        as out of date. The broker's exit is then expected, and is no failure."""
        return self.is_copy and self.disk.exists(stale_directory.FILE_NAME)

    def format(self, voters: list[SimBroker], recovery: str = "") -> None:
        """Format the disk by writing `meta.properties`, with these brokers as the initial
        voters."""
        initial_voters = tuple(
            [Voter(b.node, b.replica.directory, host_of(b.node), PEER_PORT) for b in voters]
        )
        self._formattings += 1
        formatting = Random(f"{self._world.seed}/{self.node}/{self._formattings}").randbytes(16)
        properties = Properties(
            CLUSTER_ID, self.node, self.replica.directory, initial_voters, recovery
        )
        write_properties(self.disk, properties._replace(formatting=formatting))

    def wipe(self) -> None:
        """Replace the broker's disk with an empty one, but keep the old data directory's id, as an
        operator might by mistake. The caller formats the new disk."""
        directory = self.replica
        self.lose_disk()
        self.replica = directory

    def lose_disk(self) -> VirtualDisk:
        """Replace the disk with an empty one that has a new directory id, and return the old disk.
        The caller formats the new one."""
        assert not self.running, f"broker {self.node} runs"
        former = self.disk
        self._disks += 1
        self.is_copy = False
        name = f"{self._world.seed}/{self.node}/{self._disks}"
        self.disk = VirtualDisk(Random(f"disk/{name}"))
        self.replica = ReplicaId(self.node, Random(f"directory/{name}").randbytes(16))
        return former

    def find_disk(self, disk: VirtualDisk, *, is_copy: bool = False) -> None:
        """Attach an already formatted disk to the stopped broker. `is_copy` says that it is a
        snapshot, which may be stale."""
        assert not self.running, f"broker {self.node} runs"
        self.disk, self.is_copy = disk, is_copy
        self.replica = read_properties(disk).replica

    def take_over(self, original: SimBroker, disk: VirtualDisk) -> None:
        """Make this stopped broker a copy of `original`, a broker of another simulated cluster: it
        gets the same settings, and `disk`, a snapshot of the original's disk."""
        self.settings, self.unchecked_settings = original.settings, original.unchecked_settings
        self.starts = original.starts + 1000
        self.find_disk(disk)

    def clone(self, address: int) -> SimBroker:
        """Return another machine with this broker's settings and advertised addresses, and an empty
        disk.

        The clone can connect to the other brokers, but their own connections only reach the
        original.
        """
        clone = SimBroker(self._world, self.node, self.settings)
        clone.address, clone.starts, clone._disks = address, address * 1000, address * 1000
        clone.lose_disk()
        self.clones.append(clone)
        return clone

    def start(self) -> None:
        """Start a new process on the current disk."""
        self._close_files()
        assert not self.running, f"broker {self.node} runs already"
        world = self._world
        self.starts += 1
        self.failure = None
        self._traced_version = 0
        offset = Random(f"clock/{world.seed}/{self.node}/{self.starts}").randrange(_CLOCK_SPREAD_US)
        process = self.process = world.reactor.process(
            f"broker{self.node}",
            incarnation=self.starts,
            clock_offset_us=offset,
            wall_skew_ms=self._clock_error_ms,
            latency=self.latency,
            kind=self.process_kind,
        )
        world.note(self.node, "start", self.starts)
        self.disk.wall_ms = lambda: world.reactor.wall_ms() + self._clock_error_ms
        process.read_latency = self._read_latency
        properties = read_properties(self.disk)
        mesh = self.mesh = SimMesh(
            world,
            process,
            hello_of(properties, self.starts),
            KnownPeers(self.disk),
            frozenset(voter.node_id for voter in properties.voters),
            self.address,
        )
        secret = {"peer.secret": PEER_SECRET} if would_demand_login(self.settings) else {}
        settings = load_settings(flags={**secret, **self.settings})
        settings = replace(settings, values={**settings.values, **self.unchecked_settings})
        self._request_budget = RequestBudget(settings.integer("queued.max.request.bytes"))
        host = BrokerHost(
            fs=self.disk,
            reactor=process,
            transport=mesh,
            peers_changed=lambda addresses: mesh.set_peers(_nodes(addresses)),
            addresses=_addresses(self.node),
            compactor=SimCompactor(self.disk, process),
            open_object_store=lambda url, live, reactor: MemoryObjectStore(
                reactor, self.bucket or world.bucket, self._in_job
            ),
            fail=self._failed,
            refuse_settings=self._failed,
            file_limits=self._limit_descriptors(settings, len(properties.voters)),
        )
        broker = self.broker = Broker(settings, properties, host)
        self._stalls = StallDetector(process, self._request_budget, broker.sessions.response_budget)
        self.linked: list[LinkedConnection] = []
        broker.memory_wait_us = self._request_budget.longest_wait_us
        mesh.events = broker
        broker.engine.on_bad_message = self._bad_message
        self.on_start(self)
        broker.leader_notices.watch(self._leaders_changed)
        broker.metadata.watch_leadership(self._controller_changed)
        broker.metadata.watch(lambda image, delta: self.check_replica_states())
        mesh.start()
        mesh.set_peers(_nodes(broker.peers.known))
        world.streams.listen(self.address, KAFKA_PORT, process, self._accept)
        broker.start()
        self.disk.on_cold_read, self.disk.on_sync = self._waited, self._synced
        self.disk.on_unlink, self.disk.on_last_close = self._unlinked, self._freed

    @contextmanager
    def _in_job(self) -> Iterator[None]:
        """Mark the disk reads inside this context as running off the event loop, so that they do
        not count as blocking it. A real object store client reads the files that it uploads in
        worker threads."""
        process = self.process
        assert process is not None
        process.in_job = True
        try:
            yield
        finally:
            process.in_job = False

    def _read_latency(self, random: Random) -> int:
        return self.read_latency(random)

    def _synced(self, _path: str) -> None:
        process = self.process
        if process is None or process.in_job:
            return
        if self.loop_hang_us:
            process.block(self.loop_hang_us)
            self.loop_hang_us = 0
        elif self._slows_loop:
            process.block(self.latency(process.random, False))

    def _waited(self, path: str) -> None:
        if self.process is not None and not self.process.in_job:
            self.disk.faults.pending.pop("read", None)  # they are meant for the pool
            callers = [frame.name for frame in traceback.extract_stack(limit=16)[:-2]]
            self.waits_for_disk.append(f"{path} in {' > '.join(callers)}")

    def _unlinked(self, path: str) -> None:
        """Record the deletion of a segment file in `waits_for_disk` if it ran on the event loop. A
        segment without committed records is exempt, because such segments are small enough to
        delete there."""
        found = _SEGMENT.fullmatch(path)
        replica = found and self.broker.manager.replicas.get(int(found[1]))
        if found and replica and int(found[2]) >= replica.high_watermark:
            self._truncated.add(path)
        else:
            self._truncated.discard(path)
            self._freed(path)

    def _freed(self, path: str) -> None:
        if path.endswith(".log") and path not in self._truncated:
            self._waited(path)

    def _limit_descriptors(self, settings: BrokerSettings, peers: int) -> FileLimits:
        """Limit the files that the virtual disk may have open to exactly the broker's share of file
        descriptors for storage, so that any excess fails. Return the matching limits for the
        broker."""
        limit = divide(0, settings, peers, 1).needed + self.spare_descriptors
        budget = divide(limit, settings, peers, 1)
        self.disk.descriptors_max = STORAGE + budget.idle_files + budget.pinned_files
        return FileLimits(
            budget.idle_files,
            budget.pinned_files,
            chunk_bytes=CHUNK_BYTES,
            unsynced_bytes=self.unsynced_bytes,
        )

    def check_replica_states(self) -> None:
        """Assert that each replica is in exactly one of the states of `ReplicaManager`."""
        manager = self.broker.manager
        with_log, offline = manager.replicas.keys(), manager.offline.keys()
        twice = (with_log & offline) | (manager.postponed.keys() & (with_log | offline))
        assert not twice, f"broker {self.node} has the groups {sorted(twice)} in two states"
        strays = [each.group for each in {*manager.running()} - {*manager.replicas.values()}]
        assert not strays, f"broker {self.node} runs the groups {sorted(strays)} without a replica"

    # --- ends of a process

    def crash(self) -> None:
        """Cut the broker's power: unsynced data may be lost, and its connections are not closed."""
        self._end("crash")
        self.disk.crash()

    def kill(self) -> None:
        """Kill the broker as kill -9 does: the page cache survives, and the kernel resets its
        connections."""
        process = self._end("kill")
        self.disk.kill()
        self._world.streams.kill(process)

    async def stop(self) -> None:
        """Shut the broker down as SIGTERM does: hand over its leaderships within the timeout, sync,
        and exit."""
        self._world.note(self.node, "stop", self.starts)
        stopping = self.process
        reactor = self._world.reactor
        drained: Promise[None] = Promise()
        self.broker.draining.leave(lambda: drained.resolve(None))
        reactor.post_at(reactor.now_us() + DRAIN_LIMIT_US, lambda: drained.resolve(None))
        await drained
        if self.process is not stopping:
            return  # it was killed meanwhile
        self.disk.on_cold_read = self.disk.on_unlink = self.disk.on_last_close = len
        self.broker.close()
        process = self._end("stopped")
        self.disk.kill()
        self._world.streams.kill(process)

    def slow(self, latency: Latency, *, on_loop: bool = False) -> None:
        """Set the latency of the broker's background disk operations, such as syncs, now and after
        restarts.

        With `on_loop`, a sync on the event loop takes as long. Otherwise such a sync takes no time.
        """
        self.latency, self._slows_loop = latency, on_loop
        if self.process is not None:
            self.process.latency = latency

    def set_clock(self, error_ms: int) -> None:
        """Put the machine's wall clock this far ahead, also for the times of files and after
        restarts."""
        self._clock_error_ms = error_ms
        if self.process is not None:
            self.process.wall_skew_ms = error_ms

    def hang_disk(self) -> None:
        """Make all syncs hang until `process.release_disk` is called.

        The first sync hangs in the storage thread, and the others queue behind it. To block the
        event loop instead, set `loop_hang_us`.
        """
        assert self.process is not None
        self.process.hang_disk()
        self.broker.engine.probe_disk()

    def _end(self, how: str) -> VirtualProcess:
        process = self.process
        assert process is not None and process.alive, f"broker {self.node} does not run"
        process.crash()
        self.process = None
        self._world.note(self.node, how, self.starts)
        self.disk.wall_ms = int  # a copy of the disk must not take the world with it
        self.disk.on_sync = len
        self.disk.on_cold_read = self.disk.on_unlink = self.disk.on_last_close = len
        return process

    def _failed(self, reason: str, cause: Exception | None = None) -> None:
        """The broker ends its own process; an unexpected `cause` ends the simulation.

        The rest of the current callback still runs, but without effect: a dead process neither
        sends nor writes.
        """
        if cause is not None:
            raise cause
        if not self.running:
            return
        self.failure = reason
        if not self.has_given_up:
            self._world.endings.append((self.address, reason))
        process = self._end("failed")
        self._unclosed = self.disk
        self._world.reactor.call_soon(self._close_files)
        self._world.streams.kill(process)

    def _close_files(self) -> None:
        if self._unclosed is not None:
            self._unclosed.kill()
            self._unclosed = None

    # --- events

    def _accept(self, stream: Stream[bytes]) -> None:
        process = self.process
        assert process is not None
        self._connections += 1
        services, number = self.broker.sessions, self._connections
        given = self._world, process, self.node, stream, services, self._request_budget, number
        if stream.peer.address in self._world.client_links:
            self.linked.append(LinkedConnection(self._stalls, *given))
        else:
            ServerConnection(*given)

    def _bad_message(self, group: int, sender: ReplicaId, fault: PeerFault) -> None:
        self._world.bad_messages.append((self.address, f"group {group}, from {sender}: {fault}"))

    def _leaders_changed(self) -> None:
        """Add the partition leaders that this broker has newly learned of to the simulation's
        trace."""
        table = self.broker.leader_notices.table
        changed = table.since(self._traced_version, len(table))
        self._traced_version = changed.version
        for group, term, node in sorted(changed.rows):
            if node != NOBODY:
                self._world.note_leader(self.node, group, term, node)

    def _controller_changed(self, state: SoftState) -> None:
        if state.role is Role.LEADER:
            self._world.note_leader(self.node, METADATA_GROUP, state.term, self.node)


def _addresses(node: int) -> Addresses:
    listener = AdvertisedListener(LISTENER, host_of(node), KAFKA_PORT, LISTENER)
    return Addresses((listener,), host_of(node), PEER_PORT)


def _nodes(addresses: Mapping[int, str]) -> list[int]:
    return [node_of(split(address)[0]) for address in addresses.values()]
