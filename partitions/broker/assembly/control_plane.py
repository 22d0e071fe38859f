"""Builds a broker's part in the metadata quorum: a client of the controller, and the controller
itself while this broker is elected."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

from metadata.cluster.decisions import Capacity
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.quorum.client import BrokerLifecycle, ControllerClient, Registration
from metadata.cluster.quorum.controller import Controller, ControllerSettings
from metadata.cluster.quorum.controller_placement import ControllerPlacement
from metadata.cluster.quorum.description import QuorumDescriber
from metadata.cluster.quorum.first_users import read_first_users
from metadata.cluster.quorum.leader_notices import LeaderNotices
from metadata.cluster.quorum.position import CatchUps, serve_position
from metadata.cluster.quorum.reconciler import Reconciler
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.quorum.user_list import UserListReport, read_user_list
from metadata.cluster.quorum.visibility import TopicVisibility
from metadata.cluster.records import AdvertisedListener
from metadata.cluster.settings import BrokerSettings
from metadata.rpc import Rpc
from partitions.broker.assembly.component_settings import balancing_settings, topic_defaults
from partitions.broker.assembly.controller_access import ControllerAccess, serve_mutations
from partitions.broker.security.quotas import ClientQuotas
from raftlog.disk.properties import Properties
from raftlog.engine import Engine
from raftlog.seams import FileSystem


class Addresses(NamedTuple):
    """The addresses of this broker's listeners, once bound."""

    listeners: tuple[AdvertisedListener, ...]
    """The advertised addresses for clients, in the order of the settings."""
    peer_host: str
    peer_port: int


class ControlPlane:
    """Holds a broker's parts that deal with the metadata quorum, such as the controller (active
    while this broker leads that quorum) and the client that calls it. They are told of a new quorum
    leader in the order in which they are constructed."""

    def __init__(
        self,
        *,
        settings: BrokerSettings,
        properties: Properties,
        fs: FileSystem,
        engine: Engine,
        rpc: Rpc,
        metadata: MetadataReplica,
        live: LiveSettings,
        addresses: Addresses,
        leader_notices: LeaderNotices,
        fail: Callable[[str], None],
        has_stopped: Callable[[int], bool],
        capacity: Capacity | None,
        peer_addresses: Callable[[], Mapping[int, str]],
    ) -> None:
        self.node_id, self.cluster_id = properties.node_id, properties.cluster_id
        self.recovery, self.watch_image = properties.recovery, metadata.watch
        reactor, reach, me = engine.reactor, engine.reachability, engine.me
        session_us = settings.integer("broker.session.timeout.ms") * 1000
        client = ControllerClient(reactor, rpc, metadata, reach.is_up, reach.connected_nodes)
        rack = settings.optional_text("broker.rack")
        self.life = BrokerLifecycle(
            reactor,
            client,
            metadata,
            me,
            Registration(
                reactor.random.randbytes(16),
                listeners=addresses.listeners,
                peer_host=addresses.peer_host,
                peer_port=addresses.peer_port,
                rack=rack,
            ),
            interval_us=settings.integer("broker.heartbeat.interval.ms") * 1000,
            timeout_us=session_us,
            on_fatal=fail,
        )
        self.user_list = UserListReport(reactor, client, me.node, read_user_list(fs))
        wanted = ControllerSettings(
            properties.cluster_id,
            partial(topic_defaults, live),
            session_us,
            properties.abandoned,
            read_first_users(fs),
            live.layers,
            capacity,
            live.named_retention,
            peer_addresses,
        )
        self._controller = Controller(reactor, rpc, metadata, wanted, engine.reachability.hears)
        self._controller.has_stopped = has_stopped
        self.members = self._controller.members
        self.reconciler = Reconciler(
            reactor=reactor,
            rpc=rpc,
            app=metadata,
            controller=self._controller,
            settings=partial(balancing_settings, live),
            hears=reach.hears,
            restart_us=session_us,
        )
        self._describer = QuorumDescriber(reactor, rpc, metadata)
        self.placement = ControllerPlacement(reactor, rpc, engine, metadata)
        self.client, self.catch_up = client, CatchUps(reactor, client).ask
        self.quotas = ClientQuotas()
        visibility = TopicVisibility(
            reactor, rpc, me, metadata, leader_notices, reach.hears, self.has_caught_up
        )
        self.access = ControllerAccess(reactor, client, self.life, visibility, me.node, self.quotas)
        serve_position(rpc, metadata)
        serve_mutations(rpc, reactor, self.quotas, self.is_controller)

    def start(self) -> None:
        """Register with the controller."""
        self.placement.start()
        self.life.start()

    def is_controller(self) -> bool:
        """Is this broker the controller?"""
        return self._controller.active

    def has_caught_up(self) -> bool:
        """Return whether this broker's metadata includes everything that was committed before this
        process started."""
        return self.life.caught_up
