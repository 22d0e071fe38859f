"""Builds the objects through which Kafka request handlers and the coordinators reach the rest of
the broker, such as its replicas and settings. Each family of related APIs gets only what it
uses."""

import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypedDict

from metadata.cluster.decisions.default_replication import default_factor
from metadata.cluster.feature_levels import GROUP_PRINCIPALS
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.quorum.leader_notices import LeaderNotices
from metadata.cluster.records import BrokerRegistered, ConfigResource, ConfigResourceType
from metadata.cluster.settings import ConfigEntry, TopicEntries, broker_entries, group_entries
from metadata.cluster.settings.brokers import DEFAULT_REPLICATION_FACTOR
from metadata.cluster.settings.effective import BrokerLayers, ConfigSource, with_default
from metadata.cluster.settings.security import AUTHORIZER
from metadata.rpc import Rpc
from partitions.broker.api import SessionServices, registry
from partitions.broker.api.admin.new_delay_topics import NewDelayTopics
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.admin.store_quorum import StoreQuorumView
from partitions.broker.api.consumer_groups.queue_reports import QueueReports
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.data.deferred_batches import DeferredBatches
from partitions.broker.api.data.delay_topic_rules import DelayTopicRules
from partitions.broker.api.data.deliveries import DelayedDeliveries
from partitions.broker.api.data.fetch_sessions import FetchSessions
from partitions.broker.api.data.schema_checks import SchemaChecks
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.authorization import Access
from partitions.broker.api.framework.byte_budget import ByteBudget
from partitions.broker.api.framework.client_traffic import ClientTraffic
from partitions.broker.api.framework.controller_calls import ControllerCalls
from partitions.broker.api.framework.coordinator_topic import CoordinatorTopics
from partitions.broker.api.framework.failed_coordinators import naming_senders
from partitions.broker.api.framework.leadership import PartitionLeadership
from partitions.broker.api.framework.services import (
    ApiSettings,
    BaseServices,
    Configs,
    ControllerRequests,
    Partitions,
)
from partitions.broker.api.framework.topic_creation import TopicCreation
from partitions.broker.api.request_log import RequestLog
from partitions.broker.api.security.missing_authorizers import MissingAuthorizers
from partitions.broker.api.security.services import SecurityServices
from partitions.broker.api.share_groups.dead_letters import DeadLetterAccess
from partitions.broker.api.share_groups.services import ShareServices
from partitions.broker.api.streams_groups.internal_topics import StreamsTopics
from partitions.broker.api.streams_groups.services import StreamsServices
from partitions.broker.api.transactions.services import TransactionServices
from partitions.broker.assembly.component_settings import VOTERS
from partitions.broker.assembly.group_settings import share_rules
from partitions.broker.assembly.object_store import ClusterObjectStore
from partitions.broker.assembly.schema_lookup import SchemaLookup
from partitions.broker.coordinators.groups.coordinators import (
    AddedPartitions,
    GroupCoordinators,
    ShareGroupExistence,
)
from partitions.broker.coordinators.groups.log_lengths import LogLengths
from partitions.broker.coordinators.groups.queue_index import QueueIndex
from partitions.broker.coordinators.groups.queue_retention import QueueRetention
from partitions.broker.coordinators.groups.rewinds import Rewinds
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.broker.coordinators.groups.share.dead_letters import DeadLetterWriter
from partitions.broker.coordinators.groups.share.leader import GroupRules, ShareLeader
from partitions.broker.coordinators.groups.share.state_coordinators import (
    ShareStateCoordinators,
    ShareStates,
)
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.coordinators.groups.share_topics import ShareGroupTopics
from partitions.broker.coordinators.runtime.coordinators import CatchUp
from partitions.broker.coordinators.transactions.admission import TransactionAdmission
from partitions.broker.coordinators.transactions.coordinator import TransactionSettings
from partitions.broker.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.broker.coordinators.transactions.markers import MarkerSender, MarkerWriter
from partitions.broker.loggers import LOGGERS
from partitions.broker.replicas.compaction import CompactedPartition, Compactions
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.leadership_transfers import LeadershipTransfers
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.new_term import CoordinatorPauses
from partitions.broker.replicas.partition_retention import HeldPartition, Limits
from partitions.broker.replicas.redundancy import Redundancy
from partitions.broker.replicas.retention import RetentionSweep
from partitions.broker.replicas.tier_state import PartitionTiers, TakeOver
from partitions.broker.replicas.waiting_records import NextRecord, RecordAges
from partitions.broker.replicas.watchers import ReplicaWatchers
from partitions.broker.security import AclAuthorizer, AllowAll, AuditLog, Authorizer
from partitions.broker.security.quotas import ClientQuotas
from partitions.broker.security.sasl.authentication import SaslRules
from partitions.broker.security.sasl.authentications import Authentications
from partitions.broker.tiering.service import Tiering
from partitions.object_stores.seam import ObjectStore, ObjectStoreError
from partitions.protocol.errors import ErrorCode
from partitions.protocol.health_causes import HealthWarning
from raftlog.boundary import boundary_of
from raftlog.disk.properties import Voter
from raftlog.engine import Engine
from raftlog.seams import Reactor
from raftlog.tasks import run
from raftlog.timeouts import Timeouts
from raftlog.types import ReplicaId

