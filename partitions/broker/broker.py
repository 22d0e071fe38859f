"""The assembled broker, without sockets, threads or a clock of its own.

The host (trio, or a simulation) provides a disk, a reactor and a transport, and reports peers and
clients. Simulations run several brokers in one process.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, Protocol

import structlog

from metadata.cluster.decisions import Capacity
from metadata.cluster.feature_levels import FEATURES, FORMER_FEATURES, LARGE_DATA
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import Listener, ResourceType
from metadata.quorum.balancer import Balancer
from metadata.quorum.client import BrokerLifecycle, ControllerClient, Registration
from metadata.quorum.controller import Controller, ControllerSettings
from metadata.quorum.controller_placement import ControllerPlacement
from metadata.quorum.description import QuorumDescriber
from metadata.quorum.feature_updates import serve_features
from metadata.quorum.fetch import MetadataSource
from metadata.quorum.first_users import read_first_users
from metadata.quorum.groups import STATE_DIRECTORIES
from metadata.quorum.leader_notices import LeaderNotices
from metadata.quorum.position import serve_position
from metadata.quorum.replica import MetadataReplica
from metadata.quorum.visibility import TopicVisibility
from metadata.rpc import Rpc
from metadata.settings import BrokerSettings
from metadata.settings.consistency import leaves_peers_open
from partitions.broker.component_settings import (
    balancer_settings,
    compaction_settings,
    live_static,
    replica_settings,
    timing,
    topic_defaults,
)
from partitions.broker.controller_access import serve_mutations
from partitions.broker.directory import WAL_DIRECTORY, refuse_lost_log
from partitions.broker.log_cleaning import LogCleaning
from partitions.broker.log_scrubbing import Scrub
from partitions.broker.login_rules import login_rules
from partitions.broker.peer_addresses import PeerAddresses
from partitions.broker.services import BrokerServices
from partitions.broker.store import BrokerStore
from partitions.broker.table_upkeep import TableUpkeep
from partitions.broker.watchdog import Watchdog
from partitions.replicas.compaction import Compactions, Compactor
from partitions.replicas.draining import Draining
from partitions.replicas.leadership_transfers import LeadershipTransfers
from partitions.replicas.manager import ReplicaManager
from partitions.replicas.reassignment import Reassignments
from partitions.replicas.slow_disk import SlowDisk
from partitions.security.quotas import Quotas
from partitions.storage import FileLimits
from raftlog.addresses import join
from raftlog.disk.forced_recovery import precedes_recovery
from raftlog.disk.properties import Properties
from raftlog.engine import Engine, StateMachines, Transport, open_groups
from raftlog.engine.wal_sync import INLINE_BELOW_US
from raftlog.errors import CorruptLog, DiskFailed, Misconfigured
from raftlog.ready import SoftState
from raftlog.seams import FileSystem, Reactor
from raftlog.types import (
    METADATA_GROUP,
    Configuration,
    ReplicaId,
)
from raftlog.wal.wal import Recovered, Wal

if TYPE_CHECKING:
    from metadata.store.member import Member

log = structlog.get_logger()


class Addresses(NamedTuple):
    """The addresses of this broker's listeners, once bound."""

    listeners: tuple[Listener, ...]
    """Advertised addresses, in the order of the settings."""
    peer_host: str
    peer_port: int


class Fail(Protocol):
    """Ends the process."""

    def __call__(self, reason: str, cause: Exception | None = None) -> None:
        """`cause`: an unexpected exception, logged with its traceback."""


