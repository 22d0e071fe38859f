"""`Broker` connects all components of a broker. It has no sockets, threads or clock of its own.

The host (trio, or a simulation) provides a disk, a reactor and a transport, and reports peers and
clients. Simulations run several brokers in one process.
"""

import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Protocol

from metadata.cluster.decisions import Capacity
from metadata.cluster.feature_levels import LARGE_DATA, LEADER_CLOCK, TIMELINES
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.logged_settings import LoggedSettings
from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from metadata.cluster.quorum.leader_notices import LeaderNotices
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.records import ConfigResourceType
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.security import AUTHORIZER, AUTHORIZERS
from metadata.rpc import Rpc
from partitions.broker.assembly.component_settings import (
    live_static,
    quota_windows,
    replica_settings,
    timing,
)
from partitions.broker.assembly.control_plane import Addresses, ControlPlane
from partitions.broker.assembly.directory import (
    STALE_DIRECTORY_CURE,
    OnPeers,
    PeerAddresses,
    open_wal,
)
from partitions.broker.assembly.group_settings import coordinator_settings
from partitions.broker.assembly.level_marker import BrokerLevelMarker
from partitions.broker.assembly.log_cleaning import LogUpkeep
from partitions.broker.assembly.metadata_keeper import MetadataKeeper
from partitions.broker.assembly.object_store import ClusterObjectStore, OpenObjectStore
from partitions.broker.assembly.object_store_proofs import serve_proofs
from partitions.broker.assembly.protected import protect_state
from partitions.broker.assembly.rewound import RESTART, hold_back_emptied
from partitions.broker.assembly.sasl_rules import sasl_rules
from partitions.broker.assembly.services import (
    BrokerCoordinators,
    BrokerServices,
    ConfigAccess,
    PartitionAccess,
)
from partitions.broker.assembly.store import BrokerStore
from partitions.broker.assembly.watchdog import Watchdog
from partitions.broker.delays.index import Indexes
from partitions.broker.delays.replicas import DelayPartitions
from partitions.broker.ops import age_calls, outages
from partitions.broker.ops.clocks import ClockWatch
from partitions.broker.ops.compaction import of_compactions
from partitions.broker.ops.group_sources import GroupSourceWatch
from partitions.broker.ops.health import CertificateExpiry
from partitions.broker.ops.high_watermarks import HighWatermarks
from partitions.broker.ops.lag_watch import LagWatch
from partitions.broker.ops.share_summaries import ShareSummaries
from partitions.broker.ops.warnings import (
    of_addresses,
    of_certificates,
    of_dead_letters,
    of_delay_topic_contents,
    of_delay_topics,
    of_disk,
    of_draining,
    of_grown_cluster,
    of_idle_delays,
    of_links,
    of_minimum_replication,
    of_moves,
    of_refusals,
    of_request_memory,
    of_retention,
    of_share_groups,
    of_space,
    of_two_replicas,
)
from partitions.broker.replicas.assignments import AssignedReplicas
from partitions.broker.replicas.broken_links import LinkWatch
from partitions.broker.replicas.compaction import Compactor
from partitions.broker.replicas.disk_reports import own_disk, serve_disk_reports
from partitions.broker.replicas.draining.conditions import BrokerConditions
from partitions.broker.replicas.draining.decision import DrainReason, PeerState
from partitions.broker.replicas.draining.hand_over import Draining
from partitions.broker.replicas.draining.lost_appends import LostAppends
from partitions.broker.replicas.draining.monitor import DrainMonitor
from partitions.broker.replicas.draining.slow_broker import SlowBroker
from partitions.broker.replicas.draining.slow_disk import SlowDisk
from partitions.broker.replicas.draining.step_down import StepDowns
from partitions.broker.replicas.isr import IsrTracker
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.new_term import start_new_term
from partitions.broker.replicas.reassignment import Reassignments
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.startup import PartitionKeeper
from partitions.broker.security.quotas import Quotas
from partitions.broker.storage import FileLimits
from partitions.protocol.health_causes import HealthWarning, missing_listener
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from raftlog.addresses import join
from raftlog.boundary import PeriodicTask
from raftlog.disk.forced_recovery import lowest_term
from raftlog.disk.properties import Properties
from raftlog.engine import Engine, Transport, open_groups
from raftlog.engine.network.dialing import DialFailure
from raftlog.engine.network.identities import Identities
from raftlog.engine.wal_sync import INLINE_BELOW_US
from raftlog.errors import CorruptLog, DiskFailed, OfflineCause, cause_of
from raftlog.ready import SoftState
from raftlog.seams import FileSystem, Reactor
from raftlog.types import (
    Configuration,
    ReplicaId,
)
from raftlog.wal.references import RunAll, in_order
from raftlog.wal.wal import Recovered