RESPONSE_BUDGET_BYTES = 256 * 1024 * 1024
POLL_BUDGET_BYTES = 256 * 1024 * 1024


class PartitionAccess:
    """Gives request handlers access to replicas and leaders, as
    `partitions.broker.api.framework.services.Partitions` defines."""

    def __init__(
        self,
        *,
        engine: Engine,
        rpc: Rpc,
        leader_notices: LeaderNotices,
        manager: ReplicaManager,
        refuses: Callable[[int], bool],
        has_stopped: Callable[[int], bool],
        image: Callable[[], MetadataImage],
    ) -> None:
        """`refuses(node)` tells whether that broker's machine refuses connections to its peer
        listener."""
        self._reachability = engine.reachability
        self._refuses, self.has_stopped = refuses, has_stopped
        self._reactor = engine.reactor
        self._table = leader_notices.table
        self._manager = manager
        self._leaders_changed = False
        leader_notices.watch(self._tell_leaders)
        self.leader_changes = ReplicaWatchers()
        self.leader = leader_notices.table.leader
        self.leader_term = leader_notices.table.term
        self.out_of_sync = leader_notices.table.out_of_sync
        self.replica = manager.replica
        self.is_offline = manager.is_offline
        self.is_connected = manager.is_connected
        self.unheard = manager.unheard
        self.disk_usage = manager.disk_usage
        self.hand_over = LeadershipTransfers(rpc, engine, manager.replicas).ask
        self.coordinator_pauses = CoordinatorPauses(engine, rpc)
        manager.preferred.is_paused = self.coordinator_pauses.is_paused
        self.redundancy = Redundancy(
            engine=engine, rpc=rpc, image=image, min_insync=manager.min_insync
        )
        self.readers = manager.readers
        self.disk_backlog = engine.write_back.backlog

    @property
    def leaders_version(self) -> int:
        """A number that changes whenever a partition's leader, or a replica's availability,
        changes. It is the sum of two counters that only grow."""
        return self._table.version + self._manager.offline_version

    @property
    def has_space_to_follow(self) -> bool:
        """Whether this broker's disk has space to replicate the records of other leaders."""
        return not self._manager.disk.full

    def has_ended(self, replica: ReplicaId) -> bool:
        """Return whether the process of another broker has exited, because it has said that it
        stops, or its machine refuses connections.

        A firewall may refuse connections too. So the result is False if the last connection to that
        broker fell silent instead of being closed.
        """
        refuses = self._refuses(replica.node) and not self._reachability.fell_silent(replica)
        return refuses or self.has_stopped(replica.node)

    def _tell_leaders(self) -> None:
        """Schedule the callbacks that wait for a change of partition leaders. They run once per
        iteration of the event loop, because thousands of leaders change when a broker fails."""
        if not self._leaders_changed:
            self._leaders_changed = True
            self._reactor.call_soon(self._wake_watchers)

    def _wake_watchers(self) -> None:
        self._leaders_changed = False
        self.leader_changes.wake()