class Broker:
    """One broker: created, then `start`ed. Everything runs on the reactor's loop thread."""

    def __init__(
        self,
        settings: BrokerSettings,
        properties: Properties,
        addresses: Addresses,
        fs: FileSystem,
        reactor: Reactor,
        transport: Transport,
        compactor: Compactor,
        fail: Fail,
        file_limits: FileLimits,
        capacity: Capacity | None = None,
    ) -> None:
        """Recover the data directory (blocking)."""
        self.me, self.properties = properties.replica, properties
        self._settings = settings
        self._reactor = reactor
        self._fail = fail
        self.peers = PeerAddresses(fs, properties)
        self.on_peers_changed: Callable[[], None] = lambda: None
        """Called when `peers` has changed."""
        self.on_reconfigured: Callable[[], None] = lambda: None
        """Called when this broker's settings or the quotas have changed."""
        self.refuses: Callable[[int], bool] = lambda node: True
        """Does a node's machine refuse connections to its peer listener?"""
        self._quotas: Quotas = {}
        """Those that are applied."""
        self._when_ready: list[Callable[[], None]] = []
        self._is_stranded = False
        self._recovered = False
        self._wal, recovered = self._open_wal(fs)
        self.engine = self._make_engine(transport)
        self.watchdog = Watchdog(
            reactor, lambda: self.engine.turns, self.engine.timing.heartbeat_us, fail
        )
        reactor = self._reactor = self.engine.reactor  # its failed callbacks end the process
        self.rpc = Rpc(reactor, self.me, self.engine.send_app_frame)
        self.engine.on_app_frame = self.rpc.receive
        self.metadata = self._make_metadata(properties, recovered)
        self.live = self._make_live(properties)
        self.leader_notices = LeaderNotices(reactor, self.rpc, self.me, lambda: self.metadata.image)
        self.draining, self.slow_disk = self._make_draining()
        self.manager = self._make_manager(fs, file_limits)
        self.compactions = self._make_compactions(compactor)
        self._client = self._make_client()
        self.store_copy = self._make_store(fs, properties, addresses)
        self._life = self._make_life(addresses)
        Reassignments(reactor, self.rpc, self.engine, self.manager, self._client)
        self._controller = self._make_controller(fs, properties, capacity)
        self._source = self._make_source()
        self._placement = ControllerPlacement(reactor, self.rpc, self.engine, self.metadata)
        self.services = self._make_services(properties)
        self._cleaning = self._make_cleaning()
        self._table_upkeep = TableUpkeep(reactor, self.manager)
        self.scrub = Scrub(reactor, fs, self.live, self.manager)
        serve_mutations(self.rpc, reactor, self.services.quotas, self.is_controller)
        self._recover(fs, properties, recovered)
        # Subscribed after the metadata's snapshot is loaded: its partitions are open already.
        self.metadata.watch(self._image_changed)
        self.metadata.watch_leadership(self._metadata_leadership)

    # --- building

    def _open_wal(self, fs: FileSystem) -> tuple[Wal, Recovered]:
        """Preallocates before the first round: a sync that also grows its file takes twice as
        long."""
        part_bytes, random = self._settings.integer("wal.part.bytes"), self._reactor.random
        wal, recovered = Wal.open(fs, WAL_DIRECTORY, part_bytes=part_bytes, random=random)
        if not recovered.last_round:
            refuse_lost_log(fs)
        allocate = wal.prepare_spare_job()
        if allocate is not None:
            allocate()
        return wal, recovered

    def _make_live(self, properties: Properties) -> LiveSettings:
        static = live_static(self._settings, properties)
        return LiveSettings(static, self.me.node, lambda: self.metadata.image)

    def _make_engine(self, transport: Transport) -> Engine:
        return Engine(
            self.me,
            self._reactor,
            self._wal,
            transport,
            timing(self._settings),
            self._engine_failed,
            inline_sync_below_us=INLINE_BELOW_US,
        )

    def _make_draining(self) -> tuple[Draining, SlowDisk]:
        parts = self._reactor, self.rpc, self.engine
        slow_disk = SlowDisk(*parts, self._sync_limit_us, self._drain_if_wanted)
        return Draining(*parts, self.me), slow_disk

    def _make_manager(self, fs: FileSystem, file_limits: FileLimits) -> ReplicaManager:
        return ReplicaManager(
            self.engine,
            fs,
            self._reactor,
            self.me,
            lambda: self.metadata.image,
            self.live.layers,
            self.leader_notices.local,
            lambda: self._life.caught_up,
            replica_settings(self._settings, self.live),
            self._fail,
            file_limits,
        )

    def _make_cleaning(self) -> LogCleaning:
        return LogCleaning(
            self._reactor,
            self.live,
            self.manager,
            self.compactions,
            self.services.catch_up,
            lambda: self._life.caught_up,
        )

    def _make_compactions(self, compactor: Compactor) -> Compactions:
        settings = compaction_settings(self._settings, self.live)
        return Compactions(self._reactor, compactor, self.manager, settings)

    def _make_client(self) -> ControllerClient:
        reach = self.engine.reachability
        return ControllerClient(
            self._reactor, self.rpc, self.metadata, reach.is_up, reach.connected_nodes
        )

    def _make_store(
        self, fs: FileSystem, properties: Properties, addresses: Addresses
    ) -> BrokerStore:
        def address_of(node: int) -> str:
            own = join(addresses.peer_host, addresses.peer_port)
            return own if node == self.me.node else self.peers.known.get(node, "")

        parts = self.engine, self.rpc, self.metadata, self._client
        return BrokerStore(self._settings, properties, fs, *parts, address_of)

    def _make_life(self, addresses: Addresses) -> BrokerLifecycle:
        settings = self._settings
        registration = Registration(
            self._reactor.random.randbytes(16),
            addresses.listeners,
            addresses.peer_host,
            addresses.peer_port,
            settings.optional_text("broker.rack"),
            FORMER_FEATURES if leaves_peers_open(settings.values) else (),
        )
        life = BrokerLifecycle(
            self._reactor,
            self._client,
            self.metadata,
            self.me,
            registration,
            interval_us=settings.integer("broker.heartbeat.interval.ms") * 1000,
            timeout_us=settings.integer("broker.session.timeout.ms") * 1000,
        )
        life.on_fatal = self._fail
        serve_features(self.rpc, registration.features or FEATURES)
        return life

    def _make_services(self, properties: Properties) -> BrokerServices:
        services = BrokerServices(
            properties,
            self.live,
            self._reactor,
            self.metadata,
            self._client,
            self._life,
            self.leader_notices,
            self._make_visibility(),
            self.manager,
            LeadershipTransfers(self.rpc, self.engine, self.manager.replicas),
            self.rpc,
            login_rules(self._settings, self._reactor, lambda: self.metadata.image),
        )
        services.state.store_view = self.store_copy.view
        services.state.disk_backlog = self.engine.write_back.backlog
        services.state.has_ended = self._has_ended
        services.state.has_controller = lambda: self._client.controller() is not None
        return services

    def _make_visibility(self) -> TopicVisibility:
        hears = self.engine.reachability.hears
        return TopicVisibility(
            self._reactor, self.rpc, self.me, self.metadata, self.leader_notices, hears
        )

    def _make_controller(
        self, fs: FileSystem, properties: Properties, capacity: Capacity | None
    ) -> Controller:
        settings = self._settings
        session_us = settings.integer("broker.session.timeout.ms") * 1000
        wanted = ControllerSettings(
            properties.cluster_id,
            lambda: topic_defaults(self.live),
            session_us,
            properties.abandoned,
            read_first_users(fs),
            self.live.layers,
            capacity,
        )
        settings_now = partial(balancer_settings, self.live)
        Balancer(self._reactor, self.metadata, self._client, settings_now)
        return Controller(self._reactor, self.rpc, self.metadata, wanted)

    def _make_source(self) -> MetadataSource:
        source = MetadataSource(self._reactor, self.rpc, self.metadata)
        QuorumDescriber(self._reactor, self.rpc, self.metadata, source)
        serve_position(self.rpc, self.metadata)
        return source

    def _make_metadata(self, properties: Properties, recovered: Recovered) -> MetadataReplica:
        if not self.peers.known and not self._settings.bootstrap:
            raise Misconfigured(
                "this broker knows no other, so it can never find a cluster: set "
                "controller.quorum.bootstrap.servers to the peer listeners of some brokers"
            )
        known = recovered.groups.get(METADATA_GROUP)
        if known is not None and precedes_recovery(known.hard_state, properties.recovery):
            raise Misconfigured(
                "a forced recovery of this directory was interrupted: repeat the same "
                "`quorate cluster recover`"
            )
        between = self._settings.integer("metadata.log.max.record.bytes.between.snapshots")
        return MetadataReplica(self._metadata_offline, between)

    def _recover(self, fs: FileSystem, properties: Properties, recovered: Recovered) -> None:
        """Start all groups. The metadata comes first: it has the partitions' settings."""
        self.manager.prepare()
        machines = {METADATA_GROUP: self.metadata}
        founders, directory = Configuration(properties.founders), STATE_DIRECTORIES.__getitem__
        state = StateMachines(fs, machines, founders, directory=directory)
        store = self.store_copy.keeper(recovered)
        with self.manager.starting():
            open_groups(self.engine, recovered, state, store, self.manager)
        if (
            recovered.last_round
        ):  # a new log has no partitions: it does not show that a directory is orphaned
            self.manager.remove_orphans(recovered.groups)
        self._recovered = True
        self._allow_references(self.metadata.image)

    def _allow_references(self, image: MetadataImage) -> None:
        if image.feature_level >= LARGE_DATA:
            self.engine.references.min_bytes = self._settings.integer("wal.reference.min.bytes")

    # --- running

    def start(self) -> None:
        """Start: register, enforce retention."""
        self._placement.start()
        self._life.start()
        self.store_copy.start()
        self._drain_if_wanted()
        self.manager.watch_disk(self._drain_if_wanted)
        self.slow_disk.start()
        self._cleaning.start()
        self._table_upkeep.start()
        self.scrub.start()
        self.services.start()
        self.manager.start_timers()
        self.watchdog.start()
        session_us = self._settings.integer("broker.session.timeout.ms") * 1000
        self._at(session_us, partial(self._check_stranded, session_us))

    def _check_stranded(self, interval_us: int) -> None:
        """A broker that has started beyond a network cut can be elected, but serves no clients
        before it has reached a controller."""
        has_peers = bool(self.engine.reachability.connected_nodes())
        self._is_stranded = (
            not self._life.caught_up and has_peers and self._client.controller() is None
        )
        self._drain_if_wanted()
        if not self._life.caught_up:
            self._at(interval_us, partial(self._check_stranded, interval_us))

    def when_ready(self, callback: Callable[[], None]) -> None:
        """Call back when the image has this process's registration, unfenced.

        Before that the image may be outdated: clients would get errors for existing topics, or old
        leaders.
        """
        self._when_ready.append(callback)
        self._look_if_ready()

    def _look_if_ready(self) -> None:
        if self._is_stranded and self.registered:
            self._is_stranded = False
            self._drain_if_wanted()
        if self._when_ready and self.registered:
            callbacks, self._when_ready = self._when_ready, []
            for callback in callbacks:
                callback()

    @property
    def store(self) -> Member | None:
        """This broker's member of the embedded store, if it has a copy or a listener for it."""
        return self.store_copy.member

    @property
    def registered(self) -> bool:
        """Does the image have this process's registration, unfenced?"""
        mine = self.metadata.image.brokers.get(self.me.node)
        return self._life.caught_up and mine is not None and not mine.fenced

    @property
    def connected_controller(self) -> int | None:
        """The controller's node, if it is known and connected."""
        return self._client.controller() if self._client.reachable() else None

    def is_controller(self) -> bool:
        """Is this broker the controller?"""
        return self._controller.active

    def _has_ended(self, replica: ReplicaId) -> bool:
        """A firewall may refuse connections too, but then the last one ended in silence."""
        return self.refuses(replica.node) and not self.engine.reachability.fell_silent(replica)

    def _drain_if_wanted(self) -> None:
        """Drain if an operator wants it, if the disk is nearly full or slow, or if clients cannot
        be served yet: other brokers can accept the writes."""
        wanted = self.live.switch("broker.drain.enable") or self.slow_disk.hands_over
        self.draining.want(wanted or self.manager.disk_nearly_full or self._is_stranded)

    def _at(self, delay_us: int, callback: Callable[[], None]) -> None:
        self._reactor.call_at(self._reactor.now_us() + delay_us, callback)

    def _sync_limit_us(self) -> int:
        return self.live.integer("log.dirs.sync.ms.max") * 1000

    def _reconfigure(self, image: MetadataImage) -> None:
        """Dynamic settings of this broker changed: apply them to all parts."""
        self.services.settings_changed()
        self.manager.reconfigure(image, replica_settings(self._settings, self.live))
        self.compactions.settings = compaction_settings(self._settings, self.live)
        self._cleaning.intervals_changed()
        self.scrub.settings_changed()
        self._drain_if_wanted()
        self.on_reconfigured()

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        self._allow_references(image)
        if self.live.touched(delta):
            self._reconfigure(image)
        self.manager.image_changed(image, delta)
        if any(resource.type is ResourceType.TOPIC for resource in delta.configs_changed):
            self._cleaning.compact()  # somebody may want that now
        self.leader_notices.image_changed(delta)
        self.services.logins.image_changed(image)
        self.services.groups.image_changed(delta)
        if image.quotas is not self._quotas:
            self._quotas = image.quotas
            self.services.quotas_changed()
            self.on_reconfigured()
        if delta.brokers:
            if self.peers.update(delta):
                self.on_peers_changed()
            self._look_if_ready()

    def _metadata_leadership(self, state: SoftState) -> None:
        if state.confirmed:
            self.manager.reconcile(self.metadata.image)

    # --- events of peers, from the host

    def peer_connected(self, replica: ReplicaId) -> None:
        """Both connections to another broker are up."""
        self.engine.peer_connected(replica)
        self.leader_notices.connected(replica.node)
        self.draining.connected(replica.node)
        self.engine.reactor.guard(self.manager.preferred.connected, replica)

    def peer_disconnected(self, replica: ReplicaId) -> None:
        """The connection to another broker is gone."""
        self.engine.peer_disconnected(replica)
        self.leader_notices.disconnected(replica.node)
        self.draining.disconnected(replica.node)
        self.rpc.disconnected(replica.node)

    def receive(self, replica: ReplicaId, frame: memoryview) -> None:
        """A frame from another broker. Raises PeerFault."""
        self.engine.receive(replica, frame)

    # --- the end

    def _engine_failed(self, error: Exception) -> None:
        if isinstance(error, DiskFailed):
            self._fail(f"a disk write failed, this broker cannot keep its promises: {error}")
        else:
            self._fail(f"its engine failed with an unexpected error: {error!r}", error)

    def _metadata_offline(self, reason: str) -> None:
        if not self._recovered:
            raise CorruptLog(reason)
        self._fail(f"this broker cannot use its copy of the metadata: {reason}")

    def close(self) -> None:
        """Make everything durable and mark the shutdown as clean. The loop has ended."""
        self.engine.close()
