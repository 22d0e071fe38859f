"""Runs a broker process through its life: open the data directory, bind, serve, drain and stop."""

import gc
import os
import secrets
import signal
import socket
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple, NoReturn

import structlog
import trio

from metadata.cluster.decisions import Capacity
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.records import AdvertisedListener
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.addresses import Endpoint
from metadata.cluster.settings.definition import INT32
from metadata.cluster.settings.name_access import NameAccess
from metadata.cluster.settings.topics import BATCH_BYTES_MAX
from partitions.broker.assembly.broker import Broker, BrokerHost
from partitions.broker.assembly.component_settings import quota_windows
from partitions.broker.assembly.control_plane import Addresses
from partitions.broker.assembly.first_election import campaign_if_new
from partitions.broker.assembly.leadership_log import LeadershipLog
from partitions.broker.assembly.operations import sources_of
from partitions.broker.assembly.stop_permission import ask_to_stop
from partitions.broker.ops import stopping
from partitions.broker.ops.endpoints import AdminResponse, answer, stop_answer, text_answer
from partitions.broker.ops.http import HttpRequest
from partitions.broker.ops.names import Pseudonyms
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.sources import ConnectionStatistics, Sources
from partitions.broker.replicas.redundancy import StopRisk
from partitions.broker.server.host.admin import AdminPort, in_time_slices
from partitions.broker.server.host.authentication_threads import run_checks
from partitions.broker.server.host.blocked_loop import BlockedLoopWatch
from partitions.broker.server.host.compaction import CompactionProcesses
from partitions.broker.server.host.connections import ConnectionLimits, ServerConnections
from partitions.broker.server.host.descriptors import Descriptors
from partitions.broker.server.host.key_sets import fetch_keys
from partitions.broker.server.host.listener import KafkaListener, ListenerResources, Pump
from partitions.broker.server.host.machine_limits import (
    checkpoint_threads,
    memory_limit,
    segment_bytes_max,
    unsynced_bytes_max,
)
from partitions.broker.server.host.setup_log import log_setup_problems
from partitions.broker.server.host.shutdown import end, end_at_next, unless_stopped
from partitions.broker.server.host.slow_start import turning_away
from partitions.broker.server.host.stalled_clients import StallDetector
from partitions.broker.server.host.store import once_open, serve_store
from partitions.broker.server.host.systemd import Notifier
from partitions.broker.server.host.tls import BrokerTls
from partitions.broker.server.limits import SessionLimits, limits_for
from partitions.broker.server.request_budget import RequestBudget
from partitions.broker.storage import FileLimits
from partitions.object_stores.threads import ObjectStoreThreads
from raftlog import log_writer, system
from raftlog.addresses import join, split
from raftlog.backoff import Backoff
from raftlog.boundary import Boundary
from raftlog.disk import tickets
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import DirectoryLock, Properties, read_properties
from raftlog.disk.reserve import ReserveFileSystem
from raftlog.engine.references import PARALLEL_SYNCS
from raftlog.errors import Misconfigured
from raftlog.host import Complaints, Mesh, PeerAddress, TrioReactor, poller
from raftlog.host.faults import keep_running
from raftlog.host.heap import AfterLoad
from raftlog.host.loop_watch import LoopWatch
from raftlog.host.parallel import ParallelJobs
from raftlog.host.peer_listener import listen, make_mesh
from raftlog.host.tls_context import TlsContext
from raftlog.types import METADATA_GROUP

log = structlog.get_logger()

READY_LOG_S = 5.0
READY_LOG_MAX_S = 60.0
"""While the broker waits for the quorum, it logs why, at intervals that grow up to this one."""
EXIT_BROKEN = 70
EXIT_WRONG_SETTINGS = 2
"""As for settings that are refused at the start. Supervisors do not restart after it."""
YOUNG_OBJECTS = 20_000
"""Python's garbage collector runs after this many new objects."""
HEAP_BLOCK_BYTES = 6 * 1024 * 1024
HEAP_SPARE_BYTES = 12 * 1024 * 1024
"""malloc keeps up to this much freed memory for reuse, instead of returning it to the kernel. That
is enough for a few allocations of HEAP_BLOCK_BYTES, which fits the largest read for a Fetch."""