class ConfigAccess:
    """Gives admin handlers access to settings, health warnings, tiering and compaction, as
    `partitions.broker.api.framework.services.Configs` defines."""

    loggers = LOGGERS

    def __init__(
        self,
        settings: LiveSettings,
        image: Callable[[], MetadataImage],
        tiering: Tiering,
        objects: ClusterObjectStore,
        compactions: Compactions,
        *,
        retention: RetentionSweep,
        waiting_records: RecordAges,
        warning_steps: Callable[[], Iterable[list[HealthWarning]]],
        end_drain_wait: Callable[[], None],
    ) -> None:
        self._warning_steps, self.end_drain_wait = warning_steps, end_drain_wait
        self._live = settings
        self._image = image
        self._topic_entries: TopicEntries | None = None
        self._broker_entries: tuple[BrokerLayers, dict[str, ConfigEntry]] | None = None
        self._tiering = tiering
        self._objects = objects
        self._compactions = compactions
        self._retention = retention
        self._waiting_records = waiting_records

    def of_topic(self, name: str) -> Mapping[str, ConfigEntry]:
        """Return every setting of a topic, with the source of its value."""
        layers = self._live.layers()
        if self._topic_entries is None or not self._topic_entries.made_of(layers):
            self._topic_entries = TopicEntries(layers)
        return self._topic_entries.of(self._image().topic_config(name))

    def of_group(self, group_id: str) -> Mapping[str, ConfigEntry]:
        """Return every setting of a consumer, share or streams group, with the source of its
        value."""
        own = self._image().config(ConfigResource(ConfigResourceType.GROUP, group_id))
        return group_entries(own, self._live.layers())

    def of_broker(self) -> Mapping[str, ConfigEntry]:
        """Return every setting of this broker, with the source of its value.
        `controller.quorum.voters` shows the present voters instead of the initial ones, and the
        default of `default.replication.factor` is that for the cluster's size: programs such as
        Debezium create their topics with it."""
        layers, image = self._live.layers(), self._image()
        voters = [image.brokers[node] for node in image.voters if node in image.brokers]
        if voters:
            present = ",".join([str(_voter(broker.registration)) for broker in voters])
            layers = layers._replace(static={**layers.static, VOTERS: present})
        if self._broker_entries is None or self._broker_entries[0] != layers:
            self._broker_entries = layers, broker_entries(layers)
        entries = dict(self._broker_entries[1])
        factor = entries[DEFAULT_REPLICATION_FACTOR]
        if factor.source is ConfigSource.DEFAULT:
            entries[factor.name] = with_default(factor, str(default_factor(image, layers)))
        return entries

    def stored(self) -> ObjectStore | None:
        """Return a client for the object store that is configured for tiered storage, or None if
        none is. This does not verify that the store belongs to this cluster."""
        url = self._objects.url
        return None if url is None else self._objects.at(url)

    def warning_steps(self) -> Iterable[list[HealthWarning]]:
        """Return the health problems that only this broker can know of."""
        return self._warning_steps()

    def resume_tiering(self, topic: str, partition: int, stop_id: str) -> bool:
        """Let a partition whose uploads have stopped continue, as `Tiering.resume` does. Returns
        False for an unknown topic."""
        topic_id = self._image().topic_ids.get(topic)
        return topic_id is not None and self._tiering.resume(topic_id, partition, stop_id)

    def take_over(
        self,
        done: Callable[[TakeOver | ObjectStoreError], None],
        *,
        is_trial: bool,
        is_forced: bool,
    ) -> None:
        """Make this cluster the owner of the tiered storage bucket, in place of another cluster,
        and pass the result to `done`. `is_trial` requests a dry run, and `is_forced` proceeds even
        if the other owner seems to be running."""
        work = self._tiering.ownership.take_over(is_trial=is_trial, is_forced=is_forced)
        run(work, done, ObjectStoreError)

    def tiering_problem(self) -> str | None:
        """Describe the most important failure of tiered storage on this broker. The text is empty
        if there is none."""
        return self._tiering.problem()

    def tiers(self, topic_id: bytes) -> Mapping[int, PartitionTiers]:
        """Return the state of tiered storage for each partition of the topic that this broker
        leads, by partition number."""
        return {
            each.partition: self._tiering.tiers_of(each) for each in self._tiering.led(topic_id)
        }

    def retention_limits(self, topic: str) -> Limits:
        return self._retention.limits(topic)

    def waiting_record(self, group: int, offset: int) -> NextRecord | None:
        return self._waiting_records.at(group, offset)

    def held_partitions(self) -> Iterable[HeldPartition]:
        return self._retention.held()

    def compactions(self, topic_id: bytes) -> Sequence[CompactedPartition]:
        """Return the compaction state of this broker's replicas of the topic, as far as the last
        check has seen them."""
        known = self._compactions.partitions.values()
        return [each for each in known if each.replica.topic_id == topic_id]


