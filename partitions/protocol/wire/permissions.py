"""Lists the permissions that each API requires, as in Kafka. The handlers check them for each
resource, and the client names them when a response is denied without a message."""

from collections.abc import Mapping
from typing import Final

from metadata.cluster.acls import AclOperation as Op
from metadata.cluster.acls import AclResourceType as Kind
from partitions.protocol.wire.apikeys import ApiKey

NeededPermission = tuple[Op, Kind]

DELEGATION_TOKENS: Final = (
    ApiKey.CREATE_DELEGATION_TOKEN,
    ApiKey.RENEW_DELEGATION_TOKEN,
    ApiKey.EXPIRE_DELEGATION_TOKEN,
    ApiKey.DESCRIBE_DELEGATION_TOKEN,
)
SHARE_GROUP_STATES: Final = (
    ApiKey.INITIALIZE_SHARE_GROUP_STATE,
    ApiKey.READ_SHARE_GROUP_STATE,
    ApiKey.WRITE_SHARE_GROUP_STATE,
    ApiKey.DELETE_SHARE_GROUP_STATE,
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY,
)

PERMISSIONS: Final[Mapping[ApiKey, tuple[NeededPermission, ...]]] = {
    ApiKey.PRODUCE: ((Op.WRITE, Kind.TOPIC), (Op.WRITE, Kind.TRANSACTIONAL_ID)),
    ApiKey.FETCH: ((Op.READ, Kind.TOPIC),),
    ApiKey.LIST_OFFSETS: ((Op.DESCRIBE, Kind.TOPIC),),
    ApiKey.METADATA: (
        (Op.DESCRIBE, Kind.TOPIC),
        (Op.CREATE, Kind.CLUSTER),
        (Op.CREATE, Kind.TOPIC),
    ),
    ApiKey.OFFSET_COMMIT: ((Op.READ, Kind.GROUP), (Op.READ, Kind.TOPIC)),
    ApiKey.OFFSET_FETCH: ((Op.DESCRIBE, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.FIND_COORDINATOR: (
        (Op.DESCRIBE, Kind.GROUP),
        (Op.DESCRIBE, Kind.TRANSACTIONAL_ID),
        (Op.CLUSTER_ACTION, Kind.CLUSTER),
    ),
    ApiKey.JOIN_GROUP: ((Op.READ, Kind.GROUP),),
    ApiKey.HEARTBEAT: ((Op.READ, Kind.GROUP),),
    ApiKey.LEAVE_GROUP: ((Op.READ, Kind.GROUP),),
    ApiKey.SYNC_GROUP: ((Op.READ, Kind.GROUP),),
    ApiKey.DESCRIBE_GROUPS: ((Op.DESCRIBE, Kind.GROUP),),
    ApiKey.LIST_GROUPS: ((Op.DESCRIBE, Kind.CLUSTER), (Op.DESCRIBE, Kind.GROUP)),
    ApiKey.DELETE_GROUPS: ((Op.DELETE, Kind.GROUP),),
    ApiKey.CONSUMER_GROUP_HEARTBEAT: ((Op.READ, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.CONSUMER_GROUP_DESCRIBE: ((Op.DESCRIBE, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.OFFSET_DELETE: ((Op.DELETE, Kind.GROUP), (Op.READ, Kind.TOPIC)),
    ApiKey.CREATE_TOPICS: (
        (Op.CREATE, Kind.CLUSTER),
        (Op.CREATE, Kind.TOPIC),
        (Op.DESCRIBE_CONFIGS, Kind.TOPIC),
        (Op.ALTER, Kind.CLUSTER),  # for a restore
    ),
    ApiKey.DELETE_TOPICS: ((Op.DELETE, Kind.TOPIC),),
    ApiKey.DELETE_RECORDS: ((Op.DELETE, Kind.TOPIC),),
    ApiKey.INIT_PRODUCER_ID: (
        (Op.WRITE, Kind.TOPIC),
        (Op.IDEMPOTENT_WRITE, Kind.CLUSTER),
        (Op.WRITE, Kind.TRANSACTIONAL_ID),
    ),
    ApiKey.ADD_PARTITIONS_TO_TXN: (
        (Op.WRITE, Kind.TRANSACTIONAL_ID),
        (Op.WRITE, Kind.TOPIC),
        (Op.CLUSTER_ACTION, Kind.CLUSTER),  # instead, from version 4 on
    ),
    ApiKey.ADD_OFFSETS_TO_TXN: ((Op.WRITE, Kind.TRANSACTIONAL_ID), (Op.READ, Kind.GROUP)),
    ApiKey.END_TXN: ((Op.WRITE, Kind.TRANSACTIONAL_ID),),
    ApiKey.WRITE_TXN_MARKERS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.TXN_OFFSET_COMMIT: (
        (Op.WRITE, Kind.TRANSACTIONAL_ID),
        (Op.READ, Kind.GROUP),
        (Op.READ, Kind.TOPIC),
    ),
    ApiKey.OFFSET_FOR_LEADER_EPOCH: ((Op.DESCRIBE, Kind.TOPIC),),
    ApiKey.DESCRIBE_CONFIGS: (
        (Op.DESCRIBE_CONFIGS, Kind.TOPIC),
        (Op.DESCRIBE_CONFIGS, Kind.CLUSTER),
        (Op.DESCRIBE_CONFIGS, Kind.GROUP),
        (Op.ALTER, Kind.CLUSTER),  # to list the object store
    ),
    ApiKey.ALTER_CONFIGS: (
        (Op.ALTER_CONFIGS, Kind.TOPIC),
        (Op.ALTER_CONFIGS, Kind.CLUSTER),
        (Op.ALTER_CONFIGS, Kind.GROUP),
    ),
    ApiKey.DESCRIBE_LOG_DIRS: ((Op.DESCRIBE, Kind.CLUSTER),),
    ApiKey.CREATE_PARTITIONS: ((Op.ALTER, Kind.TOPIC),),
    ApiKey.ELECT_LEADERS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: (
        (Op.ALTER_CONFIGS, Kind.TOPIC),
        (Op.ALTER_CONFIGS, Kind.CLUSTER),
        (Op.ALTER_CONFIGS, Kind.GROUP),
    ),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.LIST_PARTITION_REASSIGNMENTS: ((Op.DESCRIBE, Kind.CLUSTER),),
    ApiKey.DESCRIBE_ACLS: ((Op.DESCRIBE, Kind.CLUSTER),),
    ApiKey.CREATE_ACLS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.DELETE_ACLS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.DESCRIBE_CLIENT_QUOTAS: ((Op.DESCRIBE_CONFIGS, Kind.CLUSTER),),
    ApiKey.ALTER_CLIENT_QUOTAS: ((Op.ALTER_CONFIGS, Kind.CLUSTER),),
    ApiKey.DESCRIBE_QUORUM: ((Op.DESCRIBE, Kind.CLUSTER),),
    ApiKey.DESCRIBE_CLUSTER: (),
    ApiKey.DESCRIBE_COORDINATORS: (
        (Op.DESCRIBE, Kind.CLUSTER),
        (Op.DESCRIBE, Kind.GROUP),
        (Op.DESCRIBE, Kind.TRANSACTIONAL_ID),
    ),
    ApiKey.ADD_RAFT_VOTER: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.REMOVE_RAFT_VOTER: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.UPDATE_FEATURES: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.UNREGISTER_BROKER: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.DESCRIBE_PRODUCERS: ((Op.READ, Kind.TOPIC),),
    ApiKey.DESCRIBE_TRANSACTIONS: ((Op.DESCRIBE, Kind.TRANSACTIONAL_ID), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.LIST_TRANSACTIONS: ((Op.DESCRIBE, Kind.TRANSACTIONAL_ID),),
    ApiKey.LIST_CONFIG_RESOURCES: ((Op.DESCRIBE_CONFIGS, Kind.CLUSTER),),
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: ((Op.DESCRIBE, Kind.TOPIC),),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: ((Op.DESCRIBE, Kind.CLUSTER),),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.SASL_HANDSHAKE: (),
    ApiKey.SASL_AUTHENTICATE: (),
    ApiKey.SHARE_GROUP_HEARTBEAT: ((Op.READ, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.SHARE_GROUP_DESCRIBE: ((Op.DESCRIBE, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.SHARE_FETCH: ((Op.READ, Kind.GROUP), (Op.READ, Kind.TOPIC)),
    ApiKey.SHARE_ACKNOWLEDGE: ((Op.READ, Kind.GROUP), (Op.READ, Kind.TOPIC)),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: (
        (Op.DESCRIBE, Kind.GROUP),
        (Op.DESCRIBE, Kind.TOPIC),
    ),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: ((Op.READ, Kind.GROUP), (Op.READ, Kind.TOPIC)),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: ((Op.DELETE, Kind.GROUP), (Op.READ, Kind.TOPIC)),
    ApiKey.STREAMS_GROUP_HEARTBEAT: (
        (Op.READ, Kind.GROUP),
        (Op.DESCRIBE, Kind.TOPIC),
        (Op.CREATE, Kind.CLUSTER),
        (Op.CREATE, Kind.TOPIC),
    ),
    ApiKey.STREAMS_GROUP_DESCRIBE: ((Op.DESCRIBE, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: ((Op.READ, Kind.GROUP),),
    ApiKey.ALTER_REPLICA_LOG_DIRS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.UNREGISTER_CONTROLLER: ((Op.ALTER, Kind.CLUSTER),),
    **dict.fromkeys(DELEGATION_TOKENS, ()),
    **dict.fromkeys(SHARE_GROUP_STATES, ((Op.CLUSTER_ACTION, Kind.CLUSTER),)),
    ApiKey.API_VERSIONS: (),
    ApiKey.LIST_STORED_FOLDERS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.DESCRIBE_STORED_TOPIC: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.DESCRIBE_TIERS: ((Op.DESCRIBE_CONFIGS, Kind.TOPIC),),
    ApiKey.TAKE_OVER_OBJECT_STORE: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.RESUME_TIERING: ((Op.DELETE, Kind.TOPIC),),
    ApiKey.IMPORT_BATCHES: ((Op.ALTER, Kind.CLUSTER), (Op.WRITE, Kind.TOPIC)),
    ApiKey.EXPORT_SCRAM_CREDENTIALS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.IMPORT_SCRAM_CREDENTIALS: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.DESCRIBE_DELAYS: ((Op.DESCRIBE, Kind.TOPIC), (Op.READ, Kind.TOPIC)),  # READ to list
    ApiKey.LIST_REFUSED: ((Op.DESCRIBE, Kind.TOPIC), (Op.READ, Kind.TOPIC)),  # READ for contents
    ApiKey.RETRY_REFUSED: ((Op.WRITE, Kind.TOPIC),),
    ApiKey.DROP_REFUSED: ((Op.DELETE, Kind.TOPIC),),
    ApiKey.DESCRIBE_ROOM_STATE: ((Op.READ, Kind.TOPIC),),
    ApiKey.IMPORT_ROOM_STATE: ((Op.ALTER, Kind.CLUSTER), (Op.WRITE, Kind.TOPIC)),
    ApiKey.CANCEL_DELAYED: ((Op.DELETE, Kind.TOPIC),),
    ApiKey.END_DRAIN_WAIT: ((Op.ALTER_CONFIGS, Kind.CLUSTER),),
    ApiKey.DESCRIBE_HEALTH: (
        (Op.DESCRIBE, Kind.CLUSTER),
        (Op.DESCRIBE_CONFIGS, Kind.CLUSTER),
        (Op.DESCRIBE, Kind.TOPIC),
    ),
    ApiKey.DESCRIBE_GROUP_ACTIVITY: ((Op.DESCRIBE, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.DESCRIBE_GROUP_STARTS: ((Op.DESCRIBE, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.IMPORT_GROUP_STARTS: ((Op.READ, Kind.GROUP), (Op.READ, Kind.TOPIC)),
    ApiKey.LIST_CLIENTS: ((Op.DESCRIBE, Kind.CLUSTER), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.ALTER_WISHES: ((Op.ALTER, Kind.CLUSTER),),
    ApiKey.LIST_WISHES: ((Op.DESCRIBE, Kind.CLUSTER), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.DESCRIBE_SHARE_PARTITION: ((Op.DESCRIBE, Kind.GROUP), (Op.DESCRIBE, Kind.TOPIC)),
    ApiKey.ALTER_QUEUE: (
        (Op.ALTER_CONFIGS, Kind.GROUP),
        (Op.READ, Kind.TOPIC),
        (Op.ALTER_CONFIGS, Kind.TOPIC),
    ),
    ApiKey.DESCRIBE_QUEUES: (
        (Op.DESCRIBE, Kind.GROUP),
        (Op.DESCRIBE_CONFIGS, Kind.GROUP),
        (Op.DESCRIBE, Kind.TOPIC),
    ),
    ApiKey.DESCRIBE_RETENTION: ((Op.DESCRIBE_CONFIGS, Kind.TOPIC), (Op.DESCRIBE, Kind.GROUP)),
    ApiKey.DESCRIBE_RECORD_AGES: ((Op.DESCRIBE, Kind.TOPIC),),
    ApiKey.DESCRIBE_COMMITTED_SEQUENCE: ((Op.WRITE, Kind.TOPIC),),
    ApiKey.COMPACT_TOPIC: ((Op.ALTER_CONFIGS, Kind.TOPIC),),
    ApiKey.DESCRIBE_COMPACTION: ((Op.DESCRIBE_CONFIGS, Kind.TOPIC),),
}
"""The permissions that each API may check. Not every request needs all of them:

- Lists omit the topics and groups that the client may not describe.
- CreateTopics, ListGroups and the APIs for settings require the permission on the cluster or on the
  resource.
- Metadata requires CREATE, on the cluster or on the topic, only to create topics automatically.
- CreateTopics shows settings only to clients that may describe them.
- InitProducerId without a transactional id requires WRITE on any topic, or IDEMPOTENT_WRITE.
- A setting that reaches other data requires more: see `ConfigDef.permissions`.
"""