def run_broker(settings: BrokerSettings) -> None:
    """Run a broker until SIGTERM or SIGINT. Bad settings raise Misconfigured before anything is
    served."""
    root = Path(settings.text("log.dirs"))
    if not root.is_dir():
        raise Misconfigured(
            f"log.dirs {root}: there is no such directory. Is its disk mounted? For a new broker, "
            "create the directory with `quorate storage format`"
        )
    try:
        properties = read_properties(OsFileSystem(root))
    except Misconfigured as error:
        raise Misconfigured(f"log.dirs {root}: {error}") from error
    if properties.node_id != settings.integer("node.id"):
        raise Misconfigured(
            f"{root} was formatted for node.id {properties.node_id}, "
            f"the settings say {settings.integer('node.id')}"
        )
    files = FileLimits(
        segment_bytes=segment_bytes_max(settings), unsynced_bytes=unsynced_bytes_max()
    )
    with (
        closing(Descriptors(settings, len(properties.voters), files)) as descriptors,
        DirectoryLock(root),
        structlog.contextvars.bound_contextvars(node=properties.node_id),
    ):
        fs = ReserveFileSystem(
            root, descriptors.reserve, sync=not settings.switch("unsafe.no.fsync")
        )
        process = _Process(settings, fs, descriptors, files)
        try:
            trio.run(process.run)
        except ExceptionGroup as error:  # from a task: expected errors are raised before
            process.die("a task failed with an unexpected error", error)


class _Sockets(NamedTuple):
    """Holds a broker's listening sockets. Those for the HTTP admin port (`admin`), the embedded
    key-value store (`store`) and its etcd API (`etcd`) are None unless configured."""

    clients: dict[str, socket.socket]
    """By listener name."""
    peer: socket.socket
    admin: socket.socket | None
    store: socket.socket | None
    etcd: socket.socket | None

    def ports(self) -> dict[str, int]:
        """Return the port of each socket, under the name that the start-up log line gives it."""
        return {name: _port(sock) for name, sock in self._named().items()}

    def addresses(self) -> list[str]:
        """Return `name=address` for each socket, with the IP address that it has bound."""
        return [f"{name}={join(*sock.getsockname()[:2])}" for name, sock in self._named().items()]

    def _named(self) -> dict[str, socket.socket]:
        named = {
            **self.clients,
            "peer": self.peer,
            "admin": self.admin,
            "store": self.store,
            "etcd": self.etcd,
        }
        return {name.lower(): sock for name, sock in named.items() if sock is not None}