def _voter(broker: BrokerRegistered) -> Voter:
    return Voter(broker.node, broker.directory, broker.peer_host, broker.peer_port)


class BrokerCoordinators:
    """Holds the group, transaction and share coordinators that this broker runs, and the RPCs that
    they make between brokers."""

    def __init__(
        self,
        *,
        node_id: int,
        reactor: Reactor,
        rpc: Rpc,
        live: LiveSettings,
        image: Callable[[], MetadataImage],
        catch_up: CatchUp,
        controller: ControllerRequests,
        partitions: Partitions,
        group_settings: Callable[[], CoordinatorSettings],
    ) -> None:
        def allocate(on_done: Callable[[ErrorCode, int], None]) -> None:
            controller.allocate_producer_id(lambda reply: on_done(*reply))

        expiry_us = live.integer("offsets.retention.check.interval.ms") * 1000
        rewinds = Rewinds(
            reactor=reactor,
            rpc=rpc,
            image=image,
            leaders=partitions,
            term_of=partitions.leader_term,
            replica=partitions.replica,
        )
        lengths = LogLengths(
            reactor=reactor,
            rpc=rpc,
            image=image,
            leaders=partitions,
            replica=partitions.replica,
            is_connected=partitions.is_connected,
            unheard=partitions.unheard,
        )
        self.groups = GroupCoordinators(
            reactor, image, catch_up, group_settings, expiry_us, rewinds, lengths
        )
        self.markers = MarkerWriter(image, partitions.replica, self.groups)
        self.markers.serve(rpc)
        wanted = TransactionSettings(live.integer("transactional.id.expiration.ms"))
        self.transactions = TransactionCoordinators(
            node_id,
            reactor,
            image,
            lambda: wanted,
            MarkerSender(reactor, rpc, image, catch_up, partitions),
            allocate,
            partitions.unheard,
            live.integer("transaction.remove.expired.transaction.cleanup.interval.ms") * 1000,
        )
        self.admission = TransactionAdmission(rpc, partitions, self.transactions)
        self.share_states = ShareStateCoordinators(reactor, image, catch_up, rewinds)
        self.all = self.groups, self.transactions, self.share_states
        for kind in self.all:
            kind.pauses = partitions.coordinator_pauses

    def start(self) -> None:
        """Start the coordinators' periodic deletion of expired state."""
        for coordinators in self.all:
            coordinators.start()


class _Base(TypedDict):
    """The dependencies that every Kafka request handler gets, such as the metadata image and the
    settings. They are the fields of `BaseServices`."""

    reactor: Reactor
    timeouts: Timeouts
    image: Callable[[], MetadataImage]
    settings: ApiSettings
    access: Access


class _ForGroups(_Base):
    """The constructor arguments that the request handlers of consumer, share and streams groups
    have in common, such as the group coordinators. They are fields of `GroupServices`."""

    groups: GroupCoordinators
    catch_up: CatchUp
    is_metadata_behind: Callable[[], bool]
    admission: TransactionAdmission
    share_groups: ShareLeader
    queue_reports: QueueReports
    partitions: Partitions
    leadership: PartitionLeadership
    rpc: Rpc
    quotas: ClientQuotas