if TYPE_CHECKING:
    from metadata.store.member import StoreMember

NO_AUTHORIZER = (
    "the cluster has ACLs, which this broker would ignore, because its settings lack "
    f"{AUTHORIZER}. Set it to {AUTHORIZERS[0]}, with the super.users of the other brokers. To turn "
    f'the ACLs off, set {AUTHORIZER}=""'
)


class Peers(Transport, Protocol):
    """The connections to other brokers, which the process or simulation that runs this broker
    provides."""

    identities: Identities

    def refuses(self, node: int) -> bool:
        """Does the node's machine refuse connections to its peer listener?"""

    def dial_failure(self, node: int) -> DialFailure | None:
        """Return why the last attempt to dial the node failed, unless it has connected since."""


class Fail(Protocol):
    """A callback that ends the broker after a fatal error. The process or simulation that runs the
    broker provides it."""

    def __call__(self, reason: str, cause: Exception | None = None) -> None:
        """End the process because of `reason`. `cause` is an unexpected exception, which is logged
        with its traceback."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerHost:
    """What a broker gets from the process or the simulation that runs it."""

    fs: FileSystem
    reactor: Reactor
    transport: Peers
    peers_changed: OnPeers
    addresses: Addresses
    compactor: Compactor
    open_object_store: OpenObjectStore
    fail: Fail
    refuse_settings: Callable[[str], None]
    """Like `fail`, for wrong settings, which a restart does not cure."""
    file_limits: FileLimits
    capacity: Capacity | None = None
    """How many replicas the broker has memory for; None for no limit."""
    budget_bytes: int = sys.maxsize
    """Unsent responses may use at most this much memory, and waiting Fetch requests as much
    again."""
    memory_bytes: int = sys.maxsize
    """The memory limit of the broker together with its compaction processes."""
    run_syncs: RunAll = in_order
    """Runs the syncs of the write-ahead log and of the segments that it refers to, in parallel if
    it can."""
    run_checkpoints: RunAll = in_order
    """Runs a checkpoint's syncs of partition logs, in parallel if it can, and on other threads than
    those that sync the write-ahead log."""


class Broker:
    """A whole Kafka broker. Creating it recovers its data directory, and `start` begins its work.
    All its methods must be called on the thread of its event loop."""

    def __init__(self, settings: BrokerSettings, properties: Properties, host: BrokerHost) -> None:
        """Build all components, and recover the data directory. This blocks on the disk."""
        me = self.me = properties.replica
        fs, fail, image = host.fs, host.fail, self._image
        self.properties, self._settings, self._fail = properties, settings, fail
        self._refuse_settings = host.refuse_settings
        self._applied_quotas: Quotas = {}
        self._when_ready: list[Callable[[], None]] = []
        self._is_stranded = self._recovered = False
        own = join(host.addresses.peer_host, host.addresses.peer_port)
        peers = self.peers = PeerAddresses(
            fs, properties, own, host.peers_changed, settings=settings
        )
        wal, recovered = open_wal(
            settings, properties, peers, fs, random=host.reactor.random, run_syncs=host.run_syncs
        )
        engine = self.engine = Engine(
            me,
            host.reactor,
            wal,
            host.transport,
            timing(settings),
            self._engine_failed,
            inline_sync_below_us=INLINE_BELOW_US,
        )
        engine.checkpoints.run_all = host.run_checkpoints
        protect_state(engine.boundary)
        self.identities = host.transport.identities
        recovery = f" --recovery {properties.recovery}" if properties.recovery else ""
        cure = STALE_DIRECTORY_CURE.format(node=me.node, recovery=recovery)
        self.identities.attach(engine, fs, cure=cure, end=fail)
        if not settings.switch("unsafe.no.fsync"):
            self.identities.remember()
        self.watchdog = Watchdog(
            host.reactor, lambda: engine.turns, engine.timing.heartbeat_us, fail
        )
        reactor = engine.reactor  # its failed callbacks end the process
        self._stranded = PeriodicTask(reactor, "waiting for a controller", self._check_stranded)
        rpc = self.rpc = Rpc(reactor, me, engine.send_app_frame)
        between = settings.integer("metadata.log.max.record.bytes.between.snapshots")
        metadata = self.metadata = MetadataReplica(self._metadata_offline, between)
        self._marker = BrokerLevelMarker(fs, properties, engine, rpc)
        self._marker.when_usable(TIMELINES, self.identities.keep_timelines)
        metadata.before_level(self._marker.use)
        live = self.live = LiveSettings(live_static(settings, properties), me.node, image)
        self.objects = ClusterObjectStore(
            reactor, live, properties.cluster_id, host.open_object_store
        )
        notices = self.leader_notices = LeaderNotices(reactor, rpc, me, image)
        self.slow_disk = SlowDisk(engine, lambda: live.integer("log.dirs.sync.ms.max") * 1000)
        self._isr = IsrTracker(
            engine=engine,
            replica=self._replica,
            notices=notices,
            lag_max_us=settings.integer("replica.lag.time.max.ms") * 1000,
        )
        self._conditions = BrokerConditions(rpc, engine, image, self._isr.look_now)
        control = self.control = ControlPlane(
            settings=settings,
            properties=properties,
            fs=fs,
            engine=engine,
            rpc=rpc,
            metadata=metadata,
            live=live,
            addresses=host.addresses,
            leader_notices=notices,
            fail=fail,
            capacity=host.capacity,
            peer_addresses=lambda: peers.known,
            has_stopped=self._conditions.has_stopped,
        )
        manager = self.manager = ReplicaManager(
            engine=engine,
            fs=fs,
            settings=replica_settings(settings, live),
            file_limits=host.file_limits,
            objects=self.objects,
            isr=self._isr,
            image=image,
            layers=live.layers,
            led=notices.local,
            on_leadership=self._leadership,
            fail=fail,
        )
        self._assigned = AssignedReplicas(
            engine=engine,
            manager=manager,
            image=image,
            is_current=control.has_caught_up,
            first_term=lowest_term(properties.recovery),
            staggers_terms=settings.switch("unsafe.reuse.topic.names"),
        )
        self.store_copy = BrokerStore(
            settings=settings,
            properties=properties,
            fs=fs,
            disk=manager.disk,
            engine=engine,
            rpc=rpc,
            metadata=metadata,
            client=control.client,
            address_of=peers.address_of,
            is_current=control.has_caught_up,
        )
        self._reassignments = Reassignments(
            reactor, rpc, engine, manager, control.client, self._isr
        )
        serve_disk_reports(rpc, engine, manager, control.client)
        self.upkeep = LogUpkeep(
            settings=settings,
            live=live,
            reactor=reactor,
            fs=fs,
            compactor=host.compactor,
            memory_bytes=host.memory_bytes,
            manager=manager,
            objects=self.objects,
            control=control,
            image=image,
        )
        self._when_ready.append(self.upkeep.tier_soon)
        control.user_list.on_tried = self._look_if_ready
        named = self.upkeep.tiering.remote_lists
        serve_proofs(rpc, reactor, self.objects, properties.cluster_id, me.node, named)
        self.partitions = PartitionAccess(
            engine=engine,
            rpc=rpc,
            leader_notices=notices,
            manager=manager,
            refuses=host.transport.refuses,
            has_stopped=self._conditions.has_stopped,
            image=image,
        )
        self._make_watches(host.transport)
        self.services = self._make_services(host.budget_bytes, host.memory_bytes)
        self.sessions = self.services.for_sessions()
        self._group_sources = GroupSourceWatch(
            reactor=self.engine.reactor,
            rpc=self.rpc,
            own=self.sessions.authentications.group_sources(),
            brokers=lambda: self._image().brokers,
        )
        indexes = Indexes(files=manager.files, reactor=reactor, reserve_bytes=manager.disk.minimum)
        self.delay_partitions = DelayPartitions(
            reactor=reactor, indexes=indexes, targets=self.services.deliveries
        )
        self.high_watermarks = HighWatermarks(
            engine=engine, rpc=rpc, manager=manager, image=self._image, leader=notices.table.leader
        )
        self._make_lag_watch()
        self.certificates: Callable[[], list[CertificateExpiry]] = list
        """The process that runs the broker sets this to a function that returns when the
        certificates of the broker's TLS ports expire."""
        self.memory_wait_us: Callable[[int], int] = lambda now_us: 0
        """The process sets this to `RequestBudget.longest_wait_us`."""
        self._set_hooks()
        self._recover(fs, properties, recovered)

    def _make_watches(self, transport: Peers) -> None:
        """Build what watches this process, its links and the clocks."""
        engine, rpc, brokers = self.engine, self.rpc, lambda: self.metadata.image.brokers
        self.slowness = SlowBroker(engine.reactor, self.me.node)
        self._appends = LostAppends(engine=engine, rpc=rpc, brokers=brokers)
        self._links = LinkWatch(
            engine=engine,
            rpc=rpc,
            brokers=brokers,
            dial_failure=transport.dial_failure,
            refuses=transport.refuses,
            probe=self._appends.probe,
            incarnation=self.identities.incarnation,
        )
        self.draining = Draining(engine, self._conditions, self._appends)
        self._monitor = DrainMonitor(
            reactor=engine.reactor,
            conditions=self._conditions,
            draining=self.draining,
            disk=self.slow_disk,
            process=self.slowness,
            appends=self._appends,
            step_downs=StepDowns(engine, rpc, self._appends, self.manager.replicas),
            brokers=brokers,
            is_automatic=self._settings.switch("broker.drain.automatic.enable"),
            other_causes=self._drain_causes,
        )
        self._clocks = ClockWatch(
            reactor=engine.reactor,
            rpc=rpc,
            brokers=lambda: self._image().brokers if self.control.is_controller() else (),
            on_cluster_time=self.manager.arrival_clock.tell,
        )

    def _make_lag_watch(self) -> None:
        coordinators, reachability = self.services.coordinators, self.engine.reachability
        self.share_summaries = ShareSummaries(
            rpc=self.rpc,
            groups=coordinators.groups,
            share_states=coordinators.share_states,
            image=self._image,
            peers=lambda: set(reachability.connected_nodes()) - {self.me.node},
        )
        self.lag_watch = LagWatch(
            reactor=self.engine.reactor,
            rpc=self.rpc,
            image=self._image,
            leader=self.leader_notices.table.leader,
            groups=coordinators.groups,
            share_states=coordinators.share_states,
            summaries=self.share_summaries,
        )
        age_calls.serve(self.rpc, self.upkeep.waiting_records, self.upkeep.retention_sweep)

    def _set_hooks(self) -> None:
        """Connect each component to those that were built after it, before any Raft group runs.

        A hook holds one function, so a second user would replace the first without an error.
        """
        engine, manager, draining = self.engine, self.manager, self.draining
        engine.on_app_frame = self.rpc.receive
        engine.on_leadership = lambda group: draining.check_soon()
        engine.has_space = manager.has_space
        engine.reachability.drains = partial(self._conditions.has, PeerState.DRAINING)
        self.metadata.on_applied = self.control.members.answer_waiting
        self._conditions.on_undrained.append(manager.preferred.undrained)
        manager.preferred.has_bad_link = partial(self._conditions.has, PeerState.BAD_LINK)
        self.control.placement.breaking_links = self._links.breaking.peers
        manager.on_assignment = self._reassignments.update
        self._assigned.on_delay_replica = self.delay_partitions.open
        self._marker.when_usable(LEADER_CLOCK, manager.files.tables.allow_times)
        self.upkeep.retention_sweep.queues = self.services.queue_retention
        manager.files.tables.on_damage = self.upkeep.tables.repair
        for coordinators in self.services.coordinators.all:
            coordinators.start_new_term = lambda group: start_new_term(engine, engine.groups[group])

    def _make_services(self, budget_bytes: int, memory_bytes: int) -> BrokerServices:
        reactor, live, image, control = self.engine.reactor, self.live, self._image, self.control
        group_settings = coordinator_settings(live, image)
        coordinators = BrokerCoordinators(
            node_id=control.node_id,
            reactor=reactor,
            rpc=self.rpc,
            live=live,
            image=image,
            catch_up=control.catch_up,
            controller=control.access,
            partitions=self.partitions,
            group_settings=lambda: group_settings,
        )
        return BrokerServices(
            node_id=control.node_id,
            cluster_id=control.cluster_id,
            reactor=reactor,
            rpc=self.rpc,
            live=live,
            image=image,
            catch_up=control.catch_up,
            controller=control.access,
            partitions=self.partitions,
            configs=ConfigAccess(
                live,
                image,
                self.upkeep.tiering,
                self.objects,
                self.upkeep.compactions,
                retention=self.upkeep.retention_sweep,
                waiting_records=self.upkeep.waiting_records,
                warning_steps=self.warning_steps,
                end_drain_wait=self._monitor.end_wait,
            ),
            coordinators=coordinators,
            quotas=control.quotas,
            listeners=sasl_rules(self._settings, reactor, image),
            store_view=self.store_copy.view,
            budget_bytes=budget_bytes,
            memory_bytes=memory_bytes,
        )

    def _replica(self, group: int) -> PartitionReplica | None:
        return self.manager.replicas.get(group)

    def _image(self) -> MetadataImage:
        return self.metadata.image

    def _recover(self, fs: FileSystem, properties: Properties, recovered: Recovered) -> None:
        """Open and start all of this broker's Raft groups from its data directory. The metadata log
        is opened first, because it has the partitions' settings."""
        logged = LoggedSettings(live_static(self._settings, properties), self.me.node)
        replicas = PartitionKeeper(
            fs=fs, manager=self.manager, image=self._image, logged=logged.of_topic
        )
        replicas.prepare()
        initial_voters = Configuration(properties.founders)
        state = MetadataKeeper(fs, self.metadata, initial_voters, recovered, logged)
        store = self.store_copy.keeper(recovered)
        open_groups(self.engine, recovered, state, store, replicas)
        hold_back_emptied(fs, self.engine)
        self.engine.on_rewound = self._rewound
        # A new log has no partitions: it does not show that a directory is orphaned.
        if recovered.last_round:
            replicas.remove_orphans(recovered.groups)
        self._recovered, self._marker.is_opening = True, False
        self._use_level(self.metadata.image)
        # Subscribed after the metadata's snapshot is loaded: its partitions are open already.
        self.metadata.watch(self._image_changed)
        self.metadata.watch_leadership(self._metadata_leadership)

    def _use_level(self, image: MetadataImage) -> None:
        if image.feature_level >= LARGE_DATA:
            self.engine.references.min_bytes = self._settings.integer("wal.reference.min.bytes")
            self.engine.references.adapts = "wal.reference.min.bytes" not in self._settings.static

    # --- running

    def start(self) -> None:
        """Register with the controller, and start all periodic work."""
        self.control.start()
        self.store_copy.start()
        self._disk_changed()
        self.manager.watch_disk(self._disk_changed)
        self._monitor.start()
        self.upkeep.start()
        self.services.coordinators.start()
        self.services.queue_reports.start()
        self._apply_quotas(self.metadata.image)
        self.manager.start_timers()
        self._isr.start()
        self._links.start()
        self._clocks.start()
        self._group_sources.start()
        self.lag_watch.start()
        self.watchdog.start()
        self._check_stranded_later()

    def _check_stranded_later(self) -> None:
        self._stranded.after(self._settings.integer("broker.session.timeout.ms") * 1000)

    def _check_stranded(self) -> None:
        """Drain this broker if it reaches some peers but has not reached a controller since its
        start.

        A broker that has started on the wrong side of a network partition can win elections, but
        serves no clients before it has reached a controller.
        """
        has_peers = bool(self.engine.reachability.connected_nodes())
        self._is_stranded = (
            not self.control.has_caught_up()
            and has_peers
            and self.control.client.controller() is None
        )
        self._monitor.update()
        if not self.control.has_caught_up():
            self._check_stranded_later()

    def when_ready(self, callback: Callable[[], None]) -> None:
        """Call `callback` once this broker's copy of the cluster metadata shows it as registered
        and unfenced, in its current run.

        Before that the metadata may be outdated: clients would get errors for existing topics, or
        old leaders.
        """
        self._when_ready.append(callback)
        self._look_if_ready()

    def _look_if_ready(self) -> None:
        if self._would_ignore_acls():
            self._refuse_settings(NO_AUTHORIZER)
            return
        if self._is_stranded and self.registered:
            self._is_stranded = False
            self._monitor.update()
        if self.registered:
            self.control.user_list.begin()
        if self._when_ready and self.registered and self.control.user_list.was_tried:
            callbacks, self._when_ready = self._when_ready, []
            for callback in callbacks:
                callback()

    def _would_ignore_acls(self) -> bool:
        """Only current metadata counts, because the log may have ACLs that were deleted later."""
        is_unset = AUTHORIZER not in self._settings.static
        return is_unset and bool(self.metadata.image.acls) and self.control.has_caught_up()

    @property
    def store(self) -> StoreMember | None:
        """The key-value store's member here; None without a replica of it or a listener for it."""
        return self.store_copy.member

    @property
    def registered(self) -> bool:
        """Whether this broker's copy of the cluster metadata has caught up since its start, and
        shows the broker as registered and unfenced."""
        mine = self.metadata.image.brokers.get(self.me.node)
        return self.control.has_caught_up() and mine is not None and not mine.fenced

    @property
    def connected_controller(self) -> int | None:
        """The controller's broker id, or None if the controller is unknown or not connected."""
        return self.control.client.controller() if self.control.client.reachable() else None

    def warnings(self) -> list[HealthWarning]:
        """Return the health problems that only this broker can know of. Problems with racks are not
        among them, since anyone can find those in the metadata."""
        return [each for step in self.warning_steps() for each in step]

    def warning_steps(self) -> Iterator[list[HealthWarning]]:
        """Yield the `warnings` in steps, each of which walks over the partitions at most once."""
        node, now_s = self.me.node, self.engine.reactor.wall_ms() / 1000
        hangs, links = self.slow_disk.watch.hangs, self._links
        yield [
            *self._outages(),
            *of_refusals(self.identities.refusals()),
            *self.slowness.warnings(),
            *of_links(node, links.broken(), self._appends.peers(), links.breaking.peers()),
            *of_draining(node, self.draining, self._monitor.decision.wait_us),
            *of_disk(node, hangs=hangs, is_behind=self.engine.write_back.is_held_back),
            *self._filling(),
        ]
        yield [*of_compactions(node, self.upkeep.compactions, self.manager.replicas)]
        yield [
            *self._lacking_redundancy(),
            *of_moves(self.control.reconciler.stuck(), self.control.reconciler.incomplete()),
            *of_idle_delays(
                self.services.for_data.idle_delays.topics(
                    self.services.for_data.image(), int(now_s * 1000)
                )
            ),
            *of_request_memory(node, self.memory_wait_us(self.engine.reactor.now_us())),
            *of_certificates(node, self.certificates(), now_s),
            *self._clocks.warnings(),
            *self._group_sources.warnings(),
            *of_addresses(node, self.peers.outdated()),
        ]
        yield [
            *of_share_groups(
                *(node, self.metadata.image, self.services.share_leader),
                self.services.coordinators.share_states,
            ),
            *of_dead_letters(
                self.services.dead_letters.stuck(), self.metadata.image, self.services.share_leader
            ),
        ]
        yield [*of_retention(self.upkeep.retention_sweep.held()), *self.lag_watch.risks.warnings()]
        delays = self.delay_partitions.health()
        yield [
            *of_delay_topics(delays.problems),
            *of_delay_topic_contents(delays.keeping, delays.lacking_partitions),
        ]

    def setup_problems(self) -> list[str]:
        """Return the addresses, listeners and clocks of the brokers that do not fit together."""
        image = self.metadata.image
        problems = [each.text for each in (*outages.of_listeners(image), *self._clocks.warnings())]
        for listener in self._settings.listeners:
            problems += missing_listener(image, listener.name)
        return problems

    def _lacking_redundancy(self) -> list[HealthWarning]:
        if not self.control.is_controller():
            return []
        image = self.metadata.image
        schemas_topic = self.services.for_data.settings.schemas_topic
        minimum = self.live.integer("min.replication.factor")
        return [
            *of_two_replicas(image),
            *of_minimum_replication(image, minimum),
            *of_grown_cluster(image, schemas_topic),
        ]

    def _filling(self) -> list[HealthWarning]:
        try:
            disk = own_disk(self.manager)
        except OSError:
            return []  # Its replicas go offline, which health reports.
        percent_max = self.live.integer("auto.replica.rebalance.disk.percent.max")
        return list(of_space(self.me.node, disk, percent_max))

    def _outages(self) -> list[HealthWarning]:
        image, replicas = self.metadata.image, self.manager.replicas.values()
        backlog, shortage = self.engine.write_back.backlog, self.manager.disk.shortage
        is_blocked = backlog.is_full or (backlog.is_stuck and backlog.is_behind)
        spares_groups = not (is_blocked or self.manager.disk.stops_coordinators)
        refusing = (x for x in replicas if not (spares_groups and x.topic in INTERNAL_TOPICS))
        stuck = [group.id for group in self._monitor.step_downs.blocked()]
        return [
            *outages.of_storage(self.me.node, refusing, shortage=shortage, is_blocked=is_blocked),
            *outages.of_blocked(self.me.node, stuck, self.manager.replicas),
            *outages.of_minimums(replicas, self._isr),
            *(outages.of_coordinators(image, self.live.integer) if self.registered else ()),
            *outages.of_failed_coordinators(self.me.node, self.services.coordinators.all),
            *outages.of_listeners(image),
        ]

    def _disk_changed(self) -> None:
        disk = self.manager.disk
        self._conditions.announce_status(refuses_clients=disk.low, refuses_leaders=disk.full)
        self._monitor.update()

    def _drain_causes(self) -> dict[DrainReason, bool]:
        return {
            DrainReason.REQUESTED: self.live.switch("broker.drain.enable"),
            DrainReason.DISK_FULL: self.manager.disk_nearly_full,
            DrainReason.NO_CONTROLLER: self._is_stranded,
        }

    def _reconfigure(self, image: MetadataImage) -> None:
        """Pass this broker's changed dynamic settings to all its components."""
        self.services.settings.refresh()
        self._assigned.reconfigure(image, replica_settings(self._settings, self.live))
        self.upkeep.settings_changed()
        self._monitor.update()

    def _apply_quotas(self, image: MetadataImage) -> None:
        self.control.quotas.update(image.quotas, quota_windows(self.live))

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        self._use_level(image)
        if self.live.touched(delta):
            self._reconfigure(image)
        self._assigned.image_changed(image, delta)
        if topics := [x.name for x in delta.configs_changed if x.type is ConfigResourceType.TOPIC]:
            self.upkeep.compact()  # somebody may want that now
            self.upkeep.tier(topics)
        self.leader_notices.image_changed(delta)
        self.sessions.authentications.image_changed(image)
        self.services.coordinators.groups.image_changed(delta)
        self.services.queue_reports.image_changed(delta)
        if image.quotas is not self._applied_quotas:
            self._applied_quotas = image.quotas
            self._apply_quotas(image)
        if delta.brokers:
            self.peers.update(delta)
        if delta.brokers or self._would_ignore_acls():
            self._look_if_ready()

    def _leadership(self, replica: PartitionReplica) -> None:
        self._isr.leadership(replica)
        self.services.leadership(replica)
        if replica.is_restoring:
            self.engine.reactor.call_soon(self.upkeep.tier)  # consumers wait for it
        elif replica.is_leader and replica.config.remote_storage_enable:
            self.upkeep.tier_soon()  # a stop must show before an operator acts

    def _metadata_leadership(self, state: SoftState) -> None:
        if state.confirmed:
            self._assigned.controller_found()

    # --- events of peers, from the host

    def peer_connected(self, replica: ReplicaId) -> None:
        """Tell the Raft engine and the broker's other parts that another broker, `replica`, is now
        connected. Two brokers have two connections between them, and both are up."""
        self.engine.peer_connected(replica)
        self._marker.connected(replica.node)
        self.control.reconciler.connected(replica.node)
        self.leader_notices.connected(replica.node)
        self._isr.connected(replica.node)
        self._conditions.connected(replica.node)
        self.draining.connected(replica.node)
        self.engine.reactor.guard(self.manager.preferred.connected, replica)

    def peer_disconnected(self, replica: ReplicaId) -> None:
        """Tell the Raft engine and the broker's other parts that the connection to another broker,
        `replica`, is lost."""
        self.engine.peer_disconnected(replica)
        self.leader_notices.disconnected(replica.node)
        self._conditions.disconnected(replica.node)
        self.draining.check_soon()
        self.rpc.disconnected(replica.node)

    @property
    def receive(self) -> Callable[[ReplicaId, memoryview], None]:
        """The function that handles each frame received from another broker. It raises PeerFault
        for an invalid frame."""
        return self.engine.receive

    # --- the end

    def _engine_failed(self, error: Exception) -> None:
        if isinstance(error, DiskFailed):
            self._fail(f"a disk write failed, so this broker cannot guarantee durability: {error}")
        else:
            self._fail(f"its engine failed with an unexpected error: {error!r}", error)

    def _metadata_offline(self, reason: str) -> None:
        if not self._recovered:
            raise CorruptLog(reason)
        # A rewound replica ends the broker too, but in `_rewound`, once that state is durable.
        if (
            cause_of(reason) is not OfflineCause.REWOUND
        ):  # For that, the record must be durable first.
            self._fail(f"this broker cannot use its copy of the metadata: {reason}")

    def _rewound(self, group: int) -> None:
        if group in STATE_DIRECTORIES:
            self._fail(RESTART.format(name=STATE_DIRECTORIES[group]))
        else:
            self.manager.replace_rewound(group)

    def close(self) -> None:
        """Make everything durable, and mark the shutdown as clean. Call this after the event loop
        has ended."""
        self.identities.close()
        self.engine.close()