class _Process:
    def __init__(
        self,
        settings: BrokerSettings,
        fs: OsFileSystem,
        descriptors: Descriptors,
        files: FileLimits,
    ) -> None:
        self._descriptors = descriptors
        self._files = files
        self._memory = memory_limit()
        files.buffer_bytes = self._memory.budget_bytes
        self._settings = settings
        self._fs = fs
        self._properties = read_properties(fs)
        self._tls = BrokerTls(settings)
        for warning in self._tls.warnings():
            log.warning(warning)

    async def run(self) -> None:
        notifier = Notifier(os.environ, os.getpid())
        sockets = await unless_stopped(partial(_listen, self._settings, notifier))
        if sockets is not None:
            await self._serve(sockets, notifier)
        log.info("broker stopped", node=self._properties.node_id)

    async def _serve(self, sockets: _Sockets, notifier: Notifier) -> None:
        settings = self._settings
        reactor = TrioReactor()
        properties = self._properties
        lines = Complaints(reactor)
        mesh = self._make_mesh(sockets.peer, reactor, lines)
        sync = not settings.switch("unsafe.no.fsync")
        compactor = CompactionProcesses(reactor, str(self._fs.root), sync=sync)
        with turning_away(sockets.admin):
            broker = self._make_broker(self._addresses(sockets), reactor, mesh, compactor)
        limits, request_budget = self._request_limits()
        broker.memory_wait_us = request_budget.longest_wait_us
        descriptors, boundary = self._descriptors, broker.engine.boundary
        connections = ServerConnections(
            broker.engine.reactor, _connection_limits(broker, descriptors)
        )
        broker.metadata.watch(partial(_follow_limits, broker, descriptors, connections))
        self._follow_tls_settings(broker)
        broker.metadata.watch(lambda image, delta: self._follow_tls_settings(broker))
        stalls = StallDetector(
            broker.engine.reactor, request_budget, broker.sessions.response_budget
        )
        counters = RequestCounters()
        shared = ListenerResources(request_budget, Pump(reactor), connections, stalls, lines)
        sources = _sources(
            broker, counters, partial(_front, broker, request_budget, connections, mesh)
        )
        listeners = [
            KafkaListener(
                name, sock, broker.sessions, limits, shared, counters, self._tls.clients.get(name)
            )
            for name, sock in sockets.clients.items()
        ]
        _tune_interpreter()
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async with trio.open_nursery() as nursery:
                await nursery.start(reactor.run)
                await nursery.start(compactor.run)
                nursery.start_soon(mesh.run)
                nursery.start_soon(keep_running, boundary, "certificates", self._tls.follow_files)
                follow = partial(descriptors.follow, partial(_descriptor_needs, broker))
                nursery.start_soon(keep_running, boundary, "descriptors", follow)
                nursery.start_soon(keep_running, boundary, "heap", AfterLoad().run)
                if sockets.admin is not None:
                    ask = partial(ask_to_stop, broker, partial(tickets.is_held, self._fs.root))
                    access = NameAccess.of(settings)
                    admin = _admin_port(
                        sockets.admin, sources, ask, lines, self._tls.admin, boundary, access
                    )
                    nursery.start_soon(admin.run)
                serve = partial(
                    serve_store,
                    broker.store,
                    own=sockets.store,
                    etcd=sockets.etcd,
                    cluster_id=properties.cluster_id,
                    settings=settings,
                    mesh=mesh,
                    complaints=lines,
                    tls=self._tls,
                    connections_max=descriptors.budget.store_clients,
                )
                nursery.start_soon(once_open, broker.store_copy, serve)
                nursery.start_soon(_blocked_loop_watch(broker, sockets).run)
                broker.start()
                campaign_if_new(broker.engine)
                notifier.watch(reactor, lambda: broker.watchdog.is_stuck)
                say_why = partial(_say_why, broker, mesh, notifier, sockets.addresses())
                nursery.start_soon(
                    _listen_when_ready, broker, reactor, say_why, listeners, notifier
                )
                self._say_started(sockets.ports())
                await anext(signals)
                nursery.start_soon(end_at_next, signals)
                await end(broker, listeners, connections, notifier)
                nursery.cancel_scope.cancel()
        broker.close()
        gc.freeze()  # or Python's exit collects every replica, which takes longer than the stop

    def _make_broker(
        self, addresses: Addresses, reactor: TrioReactor, mesh: Mesh, compactor: CompactionProcesses
    ) -> Broker:
        stores = ObjectStoreThreads(sync=not self._settings.switch("unsafe.no.fsync"))
        host = BrokerHost(
            fs=self._fs,
            reactor=reactor,
            transport=mesh,
            peers_changed=partial(_set_peers, mesh, {v.node_id for v in self._properties.voters}),
            addresses=addresses,
            compactor=compactor,
            open_object_store=stores.open,
            fail=self.die,
            refuse_settings=partial(self.die, code=EXIT_WRONG_SETTINGS),
            file_limits=self._files,
            capacity=Capacity(self._memory.replicas, self._memory.name),
            budget_bytes=self._memory.budget_bytes,
            memory_bytes=self._memory.size,
            run_syncs=ParallelJobs(PARALLEL_SYNCS, "storage-sync").run_all,
            run_checkpoints=ParallelJobs(checkpoint_threads(PARALLEL_SYNCS), "checkpoint").run_all,
        )
        gc.set_threshold(YOUNG_OBJECTS, 2**30)  # what survives one collection of a recovery stays
        broker = Broker(self._settings, self._properties, host)
        broker.certificates = self._tls.expiries
        mesh.events, compactor.boundary = broker, broker.engine.boundary
        LeadershipLog(broker.engine.reactor, broker.me.node, broker.metadata, broker.leader_notices)
        host.peers_changed(broker.peers.known)
        elsewhere = broker.peers.to_search()
        mesh.bootstrap = [PeerAddress(*split(each)) for each in elsewhere]
        return broker

    def _follow_tls_settings(self, broker: Broker) -> None:
        self._tls.allow_san_changes(broker.live.switch("ssl.allow.san.changes"))

    def _request_limits(self) -> tuple[SessionLimits, RequestBudget]:
        """Return the limits of each client connection, and the memory budget for the requests of
        all connections. Both are lowered if the process's memory limit requires it."""
        most, name = self._memory.budget_bytes, self._memory.name
        setting = "socket.request.max.bytes"
        limits = limits_for(self._settings.integer(setting), setting)
        if most < limits.request_bytes_max:
            limits = limits_for(most, f"what {name} allows")
        queued = self._settings.integer("queued.max.request.bytes")
        if most < queued:
            log.info("requests and responses get less memory", limit=name, bytes_each=most)
        return limits, RequestBudget(min(queued, most))

    def _make_mesh(
        self, peer_socket: socket.socket, reactor: TrioReactor, lines: Complaints
    ) -> Mesh:
        mesh = make_mesh(
            self._fs,
            self._properties,
            peer_socket,
            reactor,
            lines,
            # Metadata, and batches of other brokers or of earlier days, may exceed that setting.
            payload_bytes_max=max(
                self._settings.integer("socket.request.max.bytes"), BATCH_BYTES_MAX
            ),
            secret=self._settings.optional_text("peer.secret") or "",
            alternate_secret=self._settings.optional_text("peer.alternate.secret") or "",
            secret_optional=self._settings.switch("unsafe.peer.secret.optional"),
            tls=self._tls.peers,
        )
        mesh.limit_handshakes(self._descriptors.budget.handshakes)
        return mesh

    def _addresses(self, sockets: _Sockets) -> Addresses:
        clients = sockets.clients
        settings = self._settings
        protocols = settings.security_protocols
        listeners = tuple(
            [
                AdvertisedListener(
                    e.name, e.host, e.port or _port(clients[e.name]), protocols[e.name]
                )
                for e in settings.advertised_listeners
            ]
        )
        peer = settings.peer_advertised_listener
        return Addresses(listeners, peer.host, peer.port or _port(sockets.peer))

    def _say_started(self, ports: dict[str, int]) -> None:
        _say_recovered(self._properties)
        node, directory = self._properties.node_id, str(self._fs.root)
        log.info("broker started", node=node, directory=directory, **ports)

    def die(self, reason: str, cause: Exception | None = None, code: int = EXIT_BROKEN) -> NoReturn:
        """Log why the broker cannot continue safely, and exit the process at once without cleaning
        up."""
        try:
            log.critical(
                "broker stops", reason=reason, directory=str(self._fs.root), exc_info=cause
            )
            log_writer.flush()
        finally:
            os._exit(code)