class BrokerServices:
    """Builds, for each family of related Kafka APIs, an object with the parts of the broker that
    its request handlers may use. No handler gets this builder itself."""

    def __init__(
        self,
        *,
        node_id: int,
        cluster_id: str,
        reactor: Reactor,
        rpc: Rpc,
        live: LiveSettings,
        image: Callable[[], MetadataImage],
        catch_up: CatchUp,
        controller: ControllerRequests,
        partitions: Partitions,
        configs: Configs,
        coordinators: BrokerCoordinators,
        quotas: ClientQuotas,
        listeners: Mapping[str, SaslRules],
        store_view: Callable[[], StoreQuorumView | None],
        budget_bytes: int = sys.maxsize,
        memory_bytes: int = sys.maxsize,
    ) -> None:
        """`listeners` has the SASL rules of the listeners that require authentication.
        `budget_bytes` limits the memory for unsent responses, and separately that for waiting Fetch
        requests. `memory_bytes` is the limit of the whole process."""
        self.settings = settings = ApiSettings(live)
        authorizer = _authorizer(live, image)
        self.access = access = Access(authorizer, AuditLog(reactor), boundary_of(reactor))
        self.coordinators = coordinators
        self._rules_of = share_rules(live, image)
        timeouts = Timeouts(reactor)
        base = _Base(
            reactor=reactor, timeouts=timeouts, image=image, settings=settings, access=access
        )
        leadership = PartitionLeadership(node_id, image, partitions)
        calls = ControllerCalls(reactor, timeouts, controller, configs, quotas, access.audit)
        topics = CoordinatorTopics.of(live, image, calls)
        dead_letters = DeadLetterAccess(BaseServices(**base), leadership, calls, rpc)
        self.dead_letters = DeadLetterWriter(reactor, self._share_rules, dead_letters)
        self.share_leader = _share_leader(
            reactor, rpc, catch_up, partitions, coordinators, self._share_rules, self.dead_letters
        )
        share_group_topics = ShareGroupTopics(rpc, partitions, coordinators.groups, image)
        queue_index = QueueIndex(image)
        self.queue_retention = QueueRetention(
            reactor=reactor,
            is_enabled=live.switch("group.share.keep.unfinished.records"),
            image=image,
            index=queue_index,
            group_topics=share_group_topics,
            states=self.share_leader.states,
            stuck_dead_letters=self.dead_letters.stuck,
        )
        self.queue_reports = QueueReports(
            reactor=reactor,
            image=image,
            index=queue_index,
            controller=controller,
            coordinators=coordinators.groups,
            group_topics=share_group_topics,
            states=self.share_leader.states,
        )
        responses = ByteBudget(min(RESPONSE_BUDGET_BYTES, budget_bytes))
        polls = ByteBudget(min(POLL_BUDGET_BYTES, budget_bytes))
        lookup = SchemaLookup(
            reactor=reactor,
            rpc=rpc,
            image=image,
            partitions=partitions,
            topic=settings.schemas_topic,
        )
        delay_topic_rules = DelayTopicRules(image, live.layers)
        schemas = SchemaChecks(reactor, lookup, delay_topic_rules.subject_topics)
        self.deliveries = DelayedDeliveries(
            reactor=reactor,
            rpc=rpc,
            image=image,
            rules=delay_topic_rules,
            leadership=leadership,
            schemas=schemas,
        )

        self.for_data = DataServices(
            **base,
            node_id=node_id,
            partitions=partitions,
            leadership=leadership,
            readers=partitions.readers,
            response_budget=responses,
            poll_budget=polls,
            quotas=quotas,
            admission=coordinators.admission,
            fetch_sessions=FetchSessions(reactor, settings),
            deferred_batches=DeferredBatches(memory_bytes),
            schemas=schemas,
        )
        self.for_discovery = DiscoveryServices(
            **base,
            node_id=node_id,
            cluster_id=cluster_id,
            partitions=partitions,
            leadership=leadership,
            controller=controller,
            groups=coordinators.groups,
            transactions=coordinators.transactions,
            share_states=coordinators.share_states,
            coordinator_topics=topics,
            auto_creation=TopicCreation(calls, "cannot create a topic that clients request"),
        )
        self.for_admin = AdminServices(
            **base,
            node_id=node_id,
            cluster_id=cluster_id,
            partitions=partitions,
            leadership=leadership,
            controller=controller,
            calls=calls,
            configs=configs,
            new_delay_topics=NewDelayTopics(
                services=BaseServices(**base), leadership=leadership, rpc=rpc
            ),
            share_group_topics=share_group_topics,
            log_directory=os.path.abspath(live.text("log.dirs")),
            store_view=store_view,
            client_traffic=ClientTraffic(reactor.now_us),
        )
        authentications = Authentications(reactor, timeouts, listeners)
        self.for_security = SecurityServices(
            **base,
            authentications=authentications,
            calls=calls,
            super_users=frozenset(live.items("super.users")),
            missing_authorizers=MissingAuthorizers(
                rpc,
                lambda: [n for n, x in image().brokers.items() if n != node_id and not x.fenced],
                is_missing=AUTHORIZER not in live.layers().static,
            ),
        )
        self.for_transactions = TransactionServices(
            **base,
            controller=controller,
            transactions=coordinators.transactions,
            groups=coordinators.groups,
            markers=coordinators.markers,
            offsets_topic=topics.offsets,
        )
        for_groups = _ForGroups(
            **base,
            groups=coordinators.groups,
            catch_up=catch_up,
            is_metadata_behind=controller.is_metadata_behind,
            admission=coordinators.admission,
            share_groups=self.share_leader,
            queue_reports=self.queue_reports,
            quotas=quotas,
            partitions=partitions,
            leadership=leadership,
            rpc=rpc,
        )
        self.for_groups = GroupServices(**for_groups)
        self.for_shares = ShareServices(
            **for_groups,
            readers=partitions.readers,
            response_budget=responses,
            poll_budget=polls,
            share_state_topic=topics.share_states,
            stuck_dead_letters=self.dead_letters.stuck,
        )
        self.for_streams = StreamsServices(
            **for_groups, streams_topics=StreamsTopics(self.for_groups, calls)
        )

    def for_sessions(self) -> SessionServices:
        """Return the request handlers and the other services that each client connection uses."""
        data = self.for_data
        coordinated = {
            **registry.bind(registry.TRANSACTIONS, self.for_transactions),
            **registry.bind(registry.CONSUMER_GROUPS, self.for_groups),
            **registry.bind(registry.SHARE_GROUPS, self.for_shares),
            **registry.bind(registry.STREAMS_GROUPS, self.for_streams),
        }
        handlers = {
            **registry.bind(registry.DATA, data),
            **registry.bind(registry.DISCOVERY, self.for_discovery),
            **registry.bind(registry.ADMIN, self.for_admin),
            **registry.bind(registry.SECURITY, self.for_security),
            **{key: naming_senders(own, self.coordinators.all) for key, own in coordinated.items()},
        }
        return SessionServices(
            reactor=data.reactor,
            timeouts=data.timeouts,
            handlers=handlers,
            authentications=self.for_security.authentications,
            quotas=data.quotas,
            client_traffic=self.for_admin.client_traffic,
            request_log=RequestLog(
                reactor=data.reactor,
                loggers=self.for_admin.configs.loggers,
                image=data.image,
                fetch_sessions=data.fetch_sessions,
            ),
            response_budget=data.response_budget,
            disk_backlog=data.partitions.disk_backlog,
            disconnected=self._disconnected,
        )

    def _disconnected(self, connection: int) -> None:
        self.for_groups.connections.disconnected(connection)
        self.for_shares.share_sessions.disconnected(connection, self.share_leader)

    def leadership(self, replica: Replica) -> None:
        """Tell the coordinators and the share groups that this broker has gained or lost a
        partition's leadership."""
        for coordinators in self.coordinators.all:
            coordinators.leadership(replica)
        self.share_leader.leadership(replica)

    def _share_rules(self, group_id: str) -> GroupRules:
        """Return a share group's effective settings, such as its delivery count limit: its own
        overrides, or else the broker's defaults."""
        return self._rules_of(group_id)


