"""Implements `partitions.api.framework.services` with the parts of a broker."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping

import structlog

from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.records import Acl, BrokerRegistered, ConfigResource, ResourceType
from metadata.quorum.client import BrokerLifecycle, ControllerClient
from metadata.quorum.leader_notices import LeaderNotices
from metadata.quorum.position import CatchUps
from metadata.quorum.replica import MetadataReplica
from metadata.quorum.visibility import TopicVisibility
from metadata.rpc import Rpc
from metadata.settings import (
    ConfigEntry,
    TopicEntries,
    broker_entries,
    group_entries,
)
from partitions.api.framework.byte_budget import ByteBudget
from partitions.api.framework.services import (
    ApiSettings,
)
from partitions.api.share_groups.dead_letters import DeadLetterAccess
from partitions.api.state import HandlerState
from partitions.broker.component_settings import VOTERS, quota_windows
from partitions.broker.controller_access import ControllerAccess
from partitions.broker.group_settings import OwnSettings, coordinator_settings, share_rules
from partitions.coordinators.groups.coordinators import GroupCoordinators, ShareGroupExistence
from partitions.coordinators.groups.share.dead_letters import DeadLetterWriter
from partitions.coordinators.groups.share.leader import GroupRules, ShareLeader
from partitions.coordinators.groups.share.share_partition import Limits
from partitions.coordinators.groups.share.state_coordinators import (
    ShareStateCoordinators,
    ShareStates,
)
from partitions.coordinators.groups.share.state_records import ShareKey
from partitions.coordinators.runtime.coordinators import CatchUp
from partitions.coordinators.transactions.admission import Admission
from partitions.coordinators.transactions.coordinator import TransactionSettings
from partitions.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.coordinators.transactions.markers import MarkerSender, MarkerWriter
from partitions.errors import ErrorCode
from partitions.loggers import LOGGERS
from partitions.replicas.interface import Replica
from partitions.replicas.leadership_transfers import LeadershipTransfers
from partitions.replicas.manager import ReplicaManager
from partitions.replicas.watchers import Watchers
from partitions.security import AllowAll, AuditLog, Authorizer, RuleAuthorizer
from partitions.security.quotas import ClientQuotas
from partitions.security.sasl.login import LoginRules
from partitions.security.sasl.logins import Logins
from raftlog.disk.properties import Properties, Voter
from raftlog.seams import Reactor
from raftlog.timeouts import Timeouts

log = structlog.get_logger()

RESPONSE_BUDGET_BYTES = 256 * 1024 * 1024
POLL_BUDGET_BYTES = 256 * 1024 * 1024


class PartitionAccess:
    """Implements `partitions.api.framework.services.Partitions`."""

    def __init__(
        self,
        reactor: Reactor,
        leader_notices: LeaderNotices,
        manager: ReplicaManager,
        handover: LeadershipTransfers,
    ) -> None:
        self._reactor = reactor
        self._table = leader_notices.table
        self._manager = manager
        self._leaders_changed = False
        leader_notices.watch(self._tell_leaders)
        self.leader_changes = Watchers()
        self.leader = leader_notices.table.leader
        self.replica = manager.replica
        self.is_offline = manager.is_offline
        self.is_connected = manager.is_connected
        self.unheard = manager.unheard
        self.disk_usage = manager.disk_usage
        self.hand_over = handover.ask

    @property
    def leaders_version(self) -> int:
        """Both numbers only increase, so their sum changes with either."""
        return self._table.version + self._manager.offline_version

    def _tell_leaders(self) -> None:
        """Notify watchers once per pass: thousands of leaders change when a broker fails."""
        if not self._leaders_changed:
            self._leaders_changed = True
            self._reactor.call_soon(self._wake_watchers)

    def _wake_watchers(self) -> None:
        self._leaders_changed = False
        self.leader_changes.wake()


class ConfigAccess:
    """Implements `partitions.api.framework.services.Configs`."""

    loggers = LOGGERS

    def __init__(self, settings: LiveSettings, image: Callable[[], MetadataImage]) -> None:
        self._live = settings
        self._image = image
        self._topic_entries: TopicEntries | None = None

    def of_topic(self, name: str) -> Mapping[str, ConfigEntry]:
        """Every setting of a topic with its source."""
        layers = self._live.layers()
        if self._topic_entries is None or not self._topic_entries.made_of(layers):
            self._topic_entries = TopicEntries(layers)
        return self._topic_entries.of(self._image().topic_config(name))

    def of_group(self, group_id: str) -> Mapping[str, ConfigEntry]:
        """Every setting of a group with its source."""
        own = self._image().config(ConfigResource(ResourceType.GROUP, group_id))
        return group_entries(own, self._live.layers())

    def of_broker(self) -> Mapping[str, ConfigEntry]:
        """Every setting of this broker with its source, and the present voters instead of the
        initial ones."""
        layers, image = self._live.layers(), self._image()
        voters = [image.brokers[node] for node in image.voters if node in image.brokers]
        if voters:
            present = ",".join([str(_voter(broker.registration)) for broker in voters])
            layers = layers._replace(static={**layers.static, VOTERS: present})
        return broker_entries(layers)


def _voter(broker: BrokerRegistered) -> Voter:
    return Voter(broker.node, broker.directory, broker.peer_host, broker.peer_port)


class BrokerServices:
    """Implements `partitions.api.framework.services.Services`."""

    def __init__(
        self,
        properties: Properties,
        settings: LiveSettings,
        reactor: Reactor,
        app: MetadataReplica,
        client: ControllerClient,
        life: BrokerLifecycle,
        leader_notices: LeaderNotices,
        visibility: TopicVisibility,
        manager: ReplicaManager,
        handover: LeadershipTransfers,
        rpc: Rpc,
        listeners: Mapping[str, LoginRules],
    ) -> None:
        """`listeners`: those whose clients have to log in."""
        self.node_id = properties.node_id
        self.cluster_id = properties.cluster_id
        self.log_directory = os.path.abspath(settings.text("log.dirs"))
        self._live = settings
        self.settings_changed()
        self.reactor = reactor
        self.timeouts = Timeouts(reactor)
        self.authorizer = _authorizer(settings, lambda: self.image().acls)
        self.audit = AuditLog(reactor)
        self.logins = Logins(reactor, self.timeouts, listeners)
        self.quotas = ClientQuotas()
        self.readers = manager.readers
        self.response_budget = ByteBudget(RESPONSE_BUDGET_BYTES)
        self.poll_budget = ByteBudget(POLL_BUDGET_BYTES)
        self._app = app
        self.controller = ControllerAccess(
            reactor, client, life, visibility, self.node_id, self.quotas
        )
        self.partitions = PartitionAccess(reactor, leader_notices, manager, handover)
        self.catch_up = caught_up = CatchUps(reactor, client).ask
        self.groups = _coordinators(settings, reactor, self.image, caught_up)
        self.markers = MarkerWriter(self.image, manager.replica, self.groups)
        self.markers.serve(rpc)
        self.transactions = self._make_transactions(rpc, caught_up)
        self.admission = Admission(rpc, self.partitions, self.transactions)
        self.share_states = ShareStateCoordinators(reactor, self.image, caught_up)
        states = ShareStates(rpc, self.partitions, self.share_states)
        self._own_share_rules = OwnSettings(settings, self.image, share_rules)
        existence = ShareGroupExistence(rpc, self.partitions, self.groups)
        topics = DeadLetterAccess(self, rpc)
        self.dead_letters = DeadLetterWriter(reactor, self._share_rules, topics)
        self.share_groups = ShareLeader(
            reactor, existence.ask, states, self._share_rules, caught_up, self.dead_letters.write
        )
        states.serve_reminders(self._resume_dead_letters)
        manager.on_leadership = self._leadership
        self.configs = ConfigAccess(settings, self.image)
        self.state = HandlerState()

    def _make_transactions(self, rpc: Rpc, caught_up: CatchUp) -> TransactionCoordinators:
        def allocate(on_done: Callable[[ErrorCode, int], None]) -> None:
            self.controller.allocate_producer_id(lambda reply: on_done(*reply))

        wanted = TransactionSettings(self._live.integer("transactional.id.expiration.ms"))
        expiry_ms = self._live.integer("transaction.remove.expired.transaction.cleanup.interval.ms")
        return TransactionCoordinators(
            self.reactor,
            self.image,
            lambda: wanted,
            MarkerSender(self.reactor, rpc, self.image, caught_up, self.partitions),
            allocate,
            self.partitions.unheard,
            expiry_ms * 1000,
        )

    def _share_rules(self, group_id: str) -> GroupRules:
        """The group's own settings, or those of the broker."""
        return self._own_share_rules.of(group_id) or GroupRules(self._share_limits)

    def _resume_dead_letters(self, key: ShareKey) -> None:
        replica = self.partitions.replica(key.topic_id, key.partition)
        if replica is not None and replica.is_leader:
            self.share_groups.resume(key.group_id, replica)

    def _leadership(self, replica: Replica) -> None:
        """A leadership was confirmed here, or lost."""
        self.groups.leadership(replica)
        self.transactions.leadership(replica)
        self.share_states.leadership(replica)
        self.share_groups.leadership(replica)

    def start(self) -> None:
        """Start to delete expired state of coordinators."""
        self.groups.start()
        self.transactions.start()
        self.share_states.start()
        self.quotas_changed()

    def image(self) -> MetadataImage:
        """The newest committed image of this broker."""
        return self._app.image

    def quotas_changed(self) -> None:
        """Apply the image's quotas of clients."""
        self.quotas.update(self.image().quotas, quota_windows(self._live))

    def settings_changed(self) -> None:
        """Refresh the settings that handlers read with every request."""
        self.settings = ApiSettings(
            auto_create_topics=self._live.switch("auto.create.topics.enable"),
            delete_topics=self._live.switch("delete.topic.enable"),
            fetch_max_bytes=self._live.integer("fetch.max.bytes"),
            fetch_sessions_max=self._live.integer("max.incremental.fetch.session.cache.slots"),
            rack_aware=self._live.optional_text("replica.selector.class") is not None,
            validates_records=self._live.text("log.record.validation") == "records",
            offsets_topic_partitions=self._live.integer("offsets.topic.num.partitions"),
            offsets_topic_replication_factor=self._live.integer("offsets.topic.replication.factor"),
            offsets_topic_segment_bytes=self._live.integer("offsets.topic.segment.bytes"),
            offset_metadata_max_bytes=self._live.integer("offset.metadata.max.bytes"),
            transactions_topic_partitions=self._live.integer(
                "transaction.state.log.num.partitions"
            ),
            transactions_topic_replication_factor=self._live.integer(
                "transaction.state.log.replication.factor"
            ),
            transactions_topic_segment_bytes=self._live.integer(
                "transaction.state.log.segment.bytes"
            ),
            share_topic_partitions=self._live.integer(
                "share.coordinator.state.topic.num.partitions"
            ),
            share_topic_replication_factor=self._live.integer(
                "share.coordinator.state.topic.replication.factor"
            ),
            share_topic_segment_bytes=self._live.integer(
                "share.coordinator.state.topic.segment.bytes"
            ),
            share_sessions_max=self._live.integer("group.share.max.share.sessions"),
            dead_letters_prefix=self._live.text("errors.deadletterqueue.topic.name.prefix"),
            create_dead_letters=self._live.switch(
                "errors.deadletterqueue.auto.create.topics.enable"
            ),
            transaction_timeout_ms_max=self._live.integer("transaction.max.timeout.ms"),
        )
        self._share_limits = Limits(
            self._live.integer("group.share.partition.max.record.locks"),
            self._live.integer("group.share.delivery.count.limit"),
            self._live.integer("group.share.record.lock.duration.ms") * 1000,
        )


def _authorizer(settings: LiveSettings, acls: Callable[[], Mapping[Acl, bool]]) -> Authorizer:
    if not settings.text("authorizer.class.name"):
        return AllowAll()
    everyone = settings.switch("allow.everyone.if.no.acl.found")
    return RuleAuthorizer(acls, settings.items("super.users"), everyone)


def _coordinators(
    settings: LiveSettings,
    reactor: Reactor,
    image: Callable[[], MetadataImage],
    caught_up: CatchUp,
) -> GroupCoordinators:
    wanted = coordinator_settings(settings, image)
    expiry_us = settings.integer("offsets.retention.check.interval.ms") * 1000
    return GroupCoordinators(reactor, image, caught_up, lambda: wanted, expiry_us)