def _say_recovered(properties: Properties) -> None:
    if not properties.recovery and not properties.abandoned:
        return
    if not properties.abandoned:  # formatted since
        log.info("this cluster has had a forced recovery", recovery=properties.recovery)
        return
    log.warning(
        "this directory has had a forced recovery",
        recovery=properties.recovery or "of partitions only",
        refused=[f"{node}:{directory.hex()}" for node, directory in properties.abandoned],
        file="recovery.log, beside meta.properties, has the details",
    )


def _tune_interpreter() -> None:
    """Tune Python's garbage collector, thread switching and malloc for a running broker.

    Objects from start-up are excluded from garbage collection. Threads switch more often, so that
    the result of an fdatasync is seen sooner. malloc keeps the freed buffers of record batches for
    reuse, because faulting in fresh pages costs more than copying a batch.
    """
    gc.collect(0)
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, 20, 50)
    sys.setswitchinterval(0.0005)
    system.keep_heap(HEAP_BLOCK_BYTES, HEAP_SPARE_BYTES)


def _sources(
    broker: Broker, counters: RequestCounters, front: Callable[[], ConnectionStatistics]
) -> Sources:
    watch = LoopWatch()
    broker.when_ready(partial(_watch_loop, broker, watch))
    return sources_of(broker, counters, front, watch.statistics)


