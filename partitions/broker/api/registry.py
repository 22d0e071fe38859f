"""Lists all APIs that this broker serves, with their handlers and the versions that it advertises.

Clients choose their behaviour by this list, and franz-go names a broker's release only if the list
is exactly that release's. So it is the list of Kafka 4.4, and the APIs of missing features respond
like a Kafka on which those features are turned off. Before raising a version, read the KIPs in
between.

Our own requests are listed in the same families. ApiVersions shows them only to our own client.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from types import MethodType
from typing import Any, NamedTuple

from partitions.broker.api.admin import (
    alter_configs,
    alter_replica_log_dirs,
    clients,
    compaction,
    delays,
    describe_configs,
    describe_log_dirs,
    describe_quorum,
    elect_leaders,
    health,
    list_config_resources,
    members,
    pending_operations,
    queues,
    reassignments,
    record_ages,
    retention,
    tiering,
    topics,
    update_features,
)
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.consumer_groups import (
    activity,
    administration,
    consumer_protocol,
    membership,
    offset_commit,
    offsets,
    starts,
)
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.data import (
    committed_sequence,
    describe_producers,
    fetch,
    import_batches,
    list_offsets,
    produce,
)
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.discovery import (
    api_versions,
    describe_cluster,
    describe_coordinators,
    describe_topic_partitions,
    find_coordinator,
    metadata,
)
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.byte_budget import ByteBudget
from partitions.broker.api.framework.client_traffic import ClientTraffic
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.request_log import RequestLog
from partitions.broker.api.security import acls, authentication, credentials, quotas
from partitions.broker.api.security import delegation_tokens as tokens
from partitions.broker.api.security.services import SecurityServices
from partitions.broker.api.share_groups import acknowledge, describe_partition, state_requests
from partitions.broker.api.share_groups import fetch as share_fetch
from partitions.broker.api.share_groups import members as share
from partitions.broker.api.share_groups import offsets as share_offsets
from partitions.broker.api.share_groups.services import ShareServices
from partitions.broker.api.streams_groups import describe as streams
from partitions.broker.api.streams_groups import heartbeat as streams_heartbeat
from partitions.broker.api.streams_groups.services import StreamsServices
from partitions.broker.api.transactions import describe as transactions
from partitions.broker.api.transactions import end_txn, init_producer_id, partitions, write_markers
from partitions.broker.api.transactions.services import TransactionServices
from partitions.broker.security.quotas import ClientQuotas
from partitions.broker.security.sasl.authentications import Authentications
from partitions.protocol import wire
from partitions.protocol.errors import KafkaError
from partitions.protocol.wire import ApiKey
from raftlog.engine.pacing.write_back import WriteBacklog
from raftlog.seams import Reactor
from raftlog.timeouts import Timeouts

Handler = Callable[[RequestContext, Any], Answer[Any]]
"""A handler bound to its services. The types of its request and response depend on the API."""


class ServedApi[S](NamedTuple):
    """An API with its versions (`first` to `last`) and its handler, whose services are `S`."""

    key: ApiKey
    first: int
    last: int
    handle: Callable[[S, RequestContext, Any], Answer[Any]]
    refuse: Callable[[RequestContext, Any, KafkaError], Any]
    """Builds a response in which everything that the request names has the given error."""
    advertised_first: int | None = None
    """The lowest version that ApiVersions lists, if it differs from `first`."""
    overlaps: bool = False
    """Whether a request is handled while earlier ones of its connection await their responses. That
    is safe because they are appended to the logs in order. Other requests wait for all earlier
    ones."""

    @property
    def advertised(self) -> api_versions.VersionRange:
        """The range of versions that ApiVersions lists."""
        first = self.first if self.advertised_first is None else self.advertised_first
        return api_versions.VersionRange(int(self.key), first, self.last)


def _refuse(
    context: RequestContext, request: wire.Request[wire.Response], error: KafkaError
) -> Any:
    """Build a response with a top-level error code, and the message if it has a field for it.

    An API with errors for each item, or other required fields, has its own function instead.
    """
    make: Callable[..., wire.Response] = request.RESPONSE
    if "error_message" in request.RESPONSE.__slots__:
        return make(error_code=error.code.value, error_message=error.message)
    return make(error_code=error.code.value)


def _api[S, Q: wire.Request[wire.Response], R](
    key: ApiKey,
    first: int,
    last: int,
    handle: Callable[[S, RequestContext, Q], Answer[R] | Answer[R | None]],
    refuse: Callable[[RequestContext, Q, KafkaError], R] = _refuse,
    advertised_first: int | None = None,
    overlaps: bool = False,
) -> ServedApi[S]:
    """Build a `ServedApi`, letting mypy check that `handle` and `refuse` agree in their types.

    A pending Produce with acks=0 ends without a response.
    """
    return ServedApi(key, first, last, handle, refuse, advertised_first, overlaps)


DATA: list[ServedApi[DataServices]] = [
    # 0-2 have message formats from before 2017 and are refused, but clients that compress check for
    # version 0 in the list (KAFKA-18659).
    _api(ApiKey.PRODUCE, 3, 13, produce.handle, produce.refuse, advertised_first=0, overlaps=True),
    _api(ApiKey.FETCH, 4, 18, fetch.handle, fetch.refuse),
    _api(ApiKey.LIST_OFFSETS, 1, 11, list_offsets.list_offsets, list_offsets.refuse_list_offsets),
    _api(
        ApiKey.DELETE_RECORDS, 0, 2, list_offsets.delete_records, list_offsets.refuse_delete_records
    ),
    _api(
        ApiKey.OFFSET_FOR_LEADER_EPOCH,
        2,
        4,
        list_offsets.offset_for_epoch,
        list_offsets.refuse_offset_for_epoch,
    ),
    _api(ApiKey.DESCRIBE_PRODUCERS, 0, 0, describe_producers.handle, describe_producers.refuse),
    _api(ApiKey.DESCRIBE_COMMITTED_SEQUENCE, 0, 0, committed_sequence.handle),
    _api(ApiKey.IMPORT_BATCHES, 0, 0, import_batches.handle),
]
DISCOVERY: list[ServedApi[DiscoveryServices]] = [
    _api(ApiKey.METADATA, 0, 13, metadata.handle, metadata.refuse),
    _api(ApiKey.FIND_COORDINATOR, 0, 6, find_coordinator.handle, find_coordinator.refuse),
    _api(ApiKey.DESCRIBE_CLUSTER, 0, 2, describe_cluster.handle),
    _api(ApiKey.DESCRIBE_COORDINATORS, 0, 0, describe_coordinators.handle),
    _api(
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
        0,
        0,
        describe_topic_partitions.handle,
        describe_topic_partitions.refuse,
    ),
]
CONSUMER_GROUPS: list[ServedApi[GroupServices]] = [
    # Kafka 4 has retired version 1, but Sarama 1.38 commits with it, whatever the list says.
    _api(
        ApiKey.OFFSET_COMMIT,
        1,
        10,
        offset_commit.commit,
        offset_commit.refuse_commit,
        advertised_first=2,
        overlaps=True,
    ),
    _api(ApiKey.OFFSET_FETCH, 1, 10, offsets.fetch, offsets.refuse_fetch),
    _api(ApiKey.JOIN_GROUP, 0, 9, membership.join, membership.refuse_join),
    _api(ApiKey.HEARTBEAT, 0, 4, membership.heartbeat),
    _api(ApiKey.LEAVE_GROUP, 0, 5, membership.leave),
    _api(ApiKey.SYNC_GROUP, 0, 5, membership.sync),
    _api(ApiKey.DESCRIBE_GROUPS, 0, 6, administration.describe, administration.refuse_describe),
    _api(ApiKey.DESCRIBE_GROUP_ACTIVITY, 0, 1, activity.handle),
    _api(ApiKey.DESCRIBE_GROUP_STARTS, 0, 0, starts.describe),
    _api(ApiKey.IMPORT_GROUP_STARTS, 0, 0, starts.import_starts),
    _api(ApiKey.LIST_GROUPS, 0, 5, administration.list_groups),
    _api(ApiKey.DELETE_GROUPS, 0, 3, administration.delete, administration.refuse_delete),
    _api(
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        0,
        1,
        consumer_protocol.heartbeat,
        consumer_protocol.HEARTBEATS.refuse,
    ),
    _api(
        ApiKey.CONSUMER_GROUP_DESCRIBE,
        0,
        1,
        consumer_protocol.DESCRIPTIONS.handle,
        consumer_protocol.DESCRIPTIONS.refuse,
    ),
    _api(ApiKey.OFFSET_DELETE, 0, 0, offsets.delete),
    _api(
        ApiKey.TXN_OFFSET_COMMIT,
        0,
        6,
        offset_commit.commit_in_transaction,
        offset_commit.refuse_commit_in_transaction,
    ),
]
SHARE_GROUPS: list[ServedApi[ShareServices]] = [
    _api(ApiKey.SHARE_GROUP_HEARTBEAT, 1, 1, share.heartbeat, share.HEARTBEATS.refuse),
    _api(ApiKey.SHARE_GROUP_DESCRIBE, 1, 1, share.DESCRIPTIONS.handle, share.DESCRIPTIONS.refuse),
    _api(ApiKey.SHARE_FETCH, 1, 2, share_fetch.handle, share_fetch.refuse),
    _api(ApiKey.SHARE_ACKNOWLEDGE, 1, 2, acknowledge.handle),
    _api(
        ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
        0,
        1,
        share_offsets.describe,
        share_offsets.refuse_describe,
    ),
    _api(ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, 0, share_offsets.alter),
    _api(ApiKey.DELETE_SHARE_GROUP_OFFSETS, 0, 0, share_offsets.delete),
    _api(ApiKey.DESCRIBE_SHARE_PARTITION, 0, 0, describe_partition.handle),
    *[
        _api(key, 0, last, state_requests.handle, state_requests.refuse)
        for key, last in (
            (ApiKey.INITIALIZE_SHARE_GROUP_STATE, 0),
            (ApiKey.READ_SHARE_GROUP_STATE, 0),
            (ApiKey.WRITE_SHARE_GROUP_STATE, 1),
            (ApiKey.DELETE_SHARE_GROUP_STATE, 0),
            (ApiKey.READ_SHARE_GROUP_STATE_SUMMARY, 1),
        )
    ],
]
STREAMS_GROUPS: list[ServedApi[StreamsServices]] = [
    _api(
        ApiKey.STREAMS_GROUP_HEARTBEAT,
        0,
        1,
        streams_heartbeat.handle,
        streams_heartbeat.HEARTBEATS.refuse,
    ),
    _api(ApiKey.STREAMS_GROUP_DESCRIBE, 0, 1, streams.handle, streams.DESCRIPTIONS.refuse),
    _api(ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, 0, 0, streams.update),
]
TRANSACTIONS: list[ServedApi[TransactionServices]] = [
    _api(ApiKey.INIT_PRODUCER_ID, 0, 5, init_producer_id.handle, init_producer_id.refuse),
    _api(ApiKey.ADD_PARTITIONS_TO_TXN, 0, 5, partitions.add, partitions.refuse_add),
    _api(ApiKey.ADD_OFFSETS_TO_TXN, 0, 4, partitions.add_offsets),
    _api(ApiKey.END_TXN, 0, 5, end_txn.handle),
    _api(ApiKey.WRITE_TXN_MARKERS, 1, 2, write_markers.handle, write_markers.refuse),
    _api(ApiKey.DESCRIBE_TRANSACTIONS, 0, 0, transactions.describe, transactions.refuse_describe),
    _api(ApiKey.LIST_TRANSACTIONS, 0, 2, transactions.list_transactions),
]
ADMIN: list[ServedApi[AdminServices]] = [
    _api(ApiKey.CREATE_TOPICS, 2, 7, topics.create, topics.refuse_create),
    _api(ApiKey.DELETE_TOPICS, 1, 6, topics.delete, topics.refuse_delete),
    _api(ApiKey.DESCRIBE_CONFIGS, 1, 4, describe_configs.handle, describe_configs.refuse),
    _api(ApiKey.ALTER_CONFIGS, 0, 2, alter_configs.replace, alter_configs.refuse_replace),
    _api(
        ApiKey.ALTER_REPLICA_LOG_DIRS,
        1,
        2,
        alter_replica_log_dirs.handle,
        alter_replica_log_dirs.refuse,
    ),
    _api(ApiKey.DESCRIBE_LOG_DIRS, 1, 5, describe_log_dirs.handle, describe_log_dirs.refuse),
    _api(ApiKey.CREATE_PARTITIONS, 0, 3, topics.grow, topics.refuse_grow),
    _api(ApiKey.ELECT_LEADERS, 0, 2, elect_leaders.handle, elect_leaders.refuse),
    _api(
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        0,
        1,
        alter_configs.incremental,
        alter_configs.refuse_incremental,
    ),
    _api(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, 1, reassignments.alter),
    _api(ApiKey.LIST_PARTITION_REASSIGNMENTS, 0, 0, reassignments.show),
    _api(ApiKey.DESCRIBE_QUORUM, 0, 2, describe_quorum.handle, describe_quorum.refuse),
    _api(ApiKey.ADD_RAFT_VOTER, 0, 1, members.add),
    _api(ApiKey.REMOVE_RAFT_VOTER, 0, 0, members.remove),
    _api(ApiKey.UPDATE_FEATURES, 0, 2, update_features.handle),
    _api(ApiKey.UNREGISTER_BROKER, 0, 0, members.unregister),
    _api(ApiKey.UNREGISTER_CONTROLLER, 0, 0, members.unregister_controller),
    _api(ApiKey.LIST_CONFIG_RESOURCES, 0, 1, list_config_resources.handle),
    _api(ApiKey.LIST_STORED_FOLDERS, 0, 0, tiering.list_folders),
    _api(ApiKey.DESCRIBE_STORED_TOPIC, 0, 0, tiering.describe_stored),
    _api(ApiKey.DESCRIBE_TIERS, 0, 0, tiering.describe),
    _api(ApiKey.RESUME_TIERING, 0, 0, tiering.resume),
    _api(ApiKey.TAKE_OVER_OBJECT_STORE, 0, 0, tiering.take_over),
    _api(ApiKey.ALTER_WISHES, 0, 0, pending_operations.alter),
    _api(ApiKey.LIST_WISHES, 0, 0, pending_operations.show),
    _api(ApiKey.ALTER_QUEUE, 0, 0, queues.alter),
    _api(ApiKey.DESCRIBE_QUEUES, 0, 0, queues.describe),
    _api(ApiKey.DESCRIBE_RETENTION, 0, 0, retention.describe),
    _api(ApiKey.DESCRIBE_RECORD_AGES, 0, 0, record_ages.describe),
    _api(ApiKey.COMPACT_TOPIC, 0, 0, compaction.compact),
    _api(ApiKey.DESCRIBE_COMPACTION, 0, 0, compaction.describe),
    _api(ApiKey.DESCRIBE_DELAYS, 0, 0, delays.describe),
    _api(ApiKey.CANCEL_DELAYED, 0, 0, delays.cancel),
    _api(ApiKey.LIST_REFUSED, 0, 0, delays.list_refused),
    _api(ApiKey.RETRY_REFUSED, 0, 0, delays.retry_refused),
    _api(ApiKey.DROP_REFUSED, 0, 0, delays.drop_refused),
    _api(ApiKey.DESCRIBE_ROOM_STATE, 0, 0, delays.describe_state),
    _api(ApiKey.IMPORT_ROOM_STATE, 0, 0, delays.import_state),
    _api(ApiKey.DESCRIBE_HEALTH, 0, 1, health.describe),
    _api(ApiKey.END_DRAIN_WAIT, 0, 0, health.end_wait),
    _api(ApiKey.LIST_CLIENTS, 0, 2, clients.handle),
]
SECURITY: list[ServedApi[SecurityServices]] = [
    _api(ApiKey.DESCRIBE_ACLS, 1, 3, acls.describe),
    _api(ApiKey.CREATE_ACLS, 1, 3, acls.create, acls.refuse_create),
    _api(ApiKey.DELETE_ACLS, 1, 3, acls.delete, acls.refuse_delete),
    _api(ApiKey.DESCRIBE_CLIENT_QUOTAS, 0, 1, quotas.describe, quotas.refuse_describe),
    _api(ApiKey.ALTER_CLIENT_QUOTAS, 0, 1, quotas.alter, quotas.refuse_alter),
    _api(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, 0, credentials.describe),
    _api(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, 0, credentials.alter, credentials.refuse_alter),
    _api(ApiKey.EXPORT_SCRAM_CREDENTIALS, 0, 0, credentials.export_keys),
    _api(ApiKey.IMPORT_SCRAM_CREDENTIALS, 0, 0, credentials.import_keys),
    _api(ApiKey.SASL_HANDSHAKE, 0, 1, authentication.handshake),
    _api(
        ApiKey.SASL_AUTHENTICATE,
        0,
        2,
        authentication.authenticate,
        authentication.refuse_authenticate,
    ),
    _api(ApiKey.CREATE_DELEGATION_TOKEN, 1, 3, tokens.handle, tokens.refuse_create),
    _api(ApiKey.RENEW_DELEGATION_TOKEN, 1, 2, tokens.handle, tokens.refuse_renew),
    _api(ApiKey.EXPIRE_DELEGATION_TOKEN, 1, 2, tokens.handle, tokens.refuse_expire),
    _api(ApiKey.DESCRIBE_DELEGATION_TOKEN, 1, 3, tokens.handle),
]
_OTHERS: list[ServedApi[Any]] = [*DATA, *DISCOVERY, *TRANSACTIONS, *ADMIN, *SECURITY]
_OTHERS += [*CONSUMER_GROUPS, *SHARE_GROUPS, *STREAMS_GROUPS]
_OWN = api_versions.VersionRange(int(ApiKey.API_VERSIONS), 0, 5)
VERSIONS = api_versions.VersionsHandler(sorted([_OWN, *(api.advertised for api in _OTHERS)]))
DISCOVERY.append(_api(ApiKey.API_VERSIONS, _OWN.first, _OWN.last, VERSIONS.handle))

APIS: tuple[ServedApi[Any], ...] = (*_OTHERS, DISCOVERY[-1])
BY_KEY: dict[int, ServedApi[Any]] = {int(api.key): api for api in APIS}
READS = frozenset(
    key
    for key, api in BY_KEY.items()
    if api.key.name.startswith(("DESCRIBE_", "LIST_")) or api.key.name.endswith("_DESCRIBE")
) | {ApiKey.FETCH, ApiKey.OFFSET_FETCH, ApiKey.OFFSET_FOR_LEADER_EPOCH, ApiKey.API_VERSIONS}
"""The APIs that never write to a Raft log.

If their handler raises an unexpected exception, the client gets an error response. For other APIs
the connection is closed instead, because the client could take an error to mean that nothing was
written.
"""


def bind[S](apis: list[ServedApi[S]], services: S) -> dict[int, Handler]:
    """Return the handlers by API key, bound to `services` as methods, which are fast to call."""
    return {int(api.key): MethodType(api.handle, services) for api in apis}


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionServices:
    """The parts of the broker that a client's connection uses."""

    reactor: Reactor
    timeouts: Timeouts
    handlers: Mapping[int, Handler]
    authentications: Authentications
    quotas: ClientQuotas
    client_traffic: ClientTraffic
    request_log: RequestLog
    response_budget: ByteBudget
    disk_backlog: WriteBacklog
    """Whether the disk is behind with writes. While it is, connections read no Produce requests."""
    disconnected: Callable[[int], None]
    """Releases what the handlers keep for a closed connection, given its id."""