def _share_leader(
    reactor: Reactor,
    rpc: Rpc,
    catch_up: CatchUp,
    partitions: Partitions,
    coordinators: BrokerCoordinators,
    rules: Callable[[str], GroupRules],
    dead_letters: DeadLetterWriter,
) -> ShareLeader:
    states = ShareStates(rpc, partitions, coordinators.share_states)
    coordinators.share_states.remind = states.remind
    existence = ShareGroupExistence(rpc, partitions, coordinators.groups)
    added = AddedPartitions(rpc, partitions, coordinators.groups)
    leader = ShareLeader(
        reactor, existence.ask, added.ask, states, rules, catch_up, dead_letters.write
    )

    def resume_dead_letters(key: ShareKey) -> None:
        replica = partitions.replica(key.topic_id, key.partition)
        if replica is not None and replica.is_leader:
            leader.resume(key.group_id, replica)

    states.serve_reminders(resume_dead_letters)
    return leader


def _authorizer(settings: LiveSettings, image: Callable[[], MetadataImage]) -> Authorizer:
    if not settings.text(AUTHORIZER):
        return AllowAll()
    everyone = settings.switch("allow.everyone.if.no.acl.found")
    return AclAuthorizer(
        lambda: image().acls,
        settings.items("super.users"),
        everyone,
        lambda: image().feature_level >= GROUP_PRINCIPALS,
    )