def _watch_loop(broker: Broker, watch: LoopWatch) -> None:
    watch.start()
    broker.slowness.start(watch.long_pauses, system.cpu_throttling)
    poller.current().wait_directly(watch)


def _blocked_loop_watch(broker: Broker, sockets: _Sockets) -> BlockedLoopWatch:
    return BlockedLoopWatch(
        [*sockets.clients.values(), *filter(None, (sockets.store, sockets.etcd))],
        progress=lambda: broker.engine.turns,
        has_peers=lambda: len(broker.metadata.image.brokers) > 1,
    )


def _admin_port(
    sock: socket.socket,
    sources: Sources,
    ask_to_stop: Callable[[str, Callable[[list[StopRisk]], None]], None],
    lines: Complaints,
    tls: TlsContext | None,
    boundary: Boundary,
    access: NameAccess,
) -> AdminPort:
    own = Pseudonyms(secrets.token_bytes(32))

    async def respond(request: HttpRequest) -> AdminResponse:
        pseudonyms = own if request.hides_names else None
        if request.path == "/metrics":
            await _ask_before_scrape(sources)
        if request.path != stopping.PATH:
            return answer(sources, request, pseudonyms)
        send, receive = trio.open_memory_channel[AdminResponse](1)

        def on_risks(risks: list[StopRisk]) -> None:
            send.send_nowait(stop_answer(sources.node, request, risks, pseudonyms))

        try:
            ask_to_stop(request.query, on_risks)
        except ValueError as error:
            return text_answer(400, f"{error}\n")
        return await receive.receive()

    return AdminPort(sock, respond, lines, tls=tls, boundary=boundary, access=access)


async def _ask_before_scrape(sources: Sources) -> None:
    from partitions.broker.ops.collector import prepare  # Not every broker is scraped.

    answered = trio.Event()
    await in_time_slices(prepare(sources, answered.set))
    await answered.wait()


def _descriptor_needs(broker: Broker) -> tuple[int, int, bool]:
    compactions = broker.live.integer("log.cleaner.threads")
    return len(broker.peers.known), compactions, broker.objects.url is not None


def _connection_limits(broker: Broker, descriptors: Descriptors) -> ConnectionLimits:
    settings = broker.live
    per_second = settings.integer("max.connection.creation.rate")
    return ConnectionLimits(
        settings.integer("max.connections"),
        settings.integer("max.connections.per.ip"),
        settings.integer("connections.max.idle.ms") * 1000,
        descriptors.refusal,
        None if per_second == INT32 else per_second,
        broker.metadata.image.quotas,
        quota_windows(settings).clients_us,
    )


def _follow_limits(
    broker: Broker,
    descriptors: Descriptors,
    connections: ServerConnections,
    image: MetadataImage,
    delta: ImageDelta,
) -> None:
    if broker.live.touched(delta) or image.quotas is not connections.limits.quotas:
        connections.set_limits(_connection_limits(broker, descriptors))


async def _listen_when_ready(
    broker: Broker,
    reactor: TrioReactor,
    say_why: Callable[[], Awaitable[None]],
    listeners: list[KafkaListener],
    notifier: Notifier,
) -> None:
    """Accept clients once the broker is ready, and until then log periodically why it is not.

    The sockets listen from the start, so clients that connect earlier wait for their responses.
    """
    ready = trio.Event()
    broker.when_ready(ready.set)
    async with trio.open_nursery() as waiting:
        waiting.start_soon(say_why)
        await ready.wait()
        waiting.cancel_scope.cancel()
    log.info("serving clients", node=broker.me.node)
    notifier.ready("serving clients")
    async with trio.open_nursery() as nursery:
        fetch = partial(fetch_keys, broker.sessions.authentications.key_sets())
        nursery.start_soon(keep_running, broker.engine.boundary, "keys of OAUTHBEARER", fetch)
        problems = partial(log_setup_problems, broker)
        nursery.start_soon(keep_running, broker.engine.boundary, "problems of the setup", problems)
        nursery.start_soon(run_checks, broker.sessions.authentications, reactor)
        for listener in listeners:
            nursery.start_soon(listener.run)


async def _say_why(broker: Broker, mesh: Mesh, notifier: Notifier, bound: list[str]) -> NoReturn:
    """While a starting broker waits for the metadata quorum and serves no clients, log what it
    sees, at growing intervals. `bound` has its own addresses."""
    notifier.status("waiting for the metadata quorum")
    backoff = Backoff(READY_LOG_S, READY_LOG_MAX_S)
    while True:
        await trio.sleep(backoff.next())
        leader = broker.engine.groups[METADATA_GROUP].node.leader
        if leader is not None and leader.node in mesh.connected():
            log.warning(
                "not serving clients yet: catching up with the metadata",
                reason="is the link to the controller full, or a disk slow?",
                controller=leader.node,
            )
            continue
        log.warning(
            "not serving clients yet: the metadata quorum does not respond",
            reason="; ".join(_dial_errors(broker, mesh))
            or "is a majority of the voters running and connected?",
            advice="a majority of the voters must run, each with its peer.listener at the address "
            "in looks_at. If one is wrong there, correct controller.quorum.voters",
            listens_on=bound,
            controller=broker.control.access.node(),
            connected=mesh.connected(),
            looks_at=mesh.unanswered(),
        )


def _dial_errors(broker: Broker, mesh: Mesh) -> list[str]:
    """Return the last error for each known broker that is not connected, and for each other name
    that does not resolve."""
    failures = {node: mesh.dial_failure(node) for node in sorted(broker.peers.known)}
    errors = {node: failure.error for node, failure in failures.items() if failure is not None}
    return [
        *(f"broker {node}: {error}" for node, error in errors.items()),
        *(problem for problem in mesh.unresolved() if problem not in errors.values()),
    ]


def _set_peers(mesh: Mesh, dialled: set[int], addresses: Mapping[int, str]) -> None:
    """Dial the brokers of `addresses`, and no longer those of `dialled` that have been removed.

    A connected one stays. Its removal is old, and it may be sending the log in which it rejoins.
    """
    for node in dialled.difference(addresses, mesh.connected()):
        dialled.remove(node)
        mesh.forget(node)
    dialled.update(addresses)
    mesh.set_peers({node: PeerAddress(*split(address)) for node, address in addresses.items()})


def _port(sock: socket.socket) -> int:
    return int(sock.getsockname()[1])


async def _listen(settings: BrokerSettings, notifier: Notifier) -> _Sockets:
    """Bind the sockets for clients, for peers and for the optional ports, once their names
    resolve."""

    async def on(endpoint: Endpoint, setting: str) -> socket.socket:
        return await listen(endpoint.host, endpoint.port, setting, notifier.status)

    async def if_set(endpoint: Endpoint | None) -> socket.socket | None:
        return None if endpoint is None else await on(endpoint, endpoint.name)

    return _Sockets(
        clients={each.name: await on(each, "listeners") for each in settings.listeners},
        peer=await on(settings.peer_listener, "peer.listener"),
        admin=await if_set(settings.admin_listener),
        store=await if_set(settings.store_listener),
        etcd=await if_set(settings.store_etcd_listener),
    )


def _front(
    broker: Broker, request_budget: RequestBudget, connections: ServerConnections, mesh: Mesh
) -> ConnectionStatistics:
    requests, responses = request_budget.statistics(), broker.sessions.response_budget
    services = broker.services
    return ConnectionStatistics(
        connections=connections.present,
        accepted=connections.accepted,
        over_limit=connections.over_limit,
        failed_handshakes=connections.failed_handshakes,
        refused_peers=mesh.refused,
        in_flight=connections.in_flight(),
        requests_bytes=requests.granted_bytes + requests.unanswered_bytes,
        waiting=requests.waiting,
        responses_bytes=responses.used,
        responses_limit_bytes=responses.limit,
        fetch_sessions=len(services.for_data.fetch_sessions),
        fetch_session_partitions=services.for_data.fetch_sessions.partitions,
        share_sessions=len(services.for_shares.share_sessions),
    )
